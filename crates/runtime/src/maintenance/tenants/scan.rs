//! Finds each stream by its first event, so that the scan need not remember the streams that it has passed.

use std::collections::VecDeque;

use catga_journal::Filter;
use catga_vocabulary::{Fault, Offset, RecordedEvent, StreamName};

use crate::base::context::NodeContext;
use crate::base::race::yield_now;
use crate::command::people::keys::ADDED;

/// The number of events in one read.
const PAGE: usize = 512;

/// Lists the streams that began before its first read. A stream comes twice only if retention forgets its first
/// event during the scan.
#[derive(Debug)]
pub(super) struct StreamScan<'n> {
    node: &'n NodeContext,
    filter: Filter,
    after: Offset,
    /// Where the scan ends; `None` before the first read.
    end: Option<Offset>,
    /// The streams of the current page that were not returned yet.
    found: VecDeque<StreamName>,
}

impl<'n> StreamScan<'n> {
    pub(super) fn of_all(node: &'n NodeContext) -> Self {
        Self { node, filter: Filter::All, after: Offset::ZERO, end: None, found: VecDeque::new() }
    }

    /// Lists only the streams of people who have had a key.
    pub(super) fn of_people(node: &'n NodeContext) -> Self {
        Self { filter: Filter::Names(&[ADDED]), ..Self::of_all(node) }
    }

    pub(super) async fn next(&mut self) -> Result<Option<StreamName>, Fault> {
        if self.end.is_none() {
            self.end = Some(self.node.current_journal().await?.applied().get());
        }
        while self.found.is_empty() && Some(self.after) < self.end {
            yield_now().await;
            let page = self.node.journal.page(self.after, &self.filter, PAGE).await?;
            for event in page.events {
                if self.is_first(&event).await? {
                    self.found.push_back(event.meta.stream);
                }
            }
            self.after = page.upto;
        }
        Ok(self.found.pop_front())
    }

    async fn is_first(&self, event: &RecordedEvent) -> Result<bool, Fault> {
        let version = event.meta.version;
        // Retention forgets only the events before a boundary.
        if version == 1 || event.boundary().is_none() {
            return Ok(version == 1);
        }
        let page = self.node.journal.stream_page(&event.meta.stream, Offset::ZERO, 1).await?;
        Ok(page.events.first().is_some_and(|first| first.meta.version == version))
    }
}
