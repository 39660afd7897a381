//! Tells operators what each subscriber has done with one event: whether it is due, parked, failed or passed.
//!
//! Nothing is recorded for a single delivery. So the answer is derived from the subscriber's cursor, its queue of
//! failed events, and the latest requests to discard a dead letter.

use catga_vocabulary::{Offset, StreamName};

use super::cursor::{Cursor, EventPosition};
use super::progress::SubscriberProgress;
use crate::subscribers::Subscription;

/// A subscriber with its progress at one moment. For `each = "node"`, that is the progress on this node.
#[derive(Debug)]
pub struct EventReader {
    /// The name of the subscriber.
    pub name: &'static str,
    /// The names of the events that the subscriber takes.
    pub events: &'static [&'static str],
    pub(crate) progress: SubscriberProgress,
    /// The dead letters that operators have recently discarded.
    pub(crate) discarded: Vec<EventPosition>,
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

/// The progress of a subscriber that has no cursor in the journal. The cursor comes from the subscriber's status, which
/// does not say where the subscriber began.
pub(crate) fn progress_from_status(subscription: &Subscription) -> SubscriberProgress {
    let mut progress = SubscriberProgress::beginning(Offset::ZERO);
    progress.cursor = Cursor::at(subscription.status.lock().cursor);
    progress.coverage.began = None;
    progress
}
