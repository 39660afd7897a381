//! Passes the [cause](super::cause) of a running job on to the commands and sagas that the job's code calls.
//!
//! Here a job is a delivery to a subscriber, a send, or a step of a saga. For example, a subscriber of `Placed` calls a
//! saga through a client. The call has no parameter for its cause, and yet the saga must get the events since `Placed`.
//!
//! So a call looks for its job in two places. The first is the job that the current thread is polling. The second is
//! the job in the call's `Context`, which comes from the code that has spawned the task, or from a caller on another
//! node.

use std::sync::Arc;

use catga_core::{Context, Fault, JobHandle, MessageId, RecordedEvent, payload_hash};
use catga_journal::Journal;
use parking_lot::Mutex;

use super::cause::{Cause, DeliveredEvent};
use super::got_events::GotEvents;

/// The job on whose behalf code runs: one attempt at a delivery, a send or a step, or the calls of one run of a saga.
pub(crate) struct CurrentJob {
    state: Arc<JobState>,
    /// True if the call has found the job in its `Context`, and is not polled by the job. It may then outlive the job.
    is_from_context: bool,
}

/// What all calls of one job share. A [`JobHandle`] holds it as an erased type.
struct JobState {
    /// The incarnation of the job's journal. A process may run nodes with different journals, and the offsets in the
    /// cause mean nothing to another journal.
    incarnation: u64,
    /// True for the handler of a send or a step.
    is_handler: bool,
    origin: Mutex<Origin>,
    /// The first call of each command, among the calls that have found the job in their `Context`.
    first_calls: Mutex<Vec<FirstCall>>,
}

/// The cause of a job, or the facts from which the cause can be computed.
#[derive(Clone)]
enum Origin {
    /// A delivery whose cause is not computed yet. That may take a read of the journal, and few deliveries need it.
    Delivery { subscriber: &'static str, event: DeliveredEvent },
    /// The cause is known.
    Caused(Cause),
}

/// The first call of one command by a job.
struct FirstCall {
    /// The hash of the name of the command.
    command_hash: u64,
    id: MessageId,
}

impl CurrentJob {
    /// The job that delivers `event` to `subscriber`.
    pub(crate) fn of_delivery(subscriber: &'static str, event: &RecordedEvent) -> Self {
        let origin = Origin::Delivery { subscriber, event: event.into() };
        let is_handler = false;
        Self::new(event.meta.position.incarnation, is_handler, origin)
    }

    /// The job of a send or a step whose handler has no `Tx`.
    pub(crate) fn of_handler(journal: &dyn Journal, cause: Cause) -> Self {
        let is_handler = true;
        Self::new(journal.incarnation(), is_handler, Origin::Caused(cause))
    }

    /// The job of the closures of `saga.run`, or the job of a caller on another node.
    pub(crate) fn of_cause(journal: &dyn Journal, cause: Cause) -> Self {
        let is_handler = false;
        Self::new(journal.incarnation(), is_handler, Origin::Caused(cause))
    }

    fn new(incarnation: u64, is_handler: bool, origin: Origin) -> Self {
        let origin = Mutex::new(origin);
        let first_calls = Mutex::default();
        let state = Arc::new(JobState { incarnation, is_handler, origin, first_calls });
        Self { state, is_from_context: false }
    }

    /// Finds the job that makes the call with `context`; none if no job of this `journal` makes the call.
    pub(crate) fn of_call(journal: &dyn Journal, context: &Context) -> Option<Self> {
        let running = JobHandle::running();
        let is_from_context = running.is_none();
        let state = running.or(&context.job).downcast::<JobState>()?;
        (state.incarnation == journal.incarnation()).then_some(Self { state, is_from_context })
    }

    /// The handle by which a thread or a `Context` carries this job.
    pub(crate) fn handle(&self) -> JobHandle {
        JobHandle::new(self.state.clone())
    }

    /// True for the handler of a send or a step.
    pub(crate) fn is_handler(&self) -> bool {
        self.state.is_handler
    }

    /// Returns the cause for the call `id`, by which this job calls `command`.
    pub(crate) async fn cause(
        &self,
        journal: &dyn Journal,
        command: &str,
        id: MessageId,
    ) -> Result<Cause, Fault> {
        // A copy, since the lock cannot be held across the read of the journal.
        let origin = self.state.origin.lock().clone();
        let mut cause = match origin {
            Origin::Caused(cause) => cause,
            Origin::Delivery { subscriber, event } => {
                let cause = Cause::of_delivery(journal, subscriber, &event).await?;
                // Another call of this job may have stored and changed the cause meanwhile. That cause must stay.
                if let origin @ Origin::Delivery { .. } = &mut *self.state.origin.lock() {
                    *origin = Origin::Caused(cause.clone());
                }
                cause
            }
        };

        // A spawned task may outlive its job by months, and call the same command in a loop. Each repeated call begins
        // a round, so that its sagas do not receive the events that the earlier sagas have received.
        if self.is_from_context && self.first_call(command, id) != id {
            cause.begin_again(None);
        }
        Ok(cause)
    }

    /// Changes the cause that the later calls of this job get.
    ///
    /// For a delivery, this has no effect until [`cause`](Self::cause) has computed the cause.
    pub(crate) fn change_cause(&self, change: impl FnOnce(&mut Cause)) {
        if let Origin::Caused(cause) = &mut *self.state.origin.lock() {
            change(cause);
        }
    }

    /// Lists the events that this job's sagas have received.
    ///
    /// A job that serves a call of another application returns this list to the caller with its answer.
    pub(crate) async fn got(&self, journal: &dyn Journal) -> Result<GotEvents, Fault> {
        let origin = self.state.origin.lock().clone();
        match origin {
            Origin::Caused(cause) if cause.remote.is_some() => cause.got(journal).await,
            // A round has begun and cleared `remote`, so the cause may not list all received events.
            _ => Ok(GotEvents::unknown()),
        }
    }

    /// Returns the id of the first call of `command`. If there was no call yet, the call `id` is noted as the first.
    fn first_call(&self, command: &str, id: MessageId) -> MessageId {
        let command_hash = payload_hash(command.as_bytes());
        let mut calls = self.state.first_calls.lock();
        if let Some(first) = calls.iter().find(|call| call.command_hash == command_hash) {
            return first.id;
        }
        calls.push(FirstCall { command_hash, id });
        id
    }
}

/// Returns the [cause](CurrentJob::cause) for the call `id` of `command`; none if no `job` makes the call.
///
/// The future and the result are boxed, so that the many calls without a job do not pay for their size.
pub(crate) async fn cause_of_call(
    job: Option<CurrentJob>,
    journal: &dyn Journal,
    command: &str,
    id: MessageId,
) -> Result<Option<Box<Cause>>, Fault> {
    let Some(job) = job else { return Ok(None) };
    let cause = Box::pin(job.cause(journal, command, id)).await?;
    Ok(Some(Box::new(cause)))
}
