//! Pauses a subscriber that cannot go on, until an operator resumes it or skips its event.
//!
//! For example, a subscriber pauses at an event that it cannot decode. This file also sets the other states that
//! operators see, `Running` and `Retrying`.
//!
//! The subscriber's task and the code that serves operators coordinate a skip through the shared state [`Skip`]:
//!
//! | state                  | what happens                                          | next state   |
//! |------------------------|-------------------------------------------------------|--------------|
//! | `Impossible`           | the subscriber pauses at an event                     | `PausedAt`   |
//! | `Impossible`           | the subscriber waits to repeat a postponed attempt    | `Possible`   |
//! | `Possible`, `PausedAt` | an operator skips the event                           | `Requested`  |
//! | `PausedAt`             | an operator resumes the subscriber at that very event | `Impossible` |
//! | any                    | the pause or the wait ends                            | `Impossible` |
//!
//! # Pauses by operators
//!
//! All pauses by operators are stored in one journal record, which every node watches. When a subscriber is paused, the
//! node that delivers its events stops as it would at a shutdown, and records the cursor. It then waits for the end of
//! the pause, after which the failed events are retried at once.

use std::mem;
use std::sync::Arc;

use catga_host::BoxFuture;
use catga_vocabulary::{Fault, RecordedEvent};
use parking_lot::Mutex;

use crate::base::race::unless;
use crate::base::supervisor::{Work, WorkKind};
use crate::command::lineage::RESUMED;
use crate::command::pause_gate::KEY;
use crate::command::{Commands, hold};
use crate::subscribers::Subscription;
use crate::{HistoryCursor, Pausable, SubscriberState, SubscriberStatus};

/// Why a subscriber pauses on a node that was started with `CATGA_HOLD_JOBS`, which stops all background jobs.
pub(crate) const HELD: &str = "the jobs of this node are held";

/// Whether an operator can skip the event for which the subscriber waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Skip {
    /// There is no event to skip at the moment.
    Impossible,
    /// An attempt was postponed, for example by an open circuit breaker. While the subscriber waits to repeat it, an
    /// operator can skip the event.
    Possible,
    /// The subscriber is paused at this event, and an operator can skip it.
    PausedAt(HistoryCursor),
    /// An operator has asked to skip the event, and the subscriber has not reacted yet.
    Requested,
}

/// A guard that lets an operator skip the current event until the guard is dropped.
pub(super) struct Skippable<'a>(&'a Mutex<Skip>);

impl<'a> Skippable<'a> {
    pub(super) fn new(skip: &'a Mutex<Skip>, state: Skip) -> Self {
        *skip.lock() = state;
        Self(skip)
    }

    /// Ends the time in which the event can be skipped. Returns true if an operator has skipped it.
    pub(super) fn end(self) -> bool {
        mem::replace(&mut *self.0.lock(), Skip::Impossible) == Skip::Requested
    }
}

impl Drop for Skippable<'_> {
    fn drop(&mut self) {
        *self.0.lock() = Skip::Impossible;
    }
}

impl Subscription {
    /// A copy of the status, with the event at which the subscriber is paused.
    pub(crate) fn status_with_pause(&self) -> SubscriberStatus {
        // `skip` stays locked while the status is copied, so that the event and the error belong to the same pause.
        let skip = self.skip.lock();
        let mut status = self.status.lock().clone();
        if let Skip::PausedAt(event) = *skip
            && matches!(status.state, SubscriberState::Paused { .. })
        {
            status.paused_at = Some(event);
        }
        status
    }

    /// Ends the pause at `event`, and stores `next` for the subscriber's task: `Requested` to skip the event, or
    /// `Impossible` to attempt it again. Returns false if the subscriber is not paused at that event, or if another
    /// request has ended the pause.
    pub(crate) fn end_pause(&self, event: HistoryCursor, next: Skip) -> bool {
        let mut skip = self.skip.lock();
        let is_paused = *skip == Skip::PausedAt(event);
        if is_paused {
            *skip = next;
            self.resumed.notify_one();
        }
        is_paused
    }

    /// Pauses because of `error`, which concerns no single event, until an operator resumes the subscriber.
    pub(crate) async fn pause(&self, work: &Work, error: String) {
        self.report_pause(error, None);
        self.await_resume(work).await;
    }

    async fn await_resume(&self, work: &Work) {
        resting(work, self.resumed.notified()).await;
        self.running();
    }

    /// Pauses at `event` until an operator decides. Returns true if the operator skips the event, and false if the
    /// operator resumes the subscriber.
    pub(crate) async fn pause_at(&self, work: &Work, event: &RecordedEvent, error: &str) -> bool {
        let place = format!("{}.{}", event.meta.position, event.meta.index);
        let resume =
            if error == HELD { "start it without the hold" } else { "resume the subscriber" };
        let stream = &event.meta.stream;
        let why = format!("{error}; {resume}, or skip its event {place} of `{stream}`");

        // Make the event skippable before the status shows the pause, so that an operator who sees the pause can skip
        // at once.
        let skippable = Skippable::new(&self.skip, Skip::PausedAt(event.into()));
        let correlation_id = event.meta.correlation.as_deref();
        self.report_pause(why, correlation_id);
        self.await_resume(work).await;

        let is_skipped = skippable.end();
        if is_skipped {
            tracing::warn!(
                subscriber = self.name,
                event = place,
                correlation_id,
                "an operator skips the event"
            );
        }
        is_skipped
    }

