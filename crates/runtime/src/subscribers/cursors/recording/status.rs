//! Copies the progress in the [`Recorder`] to the subscriber's status, which operators and health checks read.

use super::Recorder;
use crate::SubscriberState;
use crate::subscribers::SIGNALLED;

impl Recorder<'_> {
    /// Shows in the status that this node delivers the events. Also signals that the subscriber's cursor is recorded,
    /// which a starting node waits for.
    pub(crate) fn announce(&self) {
        let subscription = &self.owner.subscription;
        subscription.cursor_recorded.advance(SIGNALLED);

        let mut status = subscription.status.lock();
        status.is_owner = true;
        status.state = SubscriberState::Running;
        // `update_status` takes the same lock.
        drop(status);
        self.update_status();
    }

    /// Copies the cursor and the counts of failed events to the status. Also shares the queue of those events, so that
    /// operators' requests need not read it from the journal.
    pub(super) fn update_status(&self) {
        let subscription = &self.owner.subscription;
        *subscription.queue.lock() = self.progress.shared_queue();

        let queue = self.progress.queue();
        let dead_letters = queue.dead_letters().saturating_add(queue.overflowed());
        let dead_times = queue.failed().filter(|event| !event.is_deferred).map(|event| event.at);
        let dead_since = dead_times.chain(queue.overflows.iter().map(|it| it.since)).min();
        let can_overflow = queue.overflow_room(&self.owner.commands.node.limits) > 0;
        let staying = queue.entries.iter().filter(|entry| entry.parks || !can_overflow);
        let staying = staying.filter_map(|entry| entry.dead_letter.as_ref());
        let limited_letters = staying.filter(|event| !event.is_deferred).count();
        let parked = queue.parked();
        let deferred = queue.failed().filter(|event| event.is_deferred).count();
        let last_deferred = queue.failed().rfind(|event| event.is_deferred);
        let deferred_error = last_deferred.map(|event| event.last_error.clone());

        let mut status = subscription.status.lock();
        status.cursor = self.progress.cursor.upto;
        status.dead_letters = dead_letters;
        status.limited_letters = limited_letters;
        status.dead_since = dead_since;
        status.parked = parked;
        status.deferred = deferred;
        status.deferred_error = deferred_error;
    }
}
