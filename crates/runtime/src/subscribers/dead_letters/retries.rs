//! Schedules the retries of failed events, and moves slow attempts to tasks so that other streams can continue.
//!
//! The subscriber's owner (the node that delivers its events) normally awaits each attempt in its main loop. So an
//! attempt that hangs delays all streams until its time limit, which is 5 minutes by default. One such delay is
//! acceptable, but it must not recur with every retry and every further event.
//!
//! After a slow failure the owner is therefore *impatient* for a while. It starts each attempt in a task, waits for it
//! only briefly, and then goes on with other streams. An attempt that keeps conflicting moves to a task too.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use catga_host::{AbortOnDrop, Host, timeout};
use catga_vocabulary::{Fault, RecordedEvent};
use tokio::sync::futures::Notified;
use tokio::sync::{Notify, oneshot};

use super::queue::FailedEvent;
use crate::base::supervisor::BACKOFF;
use crate::subscribers::cursors::cursor::EventPosition;
use crate::subscribers::cursors::recording::Recorder;
use crate::subscribers::delivery::outcome::StopReason;
use crate::subscribers::delivery::owner::Owner;
use crate::subscribers::delivery::run::{Handled, Rerun, handle};

/// How long one failing event may block all streams before it is set aside for later retries. If a failure is over
/// within this time, all events are still delivered in journal order.
pub(crate) const BLOCKING_TIME_MAX: Duration = Duration::from_secs(3);

/// The times of the next retries, and the attempts that run in tasks.
///
/// None of this is recorded. A new owner attempts each event at once, unless [`resume`](Self::resume) finds a wait.
#[derive(Default)]
pub(crate) struct Retries {
    /// The time of the next attempt at each failed event. An event without an entry is due at once.
    due_at: BTreeMap<EventPosition, Duration>,
    /// The attempts that continue in tasks, by their event.
    tasks: BTreeMap<EventPosition, RunTask>,
    /// Notified when an attempt in a task has ended. The window, which delivers the events of a subscriber with a
    /// `concurrency`, notifies it too.
    pub(crate) finished: Arc<Notify>,
    /// The result of a run that the window has already made. The next call of [`run`](Self::run) returns it instead of
    /// running the subscriber.
    pub(crate) from_window: Option<FinishedRun>,
    /// Until this time, each attempt starts in a task.
    impatient_until: Duration,
    /// The duration of the slowest successful run. An impatient owner waits longer than this for a task, so that a
    /// subscriber that is merely slow still gets one event at a time.
    slowest_success: Duration,
    /// The last event whose failure used up no attempt. Either it made a circuit breaker's trial call (the *probe*)
    /// without success, or it is waiting out an outage of the node. Such an event could be retried forever, so the
    /// owner lets an operator skip it.
    pub(crate) last_probe: Option<EventPosition>,
}

/// The result of one run of the subscriber, and how long the run took.
pub(crate) struct FinishedRun {
    pub(crate) handled: Handled,
    pub(crate) took: Duration,
}

/// The failed event that is attempted next.
pub(crate) struct NextRetry {
    pub(crate) due_at: Duration,
    pub(crate) position: EventPosition,
}

/// A run of the subscriber in a task of its own. Dropping this aborts the task.
struct RunTask {
    result: oneshot::Receiver<FinishedRun>,
    task: AbortOnDrop,
}

impl RunTask {
    fn has_result(&self) -> bool {
        !self.result.is_empty()
    }
}

impl Retries {
    /// Creates the schedule for a new owner. If an event's last error or the subscriber's policy asks for a wait, the
    /// event waits for whatever is left of that time.
    pub(crate) fn resume(recorder: &Recorder<'_>) -> Self {
        let owner = recorder.owner;
        let mut retries = Self::default();
        for event in recorder.progress.queue().failed() {
            // If the former owner's clock was ahead, `event.at` may lie in the future. `waited_ms` is then 0, so the
            // event waits for the requested time once more, but never longer.
            let waited_ms = owner.wall_time().as_millis().saturating_sub(event.at.as_millis());
            let mut wait = event.hints.wait();
            // A policy may wait for an hour. A rolling restart must not use up its attempts within a minute.
            if owner.subscription.retry.is_some() && event.is_deferred {
                wait = wait.max(delay_of(event, owner));
            }
            let left = wait.saturating_sub(Duration::from_millis(waited_ms));
            if !left.is_zero() {
                retries.postpone(event.position, owner.host().now().saturating_add(left));
            }
        }
        retries
    }

    /// The retry that is due first. `None` if no event is to be retried, or if this node's jobs are held
    /// (`CATGA_HOLD_JOBS`).
    pub(crate) fn next(&self, recorder: &Recorder<'_>) -> Option<NextRetry> {
        if recorder.owner.commands.node.supervisor.is_in_safe_mode() {
            return None;
        }
        let queue = recorder.progress.queue();
        let is_outage = queue.is_outage();
        let retries = queue.failed().filter_map(|event| self.retry_of(event, is_outage));
        retries.min_by_key(|retry| (retry.due_at, retry.position))
    }

    /// When the owner must turn to `event` next. `None` while its task runs, or if the event waits for an operator.
    fn retry_of(&self, event: &FailedEvent, is_outage: bool) -> Option<NextRetry> {
        let position = event.position;
        if let Some(task) = self.tasks.get(&position) {
            // The result of a task is due at once.
            return task.has_result().then_some(NextRetry { due_at: Duration::ZERO, position });
        }

        let is_retried =
            event.attempts_left > 0 || event.is_deferred || (event.is_doubtful && is_outage);
        if !is_retried {
            return None;
        }
        let due_at = self.due_at.get(&position).copied().unwrap_or_default();
        Some(NextRetry { due_at, position })
    }

