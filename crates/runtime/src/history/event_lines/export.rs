//! Writes the history as lines, a page at a time.

use catga_core::{Boundary, Decryption, Fault, PersonalForm, RecordedEvent};
use serde::{Deserialize, Serialize};

use super::batch::LINES_MAX;
use super::event_types::EventType;
use super::line::{Line, LineBoundary};
use super::{PortableEvents, located};
use crate::{Events, HistoryCursor, Node};

/// An export as JSON lines, from [`Node::export_events`]. It has all that was acknowledged before its first page.
#[derive(Debug)]
#[must_use = "nothing is exported before `next`"]
pub struct EventExport {
    node: Node,
    /// It keeps the tenant of the call that began the export.
    events: Events,
    after: Option<HistoryCursor>,
    before: Option<HistoryCursor>,
    decrypts: bool,
    left_out: Vec<String>,
}

/// A page of an export.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ExportedPage {
    /// Whole lines.
    pub lines: String,
    left_out: Vec<String>,
    /// Where the next page begins; none after the last.
    pub next: Option<String>,
    /// Where the export ends.
    pub before: String,
}

impl ExportedPage {
    /// Adds the names of its events that are not portable.
    pub fn add_left_out(&self, names: &mut Vec<String>) {
        self.left_out.iter().for_each(|name| add_once(names, name));
    }
}

impl EventExport {
    pub(crate) fn new(node: Node) -> Self {
        let (after, before, decrypts, left_out) = Default::default();
        Self { events: node.events(), node, after, before, decrypts, left_out }
    }

    /// Writes personal data as plain text, which an import needs. No erasure reaches such an export.
    pub fn decrypted(self) -> Self {
        Self { decrypts: true, ..self }
    }

    /// Returns the lines of up to 1,000 further events, each with its line feed; none at the end.
    ///
    /// # Errors
    /// When the history cannot be read, or an event cannot be written as JSON.
    ///
    /// # Cancel safety
    /// Dropping the future loses no line.
    pub async fn next(&mut self) -> Result<Option<String>, Fault> {
        while self.after.is_some() || self.before.is_none() {
            let page = self.page().await?;
            page.add_left_out(&mut self.left_out);
            let cursor = |text: String| text.parse().expect("this node has written it");
            (self.after, self.before) = (page.next.map(cursor), Some(cursor(page.before)));
            if !page.lines.is_empty() {
                return Ok(Some(page.lines));
            }
        }
        Ok(None)
    }

    /// The names of the events that it has passed so far because they are not portable.
    pub fn left_out(&self) -> &[String] {
        &self.left_out
    }

    #[doc(hidden)]
    pub fn between(self, after: Option<HistoryCursor>, before: Option<HistoryCursor>) -> Self {
        Self { events: self.events.all_tenants(), after, before, ..self }
    }

    #[doc(hidden)]
    pub async fn page(&self) -> Result<ExportedPage, Fault> {
        (PortableEvents::of(&self.node.0)?.export)(self).await
    }

    pub(super) async fn read_page(&self) -> Result<ExportedPage, Fault> {
        let node = &self.node.0.context;
        // For each page, since a load balancer may give the next one to a node that lags.
        let head = node.confirmed_head(node.limits.deadline).await?.offset;
        let before = self.before.unwrap_or_else(|| node.position(head.next()).into());
        let events = self.after.into_iter().fold(self.events.clone(), Events::after);
        let page = events.before(before).page(LINES_MAX).await?;
        let mut people = self.decrypts.then(|| Decryption::in_form(PersonalForm::WithPerson));
        let mut lines = String::new();
        let mut left_out = Vec::new();
        for event in &page.events {
            let place = || format!("version {} of {}", event.meta.version, event.meta.stream);
            let types = PortableEvents::of(&self.node.0)?.types.of_event(event);
            if types.is_empty() && !is_internal(event) {
                add_once(&mut left_out, &event.name);
            }
            for (index, of) in types.iter().enumerate() {
                let line = self.line(event, of, &mut people).await;
                let mut line = line.map_err(|fault| located(&place(), &fault, ""))?;
                line.boundary = match event.boundary() {
                    Some(Boundary::BeginAgain) if index == 0 => Some(LineBoundary::BeginAgain),
                    Some(Boundary::End) if index + 1 == types.len() => Some(LineBoundary::End),
                    _ => None,
                };
                lines += &serde_json::to_string(&line).expect("a line has no map");
                lines.push('\n');
            }
        }
        let next = page.has_more.then(|| page.next.to_string());
        Ok(ExportedPage { lines, left_out, next, before: before.to_string() })
    }

    async fn line(
        &self,
        event: &RecordedEvent,
        of: &EventType,
        people: &mut Option<Decryption>,
    ) -> Result<Line, Fault> {
        let meta = &event.meta;
        let (stream, data) = loop {
            let written = of.write(event, people.as_mut())?;
            let Some(people) = people else { break written };
            if !self.node.load_people(people).await? {
                break written;
            }
        };
        Ok(Line {
            name: of.name.to_owned(),
            schema: Some(of.version),
            stream: stream.map(|it| it.to_string()),
            at: meta.at.to_string().into(),
            data,
            boundary: None,
            tenant: meta.tenant.as_deref().map(str::to_owned),
            principal: meta.principal.as_deref().map(str::to_owned),
            correlation: meta.correlation.as_deref().map(str::to_owned),
        })
    }
}

/// True for the events of sagas, cursors and keys. The claims of unique values are data of the program.
fn is_internal(event: &RecordedEvent) -> bool {
    event.meta.stream.category().strip_prefix("catga.").is_some_and(|it| it != "unique")
}

fn add_once(names: &mut Vec<String>, name: &str) {
    if names.iter().all(|it| it != name) {
        names.push(name.to_owned());
    }
}
