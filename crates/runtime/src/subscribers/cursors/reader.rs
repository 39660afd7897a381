//! Tells operators what each subscriber has done with one event: whether it is due, parked, failed or passed.
//!
//! Nothing is recorded for a single delivery. So the answer is derived from the subscriber's cursor, its queue of
//! failed events, and the latest requests to discard a dead letter.

use catga_vocabulary::{Each, Fault, Offset, StreamName};

use super::cursor::{Cursor, EventPosition};
use super::progress::SubscriberProgress;
use super::records::RecordKeys;
use crate::base::context::NodeContext;
use crate::subscribers::dead_letters::overflow::{ALL, read_with_overflow};
use crate::subscribers::dead_letters::requests::latest_discards;
use crate::subscribers::{Subscription, Subscriptions};

/// A subscriber with its progress at one moment. For `each = "node"`, that is the progress on this node.
#[derive(Debug)]
pub struct EventReader {
    /// The name of the subscriber.
    pub name: &'static str,
    /// The names of the events that the subscriber takes.
    pub events: &'static [&'static str],
    progress: SubscriberProgress,
    /// The dead letters that operators have recently discarded.
    discarded: Vec<EventPosition>,
}

/// The state of one event at one subscriber.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Delivered {
    /// The recorded cursor has not passed the event.
    Due,
    /// The event waits behind a failed event of its stream.
    Parked,
    /// The event has failed.
    Failed {
        /// The number of attempts.
        attempts: u32,
        /// The last error, which may be encrypted.
        error: String,
        /// False while the event is still retried.
        is_dead_letter: bool,
    },
    /// The event was processed or skipped. An event that was discarded long ago has this state too, since only the
    /// latest requests of operators are searched for discards.
    Passed,
    /// An operator has discarded the dead letter of the event.
    Discarded,
}

impl EventReader {
    /// The state of an event that the subscriber takes; `None` if the subscriber began after that event.
    pub fn state(&self, stream: &StreamName, offset: Offset, index: u32) -> Option<Delivered> {
        let position = EventPosition { offset, index };
        let progress = &self.progress;

        // The queue is checked first, since the cursor has passed the failed and the parked events too.
        if let Some(failed) = progress.queue().get(position) {
            Some(Delivered::Failed {
                attempts: failed.attempts,
                error: failed.last_error.clone(),
                is_dead_letter: !failed.is_deferred,
            })
        } else if progress.queue().contains(stream, position) {
            Some(Delivered::Parked)
        } else if progress.is_due(position) {
            Some(Delivered::Due)
        } else if self.discarded.contains(&position) {
            Some(Delivered::Discarded)
        } else {
            // If it is unknown where the subscriber began, every event before the cursor counts as passed.
            let has_seen = progress.coverage.began.is_none() || progress.has_processed(position);
            has_seen.then_some(Delivered::Passed)
        }
    }
}

impl Subscriptions {
    /// Reads the current progress of each subscriber that takes events.
    pub(crate) async fn readers(&self, node: &NodeContext) -> Result<Vec<EventReader>, Fault> {
        let mut readers = Vec::new();
        for subscription in self.all.iter().filter(|subscription| !subscription.events.is_empty()) {
            let name = subscription.name;
            let recorded = match subscription.each {
                Each::Node => None,
                _ => read_with_overflow(&*node.journal, name, ALL, usize::MAX).await?,
            };
            let progress = match recorded {
                Some(recorded) => recorded.progress,
                None => progress_from_status(subscription),
            };
            let discarded = latest_discards(&*node.journal, name).await?;
            readers.push(EventReader { name, events: subscription.events, progress, discarded });
        }
        Ok(readers)
    }

    /// The name of the subscriber whose cursor has the key `key`; `None` for any other key.
    pub(crate) fn of_cursor(key: &StreamName) -> Option<String> {
        RecordKeys::subscriber_of(key)
    }
}

/// The progress of a subscriber that has no cursor in the journal. The cursor comes from the subscriber's status, which
/// does not say where the subscriber began.
pub(super) fn progress_from_status(subscription: &Subscription) -> SubscriberProgress {
    let mut progress = SubscriberProgress::beginning(Offset::ZERO);
    progress.cursor = Cursor::at(subscription.status.lock().cursor);
    progress.coverage.began = None;
    progress
}
