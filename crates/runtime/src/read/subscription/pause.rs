//! Pauses a subscriber until an operator resumes it or skips its event.

use catga_core::RecordedEvent;

use super::SubscriberAdmin;
use super::Subscription;
use crate::SubscriberState;
use crate::base::supervisor::Work;
use crate::read::bridge::BridgeMonitor;

/// The reason for the pause of a subscriber on a node that was started with its jobs held.
pub(super) const HELD: &str = "the jobs of this node are held";

/// Whether an operator can skip the event of the current pause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Skip {
    Impossible,
    Possible,
    Requested,
}

impl SubscriberAdmin<'_> {
    pub(crate) fn skip_event(&self, subscriber: &str) -> bool {
        let Some(subscription) = self.subscriptions.get(subscriber) else { return false };
        if !subscription.is_paused() {
            return subscription.target.monitor().is_some_and(BridgeMonitor::skip_retried);
        }
        let mut skip = subscription.skip.lock();
        let is_possible = *skip != Skip::Impossible;
        if is_possible {
            *skip = Skip::Requested;
            subscription.resumed.notify_one();
        }
        is_possible
    }
}

impl Subscription {
    /// Pauses until the subscriber is resumed.
    pub(super) async fn pause(&self, work: &Work, error: String) {
        self.paused(error, Skip::Impossible);
        resting(work, self.resumed.notified()).await;
        self.running();
    }

    /// Pauses until the subscriber is resumed. True if it must skip `event`.
    pub(super) async fn pause_at(&self, work: &Work, event: &RecordedEvent, error: &str) -> bool {
        let place = format!("{}.{}", event.meta.position, event.meta.index);
        let resume =
            if error == HELD { "start it without the hold" } else { "resume the subscriber" };
        let stream = &event.meta.stream;
        let why = format!("{error}; {resume}, or skip its event {place} of `{stream}`");
        self.paused(why, Skip::Possible);
        resting(work, self.resumed.notified()).await;
        self.running();
        let skip = std::mem::replace(&mut *self.skip.lock(), Skip::Impossible);
        if skip == Skip::Requested {
            tracing::warn!(subscriber = self.name, event = place, "an operator skips the event");
        }
        skip == Skip::Requested
    }

    /// Shows a pause that the caller waits out itself. Logs only the first one.
    pub(super) fn pause_once(&self, error: String) {
        if !self.is_paused() {
            self.paused(error, Skip::Impossible);
        }
    }

    pub(super) fn is_paused(&self) -> bool {
        matches!(self.status.lock().state, SubscriberState::Paused { .. })
    }

    fn paused(&self, error: String, skip: Skip) {
        tracing::error!(subscriber = self.name, error, "subscriber paused");
        *self.skip.lock() = skip;
        self.set(|status| status.state = SubscriberState::Paused { error });
    }
}

/// Awaits `future` while no work is due. A pause has a finding of its own.
pub(super) async fn resting<T>(work: &Work, future: impl Future<Output = T>) -> T {
    work.recovered();
    work.set_waiting(false);
    let output = future.await;
    work.set_waiting(true);
    output
}
