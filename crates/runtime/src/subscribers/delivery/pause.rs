//! Pauses a subscriber until an operator resumes it or skips its event.

use catga_core::RecordedEvent;
use parking_lot::Mutex;

use crate::base::race::unless;
use crate::base::supervisor::Work;
use crate::subscribers::SubscriberAdmin;
use crate::subscribers::Subscription;
use crate::{HistoryCursor, SubscriberState, SubscriberStatus};

const LOG_TARGET: &str = "catga_runtime::read::subscription::pause";

/// The reason for the pause of a subscriber on a node that was started with its jobs held.
pub(crate) const HELD: &str = "the jobs of this node are held";

/// Whether an operator can skip the event of the current pause or postponement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Skip {
    Impossible,
    Possible,
    /// Possible, and the subscriber is paused at this event.
    PausedAt(HistoryCursor),
    Requested,
}

/// Lets an operator skip the current event, until it is dropped.
pub(super) struct Skippable<'a>(&'a Mutex<Skip>);

impl<'a> Skippable<'a> {
    pub(crate) fn new(skip: &'a Mutex<Skip>, state: Skip) -> Self {
        *skip.lock() = state;
        Self(skip)
    }

    /// True if the event is skipped.
    pub(crate) fn end(self) -> bool {
        std::mem::replace(&mut *self.0.lock(), Skip::Impossible) == Skip::Requested
    }
}

impl Drop for Skippable<'_> {
    fn drop(&mut self) {
        *self.0.lock() = Skip::Impossible;
    }
}

impl SubscriberAdmin<'_> {
    pub(crate) fn skip_event(&self, subscriber: &str) -> bool {
        let Some(subscription) = self.subscriptions.get(subscriber) else { return false };
        if let Some(monitor) = subscription.target.monitor().filter(|_| !subscription.is_paused()) {
            return monitor.skip_retried();
        }
        let mut skip = subscription.skip.lock();
        let is_possible = *skip != Skip::Impossible;
        if is_possible {
            *skip = Skip::Requested;
            subscription.resumed.notify_one();
        }
        is_possible
    }

    pub(crate) fn skip_event_at(&self, subscriber: &str, event: HistoryCursor) -> bool {
        self.subscriptions.get(subscriber).is_some_and(|it| it.end_pause(event, Skip::Requested))
    }

    pub(crate) fn resume_at(&self, subscriber: &str, event: HistoryCursor) -> bool {
        self.subscriptions.get(subscriber).is_some_and(|it| it.end_pause(event, Skip::Impossible))
    }
}

impl Subscription {
    /// The status, with the event to which its error belongs.
    pub(crate) fn status_with_pause(&self) -> SubscriberStatus {
        let skip = self.skip.lock();
        let mut status = self.status.lock().clone();
        if let (Skip::PausedAt(event), SubscriberState::Paused { .. }) = (*skip, &status.state) {
            status.paused_at = Some(event);
        }
        status
    }

    /// Ends the pause at `event`. False if there is none, or if another request has ended it.
    fn end_pause(&self, event: HistoryCursor, next: Skip) -> bool {
        let mut skip = self.skip.lock();
        let is_paused = *skip == Skip::PausedAt(event);
        if is_paused {
            *skip = next;
            self.resumed.notify_one();
        }
        is_paused
    }

    /// Pauses until the subscriber is resumed.
    pub(crate) async fn pause(&self, work: &Work, error: String) {
        self.paused(error, None);
        self.await_resume(work).await;
    }

    async fn await_resume(&self, work: &Work) {
        resting(work, self.resumed.notified()).await;
        self.running();
    }

    /// Pauses until the subscriber is resumed. True if it must skip `event`.
    pub(crate) async fn pause_at(&self, work: &Work, event: &RecordedEvent, error: &str) -> bool {
        let place = format!("{}.{}", event.meta.position, event.meta.index);
        let resume =
            if error == HELD { "start it without the hold" } else { "resume the subscriber" };
        let stream = &event.meta.stream;
        let why = format!("{error}; {resume}, or skip its event {place} of `{stream}`");
        let skippable = Skippable::new(&self.skip, Skip::PausedAt(event.into()));
        let correlation_id = event.meta.correlation.as_deref();
        self.paused(why, correlation_id);
        self.await_resume(work).await;
        let is_skipped = skippable.end();
        if is_skipped {
            tracing::warn!(target: LOG_TARGET,
                subscriber = self.name,
                event = place,
                correlation_id,
                "an operator skips the event"
            );
        }
        is_skipped
    }

    /// Awaits `wait`, after which a dependency may be available. True if an operator skips the event instead.
    pub(crate) async fn postpone(&self, attempts: u32, error: &str, wait: impl Future) -> bool {
        let error = error.to_string();
        let skippable = Skippable::new(&self.skip, Skip::Possible);
        tracing::debug!(target: LOG_TARGET, subscriber = self.name, error, "delivery postponed");
        self.status.lock().state = SubscriberState::Retrying { attempts, error };
        unless(self.resumed.notified(), wait).await;
        let is_skipped = skippable.end();
        if is_skipped {
            tracing::warn!(target: LOG_TARGET, subscriber = self.name, "an operator skips the postponed event");
        }
        is_skipped
    }

    /// Shows a pause that the caller waits out itself. Logs only the first one.
    pub(crate) fn pause_once(&self, error: String) {
        if !self.is_paused() {
            self.paused(error, None);
        }
    }

    pub(crate) fn running(&self) {
        self.status.lock().state = SubscriberState::Running;
    }

    pub(crate) fn retrying(&self, event: &RecordedEvent, attempt: u32, error: &str) {
        let position = event.meta.position;
        let correlation_id = event.meta.correlation.as_deref();
        tracing::warn!(target: LOG_TARGET, subscriber = self.name, %position, attempt, error, correlation_id, "delivery failed");
        let error = error.to_owned();
        let state = &mut self.status.lock().state;
        // An attempt of the window may fail during a pause.
        if !matches!(state, SubscriberState::Paused { .. }) {
            *state = SubscriberState::Retrying { attempts: attempt, error };
        }
    }

    pub(crate) fn is_paused(&self) -> bool {
        matches!(self.status.lock().state, SubscriberState::Paused { .. })
    }

    fn paused(&self, error: String, correlation_id: Option<&str>) {
        tracing::error!(target: LOG_TARGET, subscriber = self.name, error, correlation_id, "subscriber paused");
        self.status.lock().state = SubscriberState::Paused { error };
    }
}

/// Awaits `future` while no work is due. A pause has a finding of its own.
pub(crate) async fn resting<T>(work: &Work, future: impl Future<Output = T>) -> T {
    work.recovered();
    work.set_waiting(false);
    let output = future.await;
    work.set_waiting(true);
    output
}
