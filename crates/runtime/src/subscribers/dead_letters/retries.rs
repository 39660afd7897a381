//! When the events in the queue are attempted again, and the attempts that run beside other deliveries.
//!
//! The owner waits for its attempts, so an attempt that hangs delays all streams until its time limit. That must not repeat
//! with each further attempt and each further event. So for a while after a slow failure, the owner waits for an attempt
//! only briefly, and then lets it continue in a task of its own. So does an attempt that keeps conflicting.

use std::sync::Arc;
use std::time::Duration;

use catga_core::sorted::VecMap;
use catga_core::{Fault, RecordedEvent};
use catga_host::{AbortOnDrop, timeout};
use tokio::sync::futures::Notified;
use tokio::sync::{Notify, oneshot};

use super::queue::FailedEvent;
use crate::base::error_marks::Marks;
use crate::base::supervisor::BACKOFF;
use crate::command::Commands;
use crate::subscribers::cursors::cursor::EventPosition;
use crate::subscribers::cursors::recording::Recorder;
use crate::subscribers::delivery::outcome::StopReason;
use crate::subscribers::delivery::owner::Owner;
use crate::subscribers::delivery::run::{Handled, Rerun, Unhandled, handle};

/// How long all streams wait for one event that fails. So a short failure changes no order.
pub(crate) const IN_LINE: Duration = Duration::from_secs(3);

/// The retries of one owner. Nothing of this is recorded: a new owner makes each attempt at once.
#[derive(Default)]
pub(crate) struct Retries {
    /// An event without a time is due.
    due: VecMap<EventPosition, Duration>,
    running: VecMap<EventPosition, (Timed, AbortOnDrop)>,
    /// Notified when an attempt in a task has ended, also one of the window.
    pub(crate) finished: Arc<Notify>,
    /// The result of the next run and how long it took, if the window has made that run.
    pub(crate) ended: Option<(Handled, Duration)>,
    /// Until when attempts run in tasks of their own.
    impatient_until: Duration,
    /// The owner waits longer than this, so that a subscriber that is merely slow gets one event at a time.
    slowest_success: Duration,
    /// The event that has last failed as the probe of a breaker. An operator can skip it.
    pub(crate) last_probe: Option<EventPosition>,
}

/// Receives the result of an attempt, and how long it took.
type Timed = oneshot::Receiver<(Handled, Duration)>;

impl Retries {
    /// The next event to attempt, and when it is due.
    pub(crate) fn next(&self, recorder: &Recorder<'_>) -> Option<(Duration, EventPosition)> {
        let queue = recorder.progress.queue();
        let is_held = recorder.owner.commands.node.supervisor.is_held();
        let is_outage = queue.is_outage();
        let due = |event: &FailedEvent| match self.running.get(&event.position) {
            Some((result, _)) => (!result.is_empty()).then_some(Duration::ZERO),
            None => {
                (event.attempts_left > 0 || event.is_deferred || (event.is_doubtful && is_outage))
                    .then(|| self.due.get(&event.position).copied().unwrap_or_default())
            }
        };
        queue
            .failed()
            .filter(|_| !is_held)
            .filter_map(|event| Some((due(event)?, event.position)))
            .min()
    }

    /// True if the attempt at this event is in a task.
    pub(crate) fn runs(&self, position: EventPosition) -> bool {
        self.running.contains_key(&position)
    }

    /// Ready when an attempt in a task has ended.
    pub(crate) fn finished(&self) -> Notified<'_> {
        self.finished.notified()
    }

    /// Waits until an attempt in a task has ended, and begins no more tasks. None if no task is left.
    pub(crate) async fn next_ended(&mut self) -> Option<EventPosition> {
        self.impatient_until = Duration::ZERO;
        while !self.running.is_empty() {
            if let Some((position, _)) = self.running.iter().find(|(_, it)| !it.0.is_empty()) {
                return Some(*position);
            }
            self.finished.notified().await;
        }
        None
    }

    /// Continues the backoff of an event that has just failed. Without attempts left it has the longest delay.
    pub(crate) fn schedule(&mut self, event: &FailedEvent, commands: &Commands) {
        let repeated = match event.attempts_left {
            0 => u32::MAX,
            left => commands.node.limits.delivery_attempts.saturating_sub(left).saturating_sub(1),
        };
        let wait = BACKOFF.delay(repeated, commands.node.host.random());
        let wait = wait.max(Marks::of(&event.last_error).wait);
        self.postpone(event.position, commands.node.host.now().saturating_add(wait));
    }

    pub(crate) fn postpone(&mut self, position: EventPosition, until: Duration) {
        self.due.insert(position, until);
    }

    /// Makes all events due, in the order of the journal.
    pub(crate) fn hasten_all(&mut self) {
        self.due.clear();
    }

    /// Forgets an event that has left the queue, and ends its attempt.
    pub(crate) fn forget(&mut self, position: EventPosition) {
        self.due.remove(&position);
        self.running.remove(&position);
    }

    /// Runs the subscriber for `event`, or takes the result of its task. None if the attempt continues in a task.
    pub(crate) async fn run(
        &mut self,
        owner: &Owner,
        (event, attempt): (&RecordedEvent, u32),
        rerun: Rerun,
    ) -> Result<Option<Handled>, StopReason> {
        let host = owner.host();
        let position = EventPosition::of(event);
        let running = self.running.remove(&position);
        let started = host.now();
        if rerun.since.is_some_and(|since| started >= since + IN_LINE) {
            self.running.insert(position, self.spawn(owner, event, attempt, rerun));
            return Ok(None);
        }
        let (handled, took) = if let Some(ended) = self.ended.take() {
            ended
        } else if running.is_none() && started >= self.impatient_until {
            (handle(owner, event, attempt, rerun).await, host.now().saturating_sub(started))
        } else {
            let (mut result, task) =
                running.unwrap_or_else(|| self.spawn(owner, event, attempt, rerun));
            let patience = IN_LINE.saturating_add(self.slowest_success.saturating_mul(2));
            let Ok(ended) = timeout(host, patience, &mut result).await else {
                self.running.insert(position, (result, task));
                return Ok(None);
            };
            ended.map_err(|_| Fault::internal("the task of a delivery was aborted"))?
        };
        if handled.is_ok() {
            self.slowest_success = self.slowest_success.max(took);
        } else if took > IN_LINE && matches!(handled, Err(Unhandled::Failed(_))) {
            // Beyond the end of the next attempt at this event.
            let until =
                host.now().saturating_add(took).saturating_add(2 * BACKOFF.longest(u32::MAX));
            self.impatient_until = self.impatient_until.max(until);
        }
        Ok(Some(handled))
    }

    fn spawn(
        &self,
        owner: &Owner,
        event: &RecordedEvent,
        attempt: u32,
        rerun: Rerun,
    ) -> (Timed, AbortOnDrop) {
        let host = owner.host();
        let (sender, result) = oneshot::channel();
        let owner = owner.clone();
        let event = event.clone();
        let finished = self.finished.clone();
        let run = async move {
            let started = owner.host().now();
            let handled = handle(&owner, &event, attempt, rerun).await;
            let _ = sender.send((handled, owner.host().now().saturating_sub(started)));
            finished.notify_one();
        };
        (result, AbortOnDrop(host.spawn("delivery", Box::pin(run))))
    }
}
