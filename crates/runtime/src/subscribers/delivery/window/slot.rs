//! One event in the [window](super) of a concurrent subscriber, and the task that makes the first attempts at it.
//!
//! A slot begins as `Ready`, or as `Waiting` if it must wait for an earlier event of its stream. "The owner" below is
//! the subscriber's main loop, which processes the tasks' results one at a time. Jobs are *held* on a node that was
//! started with `CATGA_HOLD_JOBS`.
//!
//! | state     | what happens                                                                    | next state |
//! |-----------|---------------------------------------------------------------------------------|------------|
//! | `Waiting` | the previous event of the stream is processed, or succeeds and stages nothing   | `Ready`    |
//! | `Ready`   | a task is free                                                                  | `Running`  |
//! | `Ready`   | the stream is blocked, jobs are held, or this release no longer takes the event | `Barred`   |
//! | `Running` | the task has its result                                                         | `Ended`    |
//! | `Ended`   | the owner processes the result                                                  | removed    |
//! | `Ended`   | the owner fails to process the result                                           | `Barred`   |
//! | `Barred`  | the owner processes the event                                                   | removed    |

use std::time::Duration;

use catga_host::AbortOnDrop;
use catga_vocabulary::RecordedEvent;
use futures_util::FutureExt;
use tokio::sync::oneshot;

use crate::subscribers::cursors::cursor::EventPosition;
use crate::subscribers::dead_letters::retries::FinishedRun;
use crate::subscribers::delivery::owner::Owner;
use crate::subscribers::delivery::ownership_epoch::OwnershipEpoch;
use crate::subscribers::delivery::processing::count_early_failure;
use crate::subscribers::delivery::run::{Handled, Rerun, handle};
use crate::subscribers::delivery::target::DeliveryError;

/// An event that is read but not yet processed.
pub(super) struct Slot {
    pub(super) event: RecordedEvent,
    /// True if no earlier slot has an event of the same stream.
    pub(super) is_first_of_stream: bool,
    pub(super) state: SlotState,
}

pub(super) enum SlotState {
    /// The previous event of the stream may still fail, or record something that this event must see.
    Waiting,
    /// The event waits for a free task.
    Ready,
    /// A task makes the first attempts. Dropping the slot aborts that task.
    Running { result: oneshot::Receiver<Box<Attempted>>, _task: AbortOnDrop },
    /// The task has ended, and its result waits for the owner.
    Ended(Box<Attempted>),
    /// The event gets no task. The owner will park it behind a failed event of its stream, make it a dead letter, or
    /// pause at it.
    Barred,
}

/// The last attempt that the task of a slot has made.
pub(super) struct Attempted {
    handled: Handled,
    /// The number of attempts that have failed before this one.
    pub(super) failures: u32,
    began: Duration,
    ended: Duration,
}

impl Slot {
    /// Spawns the task that makes the first attempts at the event.
    pub(super) fn start(&mut self, epoch: &OwnershipEpoch<'_>) {
        let owner = epoch.owner;
        let (sender, result) = oneshot::channel();
        let finished = epoch.retries.finished.clone();
        let attempts = first_attempts(owner.clone(), self.event.clone());
        let run = attempts.map(move |attempted| {
            let _ = sender.send(Box::new(attempted));
            finished.notify_one();
        });
        let task = AbortOnDrop(owner.host().spawn("delivery", Box::pin(run)));
        self.state = SlotState::Running { result, _task: task };
    }

    /// The result of the task, once it has ended.
    pub(super) fn result(&self) -> Option<&Handled> {
        if let SlotState::Ended(attempted) = &self.state { Some(&attempted.handled) } else { None }
    }

    pub(super) fn has_succeeded(&self) -> bool {
        matches!(self.result(), Some(Ok(_)))
    }

    /// True if the attempt has succeeded and has nothing to commit. The next event of the stream then need not wait
    /// until the owner has processed this one.
    pub(super) fn lets_next_begin(&self) -> bool {
        matches!(self.result(), Some(Ok(None)))
    }

    /// True if the owner can process this slot, which is at `index` in the window.
    pub(super) fn is_decided(&self, index: usize) -> bool {
        match self.result() {
            // This result pauses the subscriber, so all earlier events are processed first.
            Some(Err(DeliveryError::Unreadable(_))) => index == 0,
            Some(_) => true,
            None => matches!(self.state, SlotState::Barred),
        }
    }
}

impl Attempted {
    /// Converts the attempt to a `FinishedRun`, which the owner uses instead of running the subscriber itself.
    pub(super) fn into_finished_run(mut self, owner: &Owner) -> FinishedRun {
        // If the attempt was postponed, shorten its wait by the time that the result has already spent in the window.
        if let Err(DeliveryError::Postponed { wait, .. }) = &mut self.handled {
            *wait = wait.saturating_sub(owner.host().now() - self.ended);
        }
        FinishedRun { handled: self.handled, took: self.ended - self.began }
    }
}

/// Attempts `event` until it has succeeded, or until the owner must decide what becomes of it.
async fn first_attempts(owner: Owner, event: RecordedEvent) -> Attempted {
    let started = owner.host().now();

    // Report success without an attempt if an earlier window has delivered the event, but could not record that.
    let position = EventPosition::of(&event);
    if let Some(concurrency) = &owner.subscription.concurrency
        && concurrency.unrecorded.lock().contains(&position)
    {
        return Attempted { handled: Ok(None), failures: 0, began: started, ended: started };
    }

    let mut counted = 0;
    loop {
        // `failures` leaves out the attempt that begins now. If it is the last one, the owner counts it.
        let failures = counted;
        let began = owner.host().now();
        let handled = handle(&owner, &event, failures + 1, Rerun::default()).await;

        if let Err(DeliveryError::Failed(error)) = &handled
            && let Some(wait) = count_early_failure(&owner, error, &mut counted, started)
        {
            owner.subscription.retrying(&event, failures + 1, &error.text);
            // The sleep fails if the owner must stop. The failed attempt is then returned as the result.
            if owner.sleep(wait).await.is_ok() {
                continue;
            }
        }
        return Attempted { handled, failures, began, ended: owner.host().now() };
    }
}
