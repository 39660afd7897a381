//! Unblocks paused and stuck sagas.
//!
//! A saga is **paused** if its function cannot go on, and **stuck** if a compensation cannot. In both cases its record
//! has a [`Blocker`]. A repair records the operator's decision as an event, removes the blocker and makes the saga due.
//! Workers do not change a blocked saga, so any node may write the repair.
//!
//! | repair | applies if | the saga then |
//! |---|---|---|
//! | `retry` | the saga is paused or stuck | tries again |
//! | `skip` | a step or a compensation blocks it | goes on without that step or compensation |
//! | `accept` | a release has changed a recorded step | uses the recorded step for the changed one |
//! | `skip`, `accept` | the saga may miss an event | goes on without the event, or gets it |
//! | `replace` | the saga is stuck | runs another command as the compensation |
//!
//! [`retry_blocked_by_code`] needs no operator. It retries the sagas that a new release may be able to run.
//!
//! # Settling a step
//!
//! An operator may answer a step or a compensation in place of the other application that runs it.
//!
//! Such a step ends only when the other application says whether the step has run. Suppose a saga has called a
//! warehouse, which is then shut down for good. An operator finds out whether the goods were reserved, and **settles**
//! the step with that fact.

use catga_vocabulary::saga::StepResult;
use catga_vocabulary::{Command, EncodedCommand, Fault, FaultCode};
use futures_util::StreamExt;

use crate::command::commit::Writes;
use crate::sagas::records::event::{Plan, SagaChange, StoredResult};
use crate::sagas::records::failure_records::StepFailures;
use crate::sagas::records::instance::Instance;
use crate::sagas::records::record::Blocker;
use crate::sagas::records::remote_step::Settlement;
use crate::sagas::records::upcast::stored_result;
use crate::sagas::{PREFIX, SagaHandle, SagaId, SagaRecord};
use crate::scheduler::listing::{RecordScan, ScannedRecord};
use crate::scheduler::stored_command::to_stored;
use crate::scheduler::time::Now;
use crate::scheduler::{Scheduler, Tasks};

/// `retry_blocked_by_code` unblocks at most this many sagas concurrently.
const BATCH: usize = 256;

