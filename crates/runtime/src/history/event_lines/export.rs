//! [`EventExport`]: writes the history's *portable* events (those whose types the program has declared for imports and
//! exports) as JSON lines, one page at a time.
//!
//! The first page fixes where the export ends, so the export finishes even if commands keep recording events. Each
//! event is written in its current schema. Events that are not portable are left out, and their names are reported.

pub use catga_operator_api::event_lines::ExportedPage;
use catga_vocabulary::{Boundary, Decryption, Fault, PersonalForm, RecordedEvent};

use super::batch::LINES_MAX;
use super::event_types::{EventJson, EventType};
use super::left_behind::{Kind, LeftBehind, Tally};
use super::line::{Line, LineBoundary};
use super::{PortableEvents, located};
use crate::{Events, HistoryCursor, Node};

/// An export as JSON lines, from [`Node::export_events`]. It has all portable events that were acknowledged before its
/// first page was read.
///
/// To include the claims of unique values, declare `.portable_events::<catga::UniqueValue>()`. The hashes of a blind
/// index match nothing in another journal.
#[derive(Debug)]
#[must_use = "nothing is exported before `next`"]
pub struct EventExport {
    node: Node,
    /// Selects all events. It is created once, so that each page is read as the tenant that began the export.
    events: Events,
    /// Where the next page begins. `None` before the first page, and after the last.
    after: Option<HistoryCursor>,
    /// Where the export ends. `None` until the first page has fixed that point.
    before: Option<HistoryCursor>,
    /// True if personal data is written as plain text.
    decrypts: bool,
    /// The names of the events that were left out so far, because they are not portable.
    left_out: Vec<String>,
}

impl EventExport {
    pub(crate) fn new(node: Node) -> Self {
        Self {
            events: node.events().even_if_incomplete(),
            node,
            after: None,
            before: None,
            decrypts: false,
            left_out: Vec::new(),
        }
    }

    /// Writes personal data as plain text, which an import needs. Erasing a person later does not remove their
    /// data from such an export.
    pub fn decrypted(self) -> Self {
        Self { decrypts: true, ..self }
    }

    /// Exports the events of all tenants. With [tenants](crate::Builder::separate_tenants), an export outside the call
    /// of a tenant needs this or [`of_tenant`](Self::of_tenant).
    pub fn all_tenants(self) -> Self {
        Self { events: self.events.all_tenants(), ..self }
    }

    /// Exports the events that `tenant` may read.
    pub fn of_tenant(self, tenant: &str) -> Self {
        Self { events: self.events.of_tenant(tenant), ..self }
    }

    /// Returns the lines of up to 1,000 further events, each with its line feed. Returns `None` at the end.
    ///
    /// # Errors
    /// When the history cannot be read, or an event cannot be written as JSON.
    ///
    /// # Cancel safety
    /// Dropping the future loses no line.
    pub async fn next(&mut self) -> Result<Option<String>, Fault> {
        while !self.is_finished() {
            let page = self.page().await?;
            page.add_left_out(&mut self.left_out);
            let cursor = |text: String| text.parse().expect("this node has written it");
            self.after = page.next.map(cursor);
            self.before = Some(cursor(page.before));

            // A page has no lines if none of its events is portable.
            if !page.lines.is_empty() {
                return Ok(Some(page.lines));
            }
        }
        Ok(None)
    }

    /// The names of the events that the export has left out so far, because they are not portable.
    pub fn left_out(&self) -> &[String] {
        &self.left_out
    }

    /// Continues an export at the cursors of an earlier [`ExportedPage`], and includes all tenants. The operators' HTTP
    /// route uses this, since it keeps no state between two requests.
    #[doc(hidden)]
    pub fn between(self, after: Option<HistoryCursor>, before: Option<HistoryCursor>) -> Self {
        Self { events: self.events.all_tenants(), after, before, ..self }
    }

    /// Reads the next page, without advancing the export.
    #[doc(hidden)]
    pub async fn page(&self) -> Result<ExportedPage, Fault> {
        let portable = PortableEvents::of(&self.node.0)?;
        (portable.export)(self).await
    }

    /// Counts what the journal has besides the events of this export, such as open sagas and later events.
    #[doc(hidden)]
    pub async fn besides_events(&self) -> Result<Vec<LeftBehind>, Fault> {
        let portable = PortableEvents::of(&self.node.0)?;
        (portable.besides_events)(&self.node, self.before.map(HistoryCursor::position)).await
    }

