//! What a subscriber has made of an event, as far as its cursor and its dead letters tell.

use catga_core::{Each, Fault, Offset, StreamName};

use super::cursor::{Cursor, EventPosition};
use super::progress::{SubscriberProgress, read_progress};
use super::records::RecordKeys;
use crate::base::context::NodeContext;
use crate::subscribers::Subscriptions;
use crate::subscribers::dead_letters::requests::latest_discards;

/// A subscriber with its progress at one moment. For `each = "node"`, that is the progress of this node.
#[derive(Debug)]
pub struct EventReader {
    /// The name of the subscriber.
    pub name: &'static str,
    /// The names of its events.
    pub events: &'static [&'static str],
    progress: SubscriberProgress,
    discarded: Vec<EventPosition>,
}

/// The state of one event at one subscriber.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Delivered {
    /// The recorded cursor has not passed it.
    Due,
    /// It waits behind a failed event of its stream.
    Parked,
    /// It has failed. The error may be encrypted.
    Failed {
        /// The number of attempts.
        attempts: u32,
        /// The last error.
        error: String,
        /// False while it is still retried.
        is_dead_letter: bool,
    },
    /// It was processed or skipped, or discarded so long ago that the request is not read.
    Passed,
    /// An operator has discarded its dead letter.
    Discarded,
}

impl EventReader {
    /// The state of an event that it reads; none if the subscriber began later.
    pub fn state(&self, stream: &StreamName, offset: Offset, index: u32) -> Option<Delivered> {
        let position = EventPosition { offset, index };
        let progress = &self.progress;
        if let Some(failed) = progress.queue().get(position) {
            let attempts = failed.attempts;
            let error = failed.last_error.clone();
            Some(Delivered::Failed { attempts, error, is_dead_letter: !failed.is_deferred })
        } else if progress.queue().contains(stream, position) {
            Some(Delivered::Parked)
        } else if progress.is_due(position) {
            Some(Delivered::Due)
        } else if self.discarded.contains(&position) {
            Some(Delivered::Discarded)
        } else {
            let has_seen = progress.coverage.began.is_none() || progress.has_processed(position);
            has_seen.then_some(Delivered::Passed)
        }
    }
}

impl Subscriptions {
    pub(crate) async fn readers(&self, node: &NodeContext) -> Result<Vec<EventReader>, Fault> {
        let mut readers = Vec::new();
        for it in self.all.iter().filter(|it| !it.events.is_empty()) {
            let recorded = match it.each {
                Each::Node => None,
                _ => read_progress(&*node.journal, it.name).await?,
            };
            let local = || {
                let mut progress = SubscriberProgress::beginning(Offset::ZERO);
                progress.cursor = Cursor::at(it.status.lock().cursor);
                progress.coverage.began = None;
                progress
            };
            let progress = recorded.map_or_else(local, |(_, progress)| progress);
            let discarded = latest_discards(&*node.journal, it.name).await?;
            readers.push(EventReader { name: it.name, events: it.events, progress, discarded });
        }
        Ok(readers)
    }

    /// The name of the subscriber, if `key` is that of a cursor.
    pub(crate) fn of_cursor(key: &StreamName) -> Option<String> {
        RecordKeys::subscriber_of(key)
    }
}
