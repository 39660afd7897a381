//! The saga that the job of another application has begun.

use std::time::Duration;

use catga_core::saga::StepResult;
use catga_core::{Fault, FaultCode, Offset, Outcome, StreamName};

use crate::base::race::unless;
use crate::base::stored_texts::{cancel_reason, with_saga_state};
use crate::command::admission::job_keys::OWNER;
use crate::command::commit::Writes;
use crate::command::schemas::CommandSchemas;
use crate::command::sends::GotEvents;
use crate::command::stored::{read, unreadable};
use crate::sagas::records::instance::Instance;
use crate::sagas::{SagaId, SagaRecord};
use crate::scheduler::Scheduler;

pub(crate) struct SagaOfJob<'a> {
    scheduler: &'a Scheduler,
    command: &'a str,
    id: SagaId,
}

impl<'a> SagaOfJob<'a> {
    pub(crate) fn new(scheduler: &'a Scheduler, command: &'a str, key: &str) -> Self {
        Self { scheduler, command, id: SagaId::new(command, key, Some(OWNER)) }
    }

    pub(crate) fn stream(&self) -> &StreamName {
        self.id.stream()
    }

    /// Waits for the end of the saga, and returns its answer and the events that it has got; at `until` that is the fault `saga-running`. None if this
    /// node knows no such saga.
    pub(crate) async fn join(
        &self,
        schemas: &CommandSchemas,
        mut must_cancel: bool,
        until: Duration,
    ) -> Result<Option<(StepResult, Offset, GotEvents)>, Fault> {
        let commands = &self.scheduler.commands;
        let journal = self.scheduler.journal();
        let watch = journal.watch_records(self.stream().as_str());
        while let Some((offset, record)) = read::<SagaRecord>(journal, self.stream()).await? {
            if std::mem::take(&mut must_cancel)
                && journal.record(&self.id.cancel_key()).await?.is_none()
            {
                let mut writes = Writes::default();
                self.id.cancel(cancel_reason::BY_CALLER, commands, &mut writes);
                commands.request_writes(writes).await?;
            }
            let changed = unless(self.scheduler.draining(), watch.changed());
            if !commands.node.deadlines.by(until, changed).await.is_ok_and(|it| it.is_some()) {
                let message = format!("saga {} of the callee is", self.id);
                let message = with_saga_state(&message, record.state().as_str());
                return Ok(Some((
                    StepResult::Fault(Fault::new(FaultCode::SagaRunning, message)),
                    offset,
                    GotEvents::default(),
                )));
            }
        }
        // A saga that has begun since the last read is found by the next request.
        let Some(saga) = Instance::load(journal, &self.id).await?.filter(Instance::has_ended)
        else {
            return Ok(None);
        };
        let answer =
            saga.history.answer().ok_or_else(|| unreadable(self.stream(), "it has no answer"))?;
        let result =
            match answer.to_result("") {
                StepResult::Reply(reply) => {
                    let reply = schemas.reply_of(self.command, answer.version(), &reply);
                    StepResult::Reply(reply.map_err(|why| {
                        unreadable(self.stream(), why).with_outcome(Outcome::Unknown)
                    })?)
                }
                other => other,
            };
        Ok(Some((result, saga.loaded_upto, saga.got_events(journal).await?)))
    }
}
