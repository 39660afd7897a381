//! Passes the [cause](super::cause) of a running job on to the commands and sagas that the job's code calls. The cause
//! is the event or command that has led to the job. A saga gets the events since its cause.
//!
//! Here a job is a delivery to a subscriber, a send, or a step of a saga. For example, a subscriber of `Placed` calls a
//! saga through a client. The call has no parameter for its cause, and yet the saga must get the events since `Placed`.
//!
//! So a call looks for its job in two places. The first is the job that the current thread is polling. The second is
//! the job in the call's `Context`, which comes from the code that has spawned the task, or from a caller on another
//! node.

use std::sync::Arc;

use catga_journal::Journal;
use catga_vocabulary::{Context, Fault, JobHandle, MessageId, RecordedEvent, payload_hash};
use parking_lot::Mutex;

use super::cause::{Cause, DeliveredEvent};
use super::got_events::GotEvents;

/// The job on whose behalf the current code runs. It is one attempt at a delivery, a send or a step. All `saga.run`
/// closures of one saga run also share one such job.
pub(crate) struct CurrentJob {
    state: Arc<JobState>,
    /// True if the job was found in the call's `Context` rather than on the current thread, as in a spawned task. Such
    /// a call may outlive the job.
    is_from_context: bool,
}

/// What all calls of one job share. A [`JobHandle`] holds it as a `dyn Any`.
struct JobState {
    /// Identifies the job's journal, by its incarnation. A process may run nodes with different journals, and the
    /// offsets in the cause mean nothing to another journal.
    incarnation: u64,
    /// True for the handler of a send or a step.
    is_handler: bool,
    origin: Mutex<Origin>,
    /// The job's first call of each command. Only the calls with `is_from_context` are noted.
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

    /// A job with a known `cause`. It stands for a saga's `saga.run` closures, or for a calling job on another node or
    /// in another application.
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

    /// Finds the job that makes the call with `context`; `None` if no job of this `journal` makes the call.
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

    /// Returns the cause that this job passes on when it calls `command`. `id` is the message id of that call.
    pub(crate) async fn cause(
        &self,
        journal: &dyn Journal,
        command: &str,
        id: MessageId,
    ) -> Result<Cause, Fault> {
        // Clone the origin, since the lock cannot be held across the read of the journal.
        let origin = self.state.origin.lock().clone();
        let mut cause = match origin {
            Origin::Caused(cause) => cause,
            Origin::Delivery { subscriber, event } => {
                let cause = Cause::of_delivery(journal, subscriber, &event).await?;
                // Store the cause, unless another call of this job has stored one meanwhile. That one may have been
                // changed since, and must not be overwritten.
                if let origin @ Origin::Delivery { .. } = &mut *self.state.origin.lock() {
                    *origin = Origin::Caused(cause.clone());
                }
                cause
            }
        };

        // If a spawned task repeats a command, begin a new *round*, whose sagas skip the events that earlier sagas have
        // received. Such a task may outlive its job by months and call the same command in a loop. Without rounds, each
        // new saga would get the same events again.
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
    /// When another application has called this one, the list goes back to that caller with the answer.
    pub(crate) async fn got(&self, journal: &dyn Journal) -> Result<GotEvents, Fault> {
        let origin = self.state.origin.lock().clone();
        match origin {
            Origin::Caused(cause) if cause.remote.is_some() => cause.got(journal).await,
            // A call from another application starts with `remote` set, so a new round must have cleared it. The cause
            // may then no longer list all received events.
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

/// Returns the [cause](CurrentJob::cause) for the call `id` of `command`; `None` if no `job` makes the call.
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