impl SagaHandle<'_> {
    /// Lets a paused or stuck saga try again.
    ///
    /// # Errors
    /// `wrong-state` if the saga is neither paused nor stuck.
    pub async fn retry(&self) -> Result<(), Fault> {
        self.repair("retry", &|_, _| Ok(SagaChange::Retried(()))).await
    }

    /// Skips the step or the compensation that blocks the saga.
    ///
    /// - A skipped compensation never runs.
    /// - A failing step ends with the fault `step-timed-out`.
    /// - If a release has changed the input or the name of a recorded step, the recorded step stays as it is. What the
    ///   function asks for instead runs as a new step.
    /// - If the saga may miss an event, it goes on without that event.
    ///
    /// # Errors
    /// `wrong-state` if no step blocks the saga.
    pub async fn skip(&self) -> Result<(), Fault> {
        let change = |block: &Blocker, is_stuck| {
            if block.step.is_none() {
                return Err("no step blocks it");
            }
            if is_stuck {
                return Ok(SagaChange::CompensationSkipped(()));
            }
            if let Some(change) = block.skipping() {
                return Ok(change);
            }
            let message = format!("an operator has skipped the step: {}", block.reason);
            Ok(SagaChange::Completed(StoredResult::of_fault(FaultCode::StepTimedOut, &message)))
        };
        self.repair("skip", &change).await
    }

    /// Declares that a step is still the same as the recorded one, although a release has changed its input, name or
    /// command. If the saga may miss an event, gives it that event.
    ///
    /// # Errors
    /// `wrong-state` if the saga is not paused by such a change or event.
    pub async fn accept(&self) -> Result<(), Fault> {
        let change = |block: &Blocker, _| block.acceptance().ok_or("no changed input blocks it");
        self.repair("accept", &change).await
    }

    /// Runs `command` in place of the compensation at which the saga is stuck.
    ///
    /// # Errors
    /// `wrong-state` if the saga is not stuck, and `invalid-message` if this node cannot run the command.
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

    /// Replaces the stuck compensation. `command` is the result of encoding the operator's command.
    async fn replace_by(&self, command: Result<EncodedCommand, Fault>) -> Result<(), Fault> {
        let command = command.map_err(|fault| Fault::invalid(fault.message()))?;
        let scheduler = &*self.sagas.scheduler;
        let command = to_stored(&scheduler.commands, &command).map_err(Fault::invalid)?;
        scheduler.catalog.check_compensation(&command).map_err(Fault::invalid)?;

        let change = |_: &Blocker, is_stuck: bool| {
            if !is_stuck {
                return Err("it is not stuck");
            }
            Ok(SagaChange::CompensationReplaced(command.clone()))
        };
        self.repair("replace", &change).await
    }

    /// Unblocks the saga, and records the event that `change` returns.
    ///
    /// `change` gets the blocker, and whether the saga is stuck. Its error says why the `request` does not apply.
    async fn repair(
        &self,
        request: &str,
        change: &(dyn Fn(&Blocker, bool) -> Result<SagaChange, &'static str> + Sync),
    ) -> Result<(), Fault> {
        let commands = &self.sagas.scheduler.commands;
        let mut first_version = None;
        let mut decide = |saga: &mut Instance| {
            // This closure runs again after a conflict. Give up if the saga has changed by then: it may now be blocked
            // at another step, which the operator has not seen.
            let version = saga.record.version_for_repairs();
            if *first_version.get_or_insert(version) != version {
                return Err(self.just_changed(request));
            }

            let Some(block) = saga.record.block.take() else {
                return Err(self.wrong_state(request, "it is neither paused nor stuck"));
            };
            let is_stuck = saga.record.is_compensating;
            let change = change(&block, is_stuck).map_err(|why| self.wrong_state(request, why))?;

            let now = Now::of(commands);
            let step = block.step.unwrap_or_default();
            // `InputAccepted` changes only the step's digest (the hash of its input). If the function now asks for a
            // different command too, first record a new plan for the step with that command.
            if let SagaChange::InputAccepted(_) = &change
                && let Some(asked) = &block.asked
            {
                let Plan { kind, operation, .. } = (**asked).clone();
                let recorded = saga.history.step(step).plan.clone();
                let plan = Plan { kind, operation, name: block.name.clone(), ..recorded };
                saga.push(now.wall, step, SagaChange::Planned(Box::new(plan)));
            }
            let note = self.note(saga, block.step, now);
            saga.push_noted(now.wall, step, change, Some(note));
            saga.unblock(now);

            // Forget which build planned the steps. Otherwise the saga would pause as not deterministic when that build
            // asks for other steps in a replay, although the operator has just accepted such a difference.
            if block.is_by_code {
                saga.record.build = None;
            }
            Ok(saga.take_writes())
        };
        self.change(request, &mut decide).await?;
        tracing::info!(saga = %self.id, request, "an operator has unblocked a saga");
        Ok(())
    }

    /// Records whether a step, or its compensation, has run in another application.
    ///
    /// Use this if that application cannot answer any more, because it is gone for good or the call is too old for it
    /// to remember. `step` is an index into [`SagaStatus::steps`](crate::sagas::SagaStatus::steps).
    ///
    /// - If the command has run, `reply` is the JSON of its reply. The JSON is read only if the function still waits
    ///   for the step.
    /// - If the command has not run, `reply` is `None`. A step then times out, and a compensation is sent again.
    ///
    /// # Errors
    /// `wrong-state` if the step waits for no other application, and `invalid-message` if the reply does not fit.
    pub async fn settle(&self, step: usize, reply: Option<&str>) -> Result<(), Fault> {
        let mut first_call = None;
        let mut decide = |saga: &mut Instance| {
            // This closure runs again after a conflict. Give up if `step` refers to a different call by then.
            let call = RemoteCallId::of(saga, step);
            if *first_call.get_or_insert(call) != call {
                return Err(self.just_changed("settle"));
            }
            self.settlement(saga, step, reply)
        };
        self.change("settle", &mut decide).await?;
        tracing::info!(saga = %self.id, step, has_run = reply.is_some(), "an operator has settled a step");
        Ok(())
    }

    /// Returns the effect that settles `step` and lets the saga go on.
    fn settlement(
        &self,
        saga: &mut Instance,
        step: usize,
        reply: Option<&str>,
    ) -> Result<Writes, Fault> {
        let scheduler = &*self.sagas.scheduler;
        let now = scheduler.now();
        let history = &saga.history;
        let recorded = match history.steps.get(step) {
            Some(recorded) if !saga.has_ended() && recorded.awaits_callee() => recorded,
            _ => {
                let why = format!("step {step} waits for no other application");
                return Err(self.wrong_state("settle", &why));
            }
        };
        let number = step as u32;

        // If the step itself is already settled, the unanswered call must be its compensation.
        let is_compensation = !history.unsettled.contains(&number);
        let result = match reply {
            Some(_) if is_compensation => Some(SagaChange::Compensated(())),
            // The function does not wait for the step any more, so the step gets no result.
            _ if history.outcome.is_some() || !recorded.is_open() => None,
            Some(json) => {
                let name = &recorded.plan.operation;
                let Some(from_json) = scheduler.catalog.reply_from_json(name) else {
                    return Err(Fault::invalid(format!(
                        "this node does not import `{name}`, so it cannot read its reply"
                    )));
                };
                let reply = StepResult::Reply(from_json(json)?);
                Some(SagaChange::Completed(stored_result(&scheduler.catalog, Some(name), reply)))
            }
            None => {
                let why = "an operator has said that the step has not run";
                Some(SagaChange::Completed(StoredResult::of_fault(FaultCode::StepTimedOut, why)))
            }
        };

        let has_run = reply.is_some();
        let settled = SagaChange::Settled(Settlement::new(has_run, is_compensation));
        let note = self.note(saga, Some(number), now);
        saga.push_noted(now.wall, number, settled, Some(note));
        if let Some(result) = result {
            saga.push(now.wall, number, result);
        }
        saga.unblock(now);
        // Wake the saga's worker so that it notices the change. If the saga was not blocked, that worker may still be
        // calling the other application.
        saga.id.wake(&scheduler.commands, &mut saga.pending);
        Ok(saga.take_writes())
    }
}

