//! Reports recorded events whose name their aggregate no longer knows, as after a rename without a past schema.
//!
//! Views read the history by name, so they would skip such events unseen. The node looks for them in a sample.

use std::collections::BTreeMap;
use std::sync::Arc;

use catga_core::{Fault, Offset, RecordedEvent, Stream, StreamName};
use catga_journal::EventScan;
use parking_lot::Mutex;

use super::Namesakes;
use super::event_sample::{PAGE, STRETCHES_MAX};
use crate::Finding;
use crate::base::context::NodeContext;

/// The most findings. Further ones show once these are corrected.
const FOUND_MAX: usize = 16;

/// The most reads for one page.
const READS_MAX: usize = 4;

/// `Stream::may_fold` of an aggregate.
type MayFold = fn(&str) -> bool;

#[derive(Debug, Default)]
pub(super) struct UnknownEvents {
    /// By their escaped category.
    aggregates: BTreeMap<String, Vec<MayFold>>,
    /// By the category and the name of the event.
    found: Mutex<BTreeMap<(String, Arc<str>), Finding>>,
}

impl UnknownEvents {
    pub(super) fn add<S: Stream>(&mut self) {
        let category = StreamName::new(S::CATEGORY, "").category().to_owned();
        self.aggregates.entry(category).or_default().push(S::may_fold);
    }

    pub(super) fn findings(&self) -> Vec<Finding> {
        self.found.lock().values().cloned().collect()
    }

    fn is_unknown(&self, event: &RecordedEvent) -> bool {
        let aggregates = self.aggregates.get(event.meta.stream.category());
        aggregates.is_some_and(|all| !all.iter().any(|may_fold| may_fold(&event.name)))
    }
}

impl Namesakes {
    /// Reads a page at the start of each stretch of the history, and the newest page. So it reads all of a short one.
    pub(crate) async fn search_unknown(&self, node: &NodeContext) {
        if self.unknown.aggregates.is_empty() {
            return;
        }
        let (end, mut scan) = (node.journal.applied().get(), EventScan::default());
        for stretch in 0..STRETCHES_MAX {
            let after = Offset(end.0 / STRETCHES_MAX * stretch);
            if scan.at < after {
                (scan.at, scan.index) = (after, None);
            }
            self.search_page(node, &mut scan).await;
            if scan.at >= end {
                return;
            }
        }
        (scan.is_back, scan.at, scan.index) = (true, end.next(), None);
        self.search_page(node, &mut scan).await;
    }

    async fn search_page(&self, node: &NodeContext, scan: &mut EventScan) {
        // Damage has a finding of its own, and must not hide the other stretches.
        let page = read_page(node, scan).await.inspect_err(|fault| {
            tracing::warn!(%fault, at = %scan.at, "cannot search this part of the history for unknown events");
        });
        for event in page.unwrap_or_default() {
            let stream = &event.meta.stream;
            // A program knows only some events of another application.
            if !self.unknown.is_unknown(&event)
                || self.reads_name(&event.name)
                || node.copied.check_own(stream).is_err()
            {
                continue;
            }
            let key = (stream.category().to_owned(), Arc::clone(&event.name));
            let mut found = self.unknown.found.lock();
            if found.len() < FOUND_MAX {
                found.entry(key).or_insert_with(|| report(&event));
            }
        }
    }
}

/// A read ends where the history passes from the disk to memory, so a page may take several.
async fn read_page(node: &NodeContext, scan: &mut EventScan) -> Result<Vec<RecordedEvent>, Fault> {
    let mut events = Vec::new();
    for _ in 0..READS_MAX {
        let from = (scan.at, scan.index);
        events.extend(node.journal.scan(scan, PAGE - events.len()).await?);
        if events.len() >= PAGE || (scan.at, scan.index) == from {
            break;
        }
    }
    Ok(events)
}

fn report(event: &RecordedEvent) -> Finding {
    let (name, category) = (&event.name, event.meta.stream.category());
    let message = format!(
        "the streams `{category}` have the event `{name}` version {}, such as at {}, and their aggregate does not \
         fold it, so views skip it and loads fail; if it was renamed, declare a past schema with that name; \
         otherwise restore its type and its fold",
        event.schema, event.meta.position
    );
    tracing::error!("{message}");
    Finding::new("event-unknown", message).with("event", name).with("category", category)
}