    /// Awaits `wait`, the delay before a postponed attempt is repeated. Returns true if an operator skips the event in
    /// the meantime.
    pub(crate) async fn postpone(&self, attempts: u32, error: &str, wait: impl Future) -> bool {
        let error = error.to_string();
        let skippable = Skippable::new(&self.skip, Skip::Possible);
        tracing::debug!(subscriber = self.name, error, "delivery postponed");
        self.status.lock().state = SubscriberState::Retrying { attempts, error };
        unless(self.resumed.notified(), wait).await;

        let is_skipped = skippable.end();
        if is_skipped {
            tracing::warn!(subscriber = self.name, "an operator skips the postponed event");
        }
        is_skipped
    }

    /// Sets the status to `Paused` and returns at once; the caller does the waiting. Does nothing if the subscriber is
    /// already paused, so a loop can call this in each round and the pause is still logged only once.
    pub(crate) fn pause_once(&self, error: String) {
        if !self.is_paused() {
            self.report_pause(error, None);
        }
    }

    /// Sets the status to `Running`.
    pub(crate) fn running(&self) {
        self.status.lock().state = SubscriberState::Running;
    }

    /// Logs a failed attempt at `event`, and sets the status to `Retrying`.
    pub(crate) fn retrying(&self, event: &RecordedEvent, attempt: u32, error: &str) {
        let position = event.meta.position;
        let correlation_id = event.meta.correlation.as_deref();
        tracing::warn!(subscriber = self.name, %position, attempt, error, correlation_id, "delivery failed");

        let error = error.to_owned();
        let state = &mut self.status.lock().state;
        // With a `concurrency`, an attempt may fail while the subscriber is paused. The status must keep the pause.
        if !matches!(state, SubscriberState::Paused { .. }) {
            *state = SubscriberState::Retrying { attempts: attempt, error };
        }
    }

    /// True if the subscriber has paused itself. A pause that an operator has begun does not count.
    pub(crate) fn is_paused(&self) -> bool {
        matches!(self.status.lock().state, SubscriberState::Paused { .. })
    }

    /// Logs a pause, and sets the status to `Paused`.
    fn report_pause(&self, error: String, correlation_id: Option<&str>) {
        tracing::error!(subscriber = self.name, error, correlation_id, "subscriber paused");
        self.status.lock().state = SubscriberState::Paused { error };
    }

    /// True if an operator has paused this subscriber, under its current name or a past name, or if the whole journal
    /// is held until an operator resumes it.
    pub(crate) fn is_paused_by_operator(&self, commands: &Commands) -> bool {
        let pauses = &commands.pauses;
        // This runs before every attempt, so check `has_any` first, since it neither locks nor allocates.
        let is_named =
            || self.cursor_names().iter().any(|name| pauses.is_paused(Pausable::Subscriber, name));
        pauses.is_held() || (pauses.has_any() && is_named())
    }

    /// Waits until the operator's pause of this subscriber has ended.
    pub(crate) fn until_resumed<'a>(
        &'a self,
        commands: &'a Commands,
        work: &'a Work,
    ) -> BoxFuture<'a, ()> {
        // No event is retried during the pause, so the status shows no error of a retry.
        self.status.lock().deferred_error = None;

        Box::pin(async move {
            let watch = Arc::default();
            commands.pauses.notify_on_change(&watch);
            while self.is_paused_by_operator(commands) {
                resting(work, watch.changed()).await;
            }
        })
    }

    /// Returns a future that is ready at the next request of an operator to retry at once.
    pub(crate) fn woken(&self) -> impl Future {
        self.wakes.reach(self.wakes.get().next())
    }
}

/// Awaits `future`, and tells the supervisor that no work is due meanwhile. The supervisor then reports the wait
/// neither as a stall nor as an outage. A paused subscriber still shows in the health, through a separate finding.
pub(crate) async fn resting<T>(work: &Work, future: impl Future<Output = T>) -> T {
    work.recovered();
    work.set_waiting(false);
    let output = future.await;
    work.set_waiting(true);
    output
}

/// Reads the record of pauses, and interrupts each subscriber that is paused.
pub(crate) async fn apply_pauses(
    commands: &Commands,
    subscriptions: &[Arc<Subscription>],
) -> Result<(), Fault> {
    commands.pauses.refresh(&commands.node).await?;

    // Advance `interruptions` to the offset at which the record was written. Reading the same record again then changes
    // nothing, so each change interrupts a subscriber only once.
    let record_offset = commands.pauses.known.lock().offset.unwrap_or_default();
    let record_offset = record_offset.max(commands.pauses.hold.lock().imposed_at);
    for subscription in subscriptions {
        if subscription.is_paused_by_operator(commands) {
            subscription.interruptions.advance(record_offset);
        }
    }
    Ok(())
}

/// Calls [`apply_pauses`] after each change of the pauses or of the hold. Never ends.
pub(crate) async fn follow_pauses(commands: Arc<Commands>, subscriptions: Vec<Arc<Subscription>>) {
    let journal = &commands.node.journal;
    let pauses = journal.watch_records(KEY);
    let held = journal.watch_records(hold::KEY);
    let resumed = journal.watch_records(RESUMED);
    loop {
        // The supervisor reports failing reads for as long as `work` exists. Dropping it ends that report.
        let work = commands.node.supervisor.work(WorkKind::Task, "pauses");
        while let Err(fault) = apply_pauses(&commands, &subscriptions).await {
            commands.node.host.sleep(work.failed(&fault)).await;
        }
        drop(work);

        unless(pauses.changed(), unless(held.changed(), resumed.changed())).await;
    }
}