/// Unblocks the sagas that were blocked because the program's code could not continue them.
///
/// A node calls this whenever it takes over the sagas, since its release may have fixed the code. If not, those sagas
/// block again.
pub(crate) async fn retry_blocked_by_code(scheduler: &Scheduler) -> Result<(), Fault> {
    let commands = &scheduler.commands;
    let journal = &*commands.node.journal;
    let mut scan = RecordScan::new(journal, PREFIX, "");
    let mut commits = Tasks::new();
    while let Some(ScannedRecord { name, offset, record }) = scan.next::<SagaRecord>().await? {
        if record.block.as_ref().is_some_and(|block| block.is_by_code) {
            let id = SagaId::named(&name);
            let mut saga = Instance::of_record(id, Some((offset, record)));
            // Failed attempts may be stored in separate records. Load them, or the effect could not remove them.
            saga.failures = StepFailures::load(journal, &saga.id, &saga.record).await?;
            // Remember when the saga was blocked, so that it keeps that time if it blocks again at once.
            saga.record.retried_block_ms = saga.record.blocked_ms();
            saga.unblock(Now::of(commands));

            let commit = scheduler.commit(saga.take_writes());
            commits.push(Box::pin(async { commit.await.map(drop) }));
        }

        // A full batch is finished before the scan goes on.
        if commits.len() == BATCH {
            while commits.next().await.transpose()?.is_some() {}
        }
    }
    while commits.next().await.transpose()?.is_some() {}
    Ok(())
}

/// Identifies which call to another application is meant by a step index at a given moment.
///
/// The index alone is not enough: it may later refer to the step's compensation, to a repeated call of that
/// compensation, or to a step of the next run.
#[derive(Clone, Copy, PartialEq)]
struct RemoteCallId {
    /// The version of the saga's stream just before the current run began, which identifies the run.
    run_start: u64,
    /// True while the call is the step itself, rather than its compensation.
    is_step_unsettled: bool,
    /// How many calls of the compensation are already settled.
    settled_compensations: u32,
    is_compensation_replaced: bool,
}

impl RemoteCallId {
    /// `None` if there is no such `step`, or if no other application runs the step or its compensation.
    fn of(saga: &Instance, step: usize) -> Option<Self> {
        let remote = saga.history.steps.get(step)?.remote.as_ref()?;
        Some(Self {
            run_start: saga.record.run_start,
            is_step_unsettled: remote.is_unsettled,
            settled_compensations: remote.compensation_rounds,
            is_compensation_replaced: remote.is_compensation_replaced,
        })
    }
}