    /// True if a page has been read, and it had no cursor for a next page.
    fn is_finished(&self) -> bool {
        self.before.is_some() && self.after.is_none()
    }

    /// Implements [`page`](Self::page).
    pub(super) async fn read_page(&self) -> Result<ExportedPage, Fault> {
        let node = &self.node.0.context;
        // The node catches up before every page, not only the first: a load balancer may pass the request for a later
        // page to a node that lags.
        let head = node.confirmed_head(node.limits.deadline).await?.offset;
        let before = self.before.unwrap_or_else(|| node.position(head.next()).into());
        let mut events = self.events.clone().before(before);
        if let Some(after) = self.after {
            events = events.after(after);
        }
        let page = events.page(LINES_MAX).await?;

        let mut people = self.decrypts.then(|| Decryption::in_form(PersonalForm::WithPerson));
        let mut lines = String::new();
        let mut left_out = Vec::new();
        let mut tally = Tally::default();
        for event in &page.events {
            let place = || format!("version {} of {}", event.meta.version, event.meta.stream);
            let event_types = PortableEvents::of(&self.node.0)?.types.of_event(event);
            if event_types.is_empty() && !is_internal(event) {
                add_once(&mut left_out, &event.name);
                tally.add_event(&event.meta.stream, &Kind::NOT_PORTABLE, &event.name);
            }

            // An event that a release has split into several types becomes several lines. If the event has a boundary,
            // `BeginAgain` goes on the first of these lines, and `End` on the last.
            for (index, event_type) in event_types.iter().enumerate() {
                let line = self.line(event, event_type, &mut people).await;
                let mut line = line.map_err(|fault| located(&place(), &fault, ""))?;
                let is_first = index == 0;
                let is_last = index + 1 == event_types.len();
                line.boundary = match event.boundary() {
                    Some(Boundary::BeginAgain) if is_first => Some(LineBoundary::BeginAgain),
                    Some(Boundary::End) if is_last => Some(LineBoundary::End),
                    _ => None,
                };
                lines += &serde_json::to_string(&line).expect("a line has no map");
                lines.push('\n');
            }
        }

        let next = page.has_more.then(|| page.next.to_string());
        let left_behind = tally.into_list();
        Ok(ExportedPage { lines, left_out, left_behind, next, before: before.to_string() })
    }

    /// Converts `event` to a line of the type `event_type`, without a boundary. With `people`, personal data is
    /// decrypted, and the keys that this needs are added to `people`.
    async fn line(
        &self,
        event: &RecordedEvent,
        event_type: &EventType,
        people: &mut Option<Decryption>,
    ) -> Result<Line, Fault> {
        // Serialize the event, load the keys that turned out to be missing, and repeat. There is no other way to learn
        // whose personal data an event contains.
        let EventJson { stream, data } = loop {
            let json = event_type.write(event, people.as_mut())?;
            let Some(people) = people else { break json };
            let were_keys_missing = self.node.load_people(people).await?;
            if !were_keys_missing {
                break json;
            }
        };

        let meta = &event.meta;
        // An import finds the owner of a stream in its lines, since assignments are not exported.
        let tenants = &self.node.0.commands.streams.tenants;
        let mut tenant = meta.tenant.clone();
        if tenant.is_none() && tenants.separates(meta.stream.category()) {
            tenant = tenants.owner(&meta.stream).await?.flatten();
        }
        Ok(Line {
            name: event_type.name.to_owned(),
            schema: Some(event_type.version),
            stream: stream.map(|stream| stream.to_string()),
            at: meta.at.to_string().into(),
            data,
            boundary: None,
            tenant: tenant.as_deref().map(str::to_owned),
            principal: meta.principal.as_deref().map(str::to_owned),
            correlation: meta.correlation.as_deref().map(str::to_owned),
        })
    }
}

/// True for the runtime's own events, such as those of sagas, cursors and keys. An export leaves them out without
/// reporting them. The claims of unique values are not internal, since they are data of the program.
pub(crate) fn is_internal(event: &RecordedEvent) -> bool {
    let built_in = event.meta.stream.category().strip_prefix("catga.");
    built_in.is_some_and(|category| category != "unique")
}

fn add_once(names: &mut Vec<String>, name: &str) {
    if names.iter().all(|known| known != name) {
        names.push(name.to_owned());
    }
}
