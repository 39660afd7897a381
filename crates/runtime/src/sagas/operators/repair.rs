//! Unblocks paused and stuck sagas. Workers do not change such a saga, so any node may write to it.

use catga_core::{Command, EncodedCommand, Fault, FaultCode};
use futures_util::StreamExt;

use crate::sagas::records::event::{Plan, SagaChange, StoredResult};
use crate::sagas::records::failure_records::StepFailures;
use crate::sagas::records::instance::Instance;
use crate::sagas::records::record::Blocker;
use crate::sagas::{PREFIX, SagaHandle, SagaId, SagaRecord};
use crate::scheduler::listing::{RecordScan, ScannedRecord};
use crate::scheduler::stored_command::to_stored;
use crate::scheduler::time::Now;
use crate::scheduler::{Scheduler, Tasks};

const LOG_TARGET: &str = "catga_runtime::jobs::saga::repair";

/// The sagas that a new owner unblocks at once.
const BATCH: usize = 256;

impl SagaHandle<'_> {
    /// Lets a paused or stuck saga try again.
    ///
    /// # Errors
    /// `wrong-state` if it is neither.
    pub async fn retry(&self) -> Result<(), Fault> {
        self.repair("retry", &|_, _| Ok(SagaChange::Retried(()))).await
    }

    /// Skips the step or the compensation that blocks the saga.
    ///
    /// A stuck compensation never runs. A failing step ends with the fault `step-timed-out`. A recorded command with
    /// another input stays as it is, and the command that the function asks for runs as another step.
    ///
    /// # Errors
    /// `wrong-state` if no step blocks the saga.
    pub async fn skip(&self) -> Result<(), Fault> {
        let change = |block: &Blocker, is_stuck| match block.step {
            None => Err("no step blocks it"),
            _ if is_stuck => Ok(SagaChange::CompensationSkipped(())),
            _ if block.digest.is_some() || block.name.is_some() => Ok(SagaChange::StepSkipped(())),
            _ => {
                let message = format!("an operator has skipped the step: {}", block.reason);
                Ok(SagaChange::Completed(StoredResult::of_fault(FaultCode::StepTimedOut, &message)))
            }
        };
        self.repair("skip", &change).await
    }

    /// Accepts a new release's changed input, name or command as a match for the recorded step.
    ///
    /// # Errors
    /// `wrong-state` if the saga is not paused for that reason.
    pub async fn accept(&self) -> Result<(), Fault> {
        let change = |block: &Blocker, _| block.acceptance().ok_or("no changed input blocks it");
        self.repair("accept", &change).await
    }

    /// Runs `command` in place of the compensation at which the saga is stuck.
    ///
    /// # Errors
    /// `wrong-state` if it is not stuck, and `invalid-message` if this node cannot run the command.
    pub async fn replace<C: Command>(&self, command: C) -> Result<(), Fault> {
        self.replace_by(EncodedCommand::of(&command)).await
    }

    /// As [`replace`](Self::replace), with the name of the command and its JSON.
    ///
    /// # Errors
    /// The same as for `replace`.
    pub async fn replace_json(&self, command: &str, json: &str) -> Result<(), Fault> {
        let entry = self.sagas.scheduler.catalog.get(command).map_err(Fault::invalid)?;
        self.replace_by((entry.from_json)(json)).await
    }

    async fn replace_by(&self, command: Result<EncodedCommand, Fault>) -> Result<(), Fault> {
        let command = command.map_err(|fault| Fault::invalid(fault.message()))?;
        let scheduler = &*self.sagas.scheduler;
        let command = to_stored(&scheduler.commands, &command).map_err(Fault::invalid)?;
        scheduler.catalog.check_compensation(&command).map_err(Fault::invalid)?;
        let change = |_: &Blocker, is_stuck: bool| {
            let change = SagaChange::CompensationReplaced(command.clone());
            is_stuck.then_some(change).ok_or("it is not stuck")
        };
        self.repair("replace", &change).await
    }

    /// Records a `change`, which gets the blocker and whether the saga is stuck.
    async fn repair(
        &self,
        request: &str,
        change: &(dyn Fn(&Blocker, bool) -> Result<SagaChange, &'static str> + Sync),
    ) -> Result<(), Fault> {
        let commands = &self.sagas.scheduler.commands;
        let mut meant = None;
        let mut decide = |saga: &mut Instance| {
            let version = saga.record.version_for_repairs();
            if *meant.get_or_insert(version) != version {
                return Err(self.just_changed(request));
            }
            let block = saga.record.block.take();
            let block =
                block.ok_or_else(|| self.wrong_state(request, "it is neither paused nor stuck"))?;
            let change = change(&block, saga.record.is_compensating)
                .map_err(|why| self.wrong_state(request, why))?;
            let now = Now::of(commands);
            let step = block.step.unwrap_or_default();
            if let (SagaChange::InputAccepted(_), Some(asked)) = (&change, &block.asked) {
                let Plan { kind, operation, .. } = (**asked).clone();
                let plan = Plan {
                    kind,
                    operation,
                    name: block.name.clone(),
                    ..saga.history.step(step).plan.clone()
                };
                saga.push(now.wall, step, SagaChange::Planned(Box::new(plan)));
            }
            saga.push_noted(now.wall, step, change, Some(self.note(saga, block.step, now)));
            saga.unblock(now);
            // The operator accepts that the function asks for other steps than it has recorded.
            saga.record.build.take_if(|_| block.is_by_code);
            Ok(saga.take_writes())
        };
        self.change(request, &mut decide).await?;
        tracing::info!(target: LOG_TARGET, saga = %self.id, request, "an operator has unblocked a saga");
        Ok(())
    }
}

/// Unblocks the sagas that the code of a former leader could not run.
pub(crate) async fn retry_blocked_by_code(scheduler: &Scheduler) -> Result<(), Fault> {
    let commands = &scheduler.commands;
    let mut scan = RecordScan::new(&*commands.node.journal, PREFIX, "");
    let mut commits = Tasks::new();
    while let Some(ScannedRecord { name, offset, record }) = scan.next::<SagaRecord>().await? {
        if record.block.as_ref().is_some_and(|block| block.is_by_code) {
            let id = SagaId::of_job(&name);
            let mut saga = Instance::of_record(id, Some((offset, record)));
            // So that the effect removes them.
            saga.failures =
                StepFailures::load(&*commands.node.journal, &saga.id, &saga.record).await?;
            saga.record.retried_block_ms = saga.record.blocked_ms();
            saga.unblock(Now::of(commands));
            let commit = scheduler.commit(saga.take_writes());
            commits.push(Box::pin(async { commit.await.map(drop) }));
        }
        if commits.len() == BATCH {
            while commits.next().await.transpose()?.is_some() {}
        }
    }
    while commits.next().await.transpose()?.is_some() {}
    Ok(())
}
