//! Passes the [cause](super::cause) of a running work item on to the commands and sagas that the item's code calls. The
//! cause is the event or command that has led to the item. A saga gets the events since its cause.
//!
//! Here an item is a delivery to a subscriber, a job, or a step of a saga. For example, a subscriber of `Placed` calls
//! a saga through a client. The call has no parameter for its cause, and yet the saga must get the events since
//! `Placed`.
//!
//! So a call looks for its item in two places. The first is the item that the current thread is polling. The second is
//! the item in the call's `Context`, which comes from the code that has spawned the task, or from a caller on another
//! node.

use std::sync::Arc;

use catga_journal::Journal;
use catga_vocabulary::{Context, Fault, JobHandle, MessageId, RecordedEvent, payload_hash};
use parking_lot::Mutex;

use super::cause::{Cause, DeliveredEvent};
use super::got_events::GotEvents;

/// The work item on whose behalf the current code runs. It is one attempt at a delivery, a job or a step. All
/// `saga.run` closures of one saga run also share one such item.
pub(crate) struct CurrentWork {
    state: Arc<SharedState>,
    /// True if the work item was found in the call's `Context` rather than on the current thread, as in a spawned task.
    /// Such a call may outlive the item.
    is_from_context: bool,
}

/// What all calls of one work item share. A [`JobHandle`] holds it as a `dyn Any`.
struct SharedState {
    /// Identifies the work item's journal, by its incarnation. A process may run nodes with different journals, and the
    /// offsets in the cause mean nothing to another journal.
    incarnation: u64,
    /// True for the handler of a job or a step.
    is_handler: bool,
    origin: Mutex<Origin>,
    /// The work item's first call of each command. Only the calls with `is_from_context` are noted.
    first_calls: Mutex<Vec<FirstCall>>,
}

/// The cause of a work item, or the facts from which the cause can be computed.
#[derive(Clone)]
enum Origin {
    /// A delivery whose cause is not computed yet. That may take a read of the journal, and few deliveries need it.
    Delivery { subscriber: &'static str, event: DeliveredEvent },
    /// The cause is known.
    Caused(Cause),
}

/// The first call of one command by a work item.
struct FirstCall {
    /// The hash of the name of the command.
    command_hash: u64,
    id: MessageId,
}

impl CurrentWork {
    /// The work item that delivers `event` to `subscriber`.
    pub(crate) fn of_delivery(subscriber: &'static str, event: &RecordedEvent) -> Self {
        let origin = Origin::Delivery { subscriber, event: event.into() };
        let is_handler = false;
        Self::new(event.meta.position.incarnation, is_handler, origin)
    }

    /// The work item of a job or a step whose handler has no `Tx`.
    pub(crate) fn of_handler(journal: &dyn Journal, cause: Cause) -> Self {
        let is_handler = true;
        Self::new(journal.incarnation(), is_handler, Origin::Caused(cause))
    }

    /// A work item with a known `cause`. It stands for a saga's `saga.run` closures, or for a calling item on another
    /// node or in another application.
    pub(crate) fn of_cause(journal: &dyn Journal, cause: Cause) -> Self {
        let is_handler = false;
        Self::new(journal.incarnation(), is_handler, Origin::Caused(cause))
    }

    fn new(incarnation: u64, is_handler: bool, origin: Origin) -> Self {
        let origin = Mutex::new(origin);
        let first_calls = Mutex::default();
        let state = Arc::new(SharedState { incarnation, is_handler, origin, first_calls });
        Self { state, is_from_context: false }
    }

    /// Finds the work item that makes the call with `context`; `None` if no item of this `journal` makes the call.
    pub(crate) fn of_call(journal: &dyn Journal, context: &Context) -> Option<Self> {
        let running = JobHandle::running();
        let is_from_context = running.is_none();
        let state = running.or(&context.job).downcast::<SharedState>()?;
        (state.incarnation == journal.incarnation()).then_some(Self { state, is_from_context })
    }

    /// The handle by which a thread or a `Context` carries this work item.
    pub(crate) fn handle(&self) -> JobHandle {
        JobHandle::new(self.state.clone())
    }

    /// True for the handler of a job or a step.
    pub(crate) fn is_handler(&self) -> bool {
        self.state.is_handler
    }

    /// Returns the cause that this work item passes on when it calls `command`. `id` is the message id of that call.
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
                // Store the cause, unless another call of this work item has stored one meanwhile. That one may have
                // been changed since, and must not be overwritten.
                if let origin @ Origin::Delivery { .. } = &mut *self.state.origin.lock() {
                    *origin = Origin::Caused(cause.clone());
                }
                cause
            }
        };

        // If a spawned task repeats a command, begin a new *round*, whose sagas skip the events that earlier sagas have
        // received. Such a task may outlive its work item by months and call the same command in a loop. Without
        // rounds, each new saga would get the same events again.
        if self.is_from_context && self.first_call(command, id) != id {
            cause.begin_again(None);
        }
        Ok(cause)
    }

    /// Changes the cause that the later calls of this work item get.
    ///
    /// For a delivery, this has no effect until [`cause`](Self::cause) has computed the cause.
    pub(crate) fn change_cause(&self, change: impl FnOnce(&mut Cause)) {
        if let Origin::Caused(cause) = &mut *self.state.origin.lock() {
            change(cause);
        }
    }

    /// Lists the events that this work item's sagas have received.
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

/// Returns the [cause](CurrentWork::cause) for the call `id` of `command`; `None` if no `work` makes the call.
///
/// The future and the result are boxed, so that the many calls without a work item do not pay for their size.
pub(crate) async fn cause_of_call(
    work: Option<CurrentWork>,
    journal: &dyn Journal,
    command: &str,
    id: MessageId,
) -> Result<Option<Box<Cause>>, Fault> {
    let Some(work) = work else { return Ok(None) };
    let cause = Box::pin(work.cause(journal, command, id)).await?;
    Ok(Some(Box::new(cause)))
}
