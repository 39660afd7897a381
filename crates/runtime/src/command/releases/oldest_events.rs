//! Finds the oldest events of some types, and compares them with the streams and tags that this build would give them.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catga_core::{EventShape, Fault, Offset, RecordedEvent, StreamName, Tag};
use catga_journal::{EventScan, Filter, Search};
use tokio::sync::Mutex;

use crate::base::context::NodeContext;
use crate::base::race::yield_now;
use crate::command::streams::boundaries::ended_key;

/// The number of events in one read.
pub(super) const PAGE: usize = 256;

/// How long one reader searches. The next one continues.
const SEARCH_MAX: Duration = Duration::from_millis(50);

/// The search for the oldest events of one type, or of the types of one aggregate.
#[derive(Debug)]
pub(super) struct OldestEvents {
    pub(super) shapes: Vec<EventShape>,
    scan: Mutex<EventScan>,
    pub(super) changes: OnceLock<Changes>,
}

/// What this build would record otherwise.
#[derive(Debug, Default)]
pub(super) struct Changes {
    /// The other categories that have such events or are declared as past ones, escaped.
    pub(super) categories: BTreeSet<String>,
    /// An event that would get another key.
    pub(super) rekeyed: Option<(EventShape, RecordedEvent)>,
    /// Each missing tag, and its event without the payload.
    pub(super) untagged: Vec<(Tag, RecordedEvent)>,
}

impl OldestEvents {
    pub(super) fn new(shapes: Vec<EventShape>) -> Self {
        let mut scan = EventScan::default();
        if let [shape] = &shapes[..] {
            scan.filter = Filter::Names(shape.names);
        }
        Self { shapes, scan: Mutex::new(scan), changes: OnceLock::new() }
    }

    /// Continues the search up to `end`, unless another reader does. None until it is complete.
    pub(super) async fn search(
        &self,
        node: &NodeContext,
        end: Offset,
    ) -> Result<Option<&Changes>, Fault> {
        let (Ok(mut scan), None) = (self.scan.try_lock(), self.changes.get()) else {
            return Ok(self.changes.get());
        };
        let (mut search, mut events) = (Search::default(), Vec::new());
        search.names.extend(self.shapes.iter().flat_map(|it| it.names).map(|it| Arc::from(*it)));
        let until = node.host.now() + SEARCH_MAX;
        while scan.at < end.min(node.journal.applied().get()) && !search.names.is_empty() {
            match node.journal.skip_after(scan.at, &search) {
                upto if upto > scan.at => (scan.at, scan.index) = (upto, None),
                _ => events = node.journal.scan(&mut scan, PAGE).await?,
            }
            events.retain(|event| search.names.contains(&event.name));
            if !events.is_empty() || scan.at >= end {
                break;
            } else if node.host.now() >= until {
                return Ok(None);
            }
            yield_now().await;
        }
        let mut changes = self.compare(&events);
        if changes.rekeyed.is_some() {
            // The oldest streams are the likeliest to have ended, and no load misses those.
            let mut open = Vec::new();
            for event in events {
                if node.journal.record(&ended_key(&event.meta.stream)).await?.is_none() {
                    open.push(event);
                }
            }
            changes.rekeyed = self.compare(&open).rekeyed.or(changes.rekeyed);
        }
        Ok(Some(self.changes.get_or_init(|| changes)))
    }

    fn compare(&self, events: &[RecordedEvent]) -> Changes {
        let mut changes = Changes::default();
        for shape in &self.shapes {
            let past = shape.categories.iter().filter(|it| Some(*it) != shape.categories.first());
            changes.categories.extend(past.map(|it| StreamName::new(it, "").category().to_owned()));
            for event in events {
                let Some((stream, tags)) = place_of(shape, event) else { continue };
                let recorded = &event.meta.stream;
                if recorded.category() != stream.category() {
                    changes.categories.insert(recorded.category().to_owned());
                }
                if !event.is_in(shape.categories) {
                    continue;
                }
                if recorded.key() != stream.key() {
                    changes.rekeyed.get_or_insert_with(|| (*shape, event.clone()));
                }
                for tag in tags.iter().filter(|tag| !event.tags.contains(tag)) {
                    let bare = RecordedEvent { payload: Default::default(), ..event.clone() };
                    changes.untagged.push((tag.clone(), bare));
                }
            }
        }
        changes
    }
}

/// The stream and the tags that `shape` would give `event`; none if it does not decode it.
pub(super) fn place_of(
    shape: &EventShape,
    event: &RecordedEvent,
) -> Option<(StreamName, Vec<Tag>)> {
    // The reader of the event reports a panic.
    catch_unwind(AssertUnwindSafe(|| (shape.place_of)(event))).ok()?
}
