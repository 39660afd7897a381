//! Waits for a saga that another application has begun here, and cancels it if that application withdraws its request.
//!
//! Suppose a step of a shop's saga calls `ShipOrder` in the warehouse, where that command is a saga too. Such a step or
//! job is a **work item** of the shop. The shop repeats its request until the warehouse's saga has ended, and each
//! request joins that saga through [`SagaOfRemoteWork`].

use std::time::Duration;

use catga_vocabulary::saga::StepResult;
use catga_vocabulary::{Fault, FaultCode, Offset, Outcome, StreamName};

use crate::base::race::unless;
use crate::base::stored_texts::{cancel_reason, with_saga_state};
use crate::command::admission::work_keys::OWNER;
use crate::command::commit::Writes;
use crate::command::jobs::GotEvents;
use crate::command::schemas::CommandSchemas;
use crate::command::stored::{read, unreadable};
use crate::sagas::records::instance::Instance;
use crate::sagas::{SagaId, SagaRecord};
use crate::scheduler::Scheduler;

/// The saga that runs a work item for another application. The saga need not exist.
pub(crate) struct SagaOfRemoteWork<'a> {
    scheduler: &'a Scheduler,
    command: &'a str,
    id: SagaId,
}

/// What [`SagaOfRemoteWork::join`] has found.
pub(crate) struct JoinedSaga {
    /// The answer of the saga, or the fault `saga-running`.
    pub(crate) result: StepResult,
    /// The offset of the saga's last effect.
    pub(crate) offset: Offset,
    /// The events that the saga has received.
    pub(crate) got: GotEvents,
}

impl<'a> SagaOfRemoteWork<'a> {
    /// The saga of the work item that calls `command` with `key`.
    pub(crate) fn new(scheduler: &'a Scheduler, command: &'a str, key: &str) -> Self {
        Self { scheduler, command, id: SagaId::new(command, key, Some(OWNER)) }
    }

    pub(crate) fn stream(&self) -> &StreamName {
        self.id.stream()
    }

    /// Waits for the end of the saga. With `must_cancel`, first requests that the saga is cancelled.
    ///
    /// If the saga is still open at `until`, or when the node drains, the fault `saga-running` takes the place of the
    /// answer. Returns `None` if this node knows no such saga.
    pub(crate) async fn join(
        &self,
        schemas: &CommandSchemas,
        mut must_cancel: bool,
        until: Duration,
    ) -> Result<Option<JoinedSaga>, Fault> {
        let commands = &self.scheduler.commands;
        let journal = self.scheduler.journal();

        // The watch begins before the first read, so that no change is missed. The record exists until the saga ends.
        let watch = journal.watch_records(self.stream().as_str());
        while let Some((offset, record)) = read::<SagaRecord>(journal, self.stream()).await? {
            // Request the cancel only in the first iteration, and only if no earlier request has recorded one.
            if std::mem::take(&mut must_cancel)
                && journal.record(&self.id.cancel_key()).await?.is_none()
            {
                let mut writes = Writes::default();
                self.id.cancel(cancel_reason::BY_CALLER, commands, &mut writes);
                commands.request_writes(writes).await?;
            }

            let changed = unless(self.scheduler.draining(), watch.changed());
            let has_changed =
                matches!(commands.node.deadlines.by(until, changed).await, Ok(Some(_)));
            if !has_changed {
                // The time is up, or the node drains. The caller asks again.
                let message = format!("saga {} of the callee is", self.id);
                let message = with_saga_state(&message, record.state().as_str());
                let running = StepResult::Fault(Fault::new(FaultCode::SagaRunning, message));
                return Ok(Some(JoinedSaga { result: running, offset, got: GotEvents::default() }));
            }
        }

        // If the saga is open now, it began after the read above. Return `None`; the caller's next request finds it.
        let Some(saga) = Instance::load(journal, &self.id).await?.filter(Instance::has_ended)
        else {
            return Ok(None);
        };
        let answer =
            saga.history.answer().ok_or_else(|| unreadable(self.stream(), "it has no answer"))?;
        let result = match answer.to_result("") {
            // An earlier release may have recorded the reply, so it is upcast to the current schema.
            StepResult::Reply(reply) => {
                let in_doubt = |why| unreadable(self.stream(), why).with_outcome(Outcome::Unknown);
                let reply = schemas.reply_of(self.command, answer.version(), &reply);
                StepResult::Reply(reply.map_err(in_doubt)?)
            }
            other => other,
        };
        Ok(Some(JoinedSaga {
            result,
            offset: saga.loaded_upto,
            got: saga.got_events(journal).await?,
        }))
    }
}
