//! Passes the cause of a delivery, a send or a step on to the sagas and commands that its code calls.
//!
//! A call finds the job that its thread is polling, or else the one in its context: that of the code which has spawned
//! its task, or of its caller on another node.

use std::sync::Arc;

use catga_core::{Context, Fault, JobHandle, MessageId, RecordedEvent, payload_hash};
use catga_journal::Journal;
use parking_lot::Mutex;

use super::GotEvents;
use super::cause::{Cause, DeliveredEvent};

/// An attempt at a delivery, a send or a step, or the calls of one run of a saga.
pub(crate) struct CurrentJob {
    job: Arc<Job>,
    /// True if the call has the job from its context.
    is_passed: bool,
}

struct Job {
    /// Its offsets mean nothing to a node of this process that has another journal.
    incarnation: u64,
    is_handler: bool,
    origin: Mutex<Origin>,
    /// The first call of each command that was passed the job, by the hash of its name.
    first_calls: Mutex<Vec<(u64, MessageId)>>,
}

#[derive(Clone)]
enum Origin {
    /// A subscriber and its event. Few need their cause, which may take a read of the journal.
    Delivery(&'static str, DeliveredEvent),
    Caused(Cause),
}

impl CurrentJob {
    pub(crate) fn of_delivery(subscriber: &'static str, event: &RecordedEvent) -> Self {
        let origin = Origin::Delivery(subscriber, event.into());
        Self::new(event.meta.position.incarnation, false, origin)
    }

    /// The job of a send's or a step's handler that has no `Tx`.
    pub(crate) fn of_handler(journal: &dyn Journal, cause: Cause) -> Self {
        Self::new(journal.incarnation(), true, Origin::Caused(cause))
    }

    /// The job of the closures of `saga.run`, or of a caller on another node.
    pub(crate) fn of_cause(journal: &dyn Journal, cause: Cause) -> Self {
        Self::new(journal.incarnation(), false, Origin::Caused(cause))
    }

    fn new(incarnation: u64, is_handler: bool, origin: Origin) -> Self {
        let origin = Mutex::new(origin);
        let first_calls = Mutex::default();
        let job = Arc::new(Job { incarnation, is_handler, origin, first_calls });
        Self { job, is_passed: false }
    }

    /// The job that makes the call with `context`, if one does.
    pub(crate) fn of_call(journal: &dyn Journal, context: &Context) -> Option<Self> {
        let running = JobHandle::running();
        let is_passed = running.is_none();
        let job = running.or(&context.job).downcast::<Job>()?;
        (job.incarnation == journal.incarnation()).then_some(Self { job, is_passed })
    }

    pub(crate) fn handle(&self) -> JobHandle {
        JobHandle::new(self.job.clone())
    }

    /// True for the handler of a send or a step.
    pub(crate) fn is_handler(&self) -> bool {
        self.job.is_handler
    }

    /// The cause of the call `id` of `command`. A spawned task may outlive the attempt by months, so each command that
    /// it calls again begins a round.
    pub(crate) async fn cause(
        &self,
        journal: &dyn Journal,
        command: &str,
        id: MessageId,
    ) -> Result<Cause, Fault> {
        let origin = self.job.origin.lock().clone();
        let mut cause = match origin {
            Origin::Caused(cause) => cause,
            Origin::Delivery(name, event) => {
                let cause = Cause::of_delivery(journal, name, &event).await?;
                // Another call of the attempt may have been faster.
                if let origin @ Origin::Delivery(..) = &mut *self.job.origin.lock() {
                    *origin = Origin::Caused(cause.clone());
                }
                cause
            }
        };
        if self.is_passed && self.first_call(command, id) != id {
            cause.begin_again(None);
        }
        Ok(cause)
    }

    /// Changes the [`cause`](Self::cause) that was found, for the later calls.
    pub(crate) fn change_cause(&self, change: impl FnOnce(&mut Cause)) {
        if let Origin::Caused(cause) = &mut *self.job.origin.lock() {
            change(cause);
        }
    }

    /// The events that the sagas have got which have answered the call of another application.
    pub(crate) async fn got(&self, journal: &dyn Journal) -> Result<GotEvents, Fault> {
        let origin = self.job.origin.lock().clone();
        match origin {
            // Otherwise a round has begun.
            Origin::Caused(cause) if cause.remote.is_some() => cause.got(journal).await,
            _ => Ok(GotEvents::unknown()),
        }
    }

    fn first_call(&self, command: &str, id: MessageId) -> MessageId {
        let (hash, mut calls) = (payload_hash(command.as_bytes()), self.job.first_calls.lock());
        let first = calls.iter().find(|(it, _)| *it == hash).map(|(_, first)| *first);
        calls.extend(first.is_none().then_some((hash, id)));
        first.unwrap_or(id)
    }
}

/// The cause of the call `id` of `command`; none unless a job makes it.
pub(crate) async fn cause_of_call(
    job: Option<CurrentJob>,
    journal: &dyn Journal,
    (command, id): (&str, MessageId),
) -> Result<Option<Box<Cause>>, Fault> {
    let Some(job) = job else { return Ok(None) };
    Ok(Some(Box::new(Box::pin(job.cause(journal, command, id)).await?)))
}