    /// True if an attempt at the event at `position` is in a task.
    pub(crate) fn has_task(&self, position: EventPosition) -> bool {
        self.tasks.contains_key(&position)
    }

    /// Returns a future that is ready when an attempt in a task has ended.
    pub(crate) fn finished(&self) -> Notified<'_> {
        self.finished.notified()
    }

    /// Waits until an attempt in a task has ended, and returns the position of its event. `None` if no task is left.
    ///
    /// The owner calls this when it stops, as at a shutdown. No new task should start then, so this also ends the
    /// owner's impatience.
    pub(crate) async fn next_ended(&mut self) -> Option<EventPosition> {
        self.impatient_until = Duration::ZERO;
        while !self.tasks.is_empty() {
            if let Some((position, _)) = self.tasks.iter().find(|(_, task)| task.has_result()) {
                return Some(*position);
            }
            self.finished.notified().await;
        }
        None
    }

    /// Schedules the next attempt at an event that has just failed. The backoff grows with each used attempt.
    pub(crate) fn schedule(&mut self, event: &FailedEvent, owner: &Owner) {
        let wait = delay_of(event, owner).max(event.hints.wait());
        self.postpone(event.position, owner.host().now().saturating_add(wait));
    }

    /// Sets the time of the next attempt at the event at `position`.
    pub(crate) fn postpone(&mut self, position: EventPosition, until: Duration) {
        self.due_at.insert(position, until);
    }

    /// Makes all retries due at once. They are then made in the order of the journal.
    pub(crate) fn hasten_all(&mut self) {
        self.due_at.clear();
    }

    /// Forgets an event that has left the queue, and aborts its task if it has one.
    pub(crate) fn forget(&mut self, position: EventPosition) {
        self.due_at.remove(&position);
        self.tasks.remove(&position);
    }

    /// Runs the subscriber for `event`, or takes the result of a task that has done so. Returns `None` if the run
    /// continues in a task.
    pub(crate) async fn run(
        &mut self,
        owner: &Owner,
        event: &RecordedEvent,
        attempt: u32,
        rerun: Rerun,
    ) -> Result<Option<Handled>, StopReason> {
        let host = owner.host();
        let position = EventPosition::of(event);
        let earlier_task = self.tasks.remove(&position);
        let started = host.now();

        // This attempt keeps conflicting, and has blocked the other streams long enough. Start the rerun in a task, and
        // do not wait for it at all.
        if rerun.blocking_since.is_some_and(|since| started >= since + BLOCKING_TIME_MAX) {
            self.tasks.insert(position, self.spawn(owner, event, attempt, rerun));
            return Ok(None);
        }

        let finished = if let Some(finished) = self.from_window.take() {
            finished
        } else if earlier_task.is_none() && started >= self.impatient_until {
            // This is the usual case, which needs no task.
            let handled = handle(owner, event, attempt, rerun).await;
            FinishedRun { handled, took: host.now().saturating_sub(started) }
        } else {
            let RunTask { mut result, task } =
                earlier_task.unwrap_or_else(|| self.spawn(owner, event, attempt, rerun));
            let patience = BLOCKING_TIME_MAX.saturating_add(self.slowest_success.saturating_mul(2));
            let Ok(received) = timeout(host, patience, &mut result).await else {
                self.tasks.insert(position, RunTask { result, task });
                return Ok(None);
            };
            received.map_err(|_| Fault::internal("the task of a delivery was aborted"))?
        };

        self.adjust_patience(&finished, host);
        Ok(Some(finished.handled))
    }

    /// Learns from the duration of a run. A slow success makes the owner wait longer for tasks, and a slow failure
    /// makes it impatient.
    fn adjust_patience(&mut self, run: &FinishedRun, host: &dyn Host) {
        match &run.handled {
            Ok(_) => self.slowest_success = self.slowest_success.max(run.took),
            Err(_) if run.took > BLOCKING_TIME_MAX => {
                // Stay impatient long enough that the next attempt at this event starts in a task, even after the
                // longest backoff.
                let backoffs = 2 * BACKOFF.longest(u32::MAX);
                let until = host.now().saturating_add(run.took).saturating_add(backoffs);
                self.impatient_until = self.impatient_until.max(until);
            }
            Err(_) => {}
        }
    }

    /// Starts one run of the subscriber in a task.
    fn spawn(&self, owner: &Owner, event: &RecordedEvent, attempt: u32, rerun: Rerun) -> RunTask {
        let host = owner.host();
        let (sender, result) = oneshot::channel();
        let owner = owner.clone();
        let event = event.clone();
        let finished = self.finished.clone();
        let run = async move {
            let started = owner.host().now();
            let handled = handle(&owner, &event, attempt, rerun).await;
            let took = owner.host().now().saturating_sub(started);
            let _ = sender.send(FinishedRun { handled, took });
            finished.notify_one();
        };
        RunTask { result, task: AbortOnDrop(host.spawn("delivery", Box::pin(run))) }
    }
}

/// The delay between the last attempt at `event` and its next one.
fn delay_of(event: &FailedEvent, owner: &Owner) -> Duration {
    let Owner { subscription, commands, .. } = owner;
    let failed = match event.attempts_left {
        // With no attempts left, the event is retried only during an outage, and then with the longest backoff.
        0 => u32::MAX,
        left => subscription.attempts_max(&commands.node).saturating_sub(left),
    };
    // The delays of a policy follow only the attempts that count. It may wait for an hour, and the election of a leader
    // must not cost that hour.
    let has_counted = event.attempts > 0 && !event.hints.is_of_node();
    if subscription.retry.is_some() && !has_counted {
        return Duration::ZERO;
    }
    subscription.retry_policy(&commands.node).delay_after(failed, owner.host().random())
}
