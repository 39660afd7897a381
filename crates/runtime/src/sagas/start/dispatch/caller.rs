//! Runs one call of a saga, from its admission to its answer.
//!
//! | phase | what happens | the call ends here if |
//! |---|---|---|
//! | admit | the key and the node's load are checked | the key is too long, or the node is overloaded or stopping |
//! | begin | the first effect is committed, unless the saga exists | the key was used with another payload |
//! | wait | the call waits for the recorded answer | the deadline passes or the node drains: `saga-running` |
//! | show | the call waits briefly until the views have the saga's effects | always, with the answer |
//!
//! Once the saga has begun, it runs to its end whatever happens to the call.

use std::sync::Arc;
use std::time::Duration;

use catga_engine::IdempotencyKey;
use catga_host::BoxFuture;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{
    CallSite, Context, EncodedCommand, Fault, FaultCode, MessageId, Outcome, Report, Request,
};

use super::progress::{Input, Progress};
use super::{KEY_BYTES_MAX, called_by_work};
use crate::base::context::{check_incarnation, last_event};
use crate::base::race::unless;
use crate::base::reads::Reads;
use crate::command::admission::call_context::idempotency_key;
use crate::command::admission::work_keys::{WorkMark, is_remote_work};
use crate::command::admission::{AdmittedCommand, PayloadHashes, saga_keys};
use crate::command::commit::Writes;
use crate::command::jobs::{Cause, CurrentWork};
use crate::command::read_models::Views;
use crate::command::schemas::CommandSchemas;
use crate::command::stored::{StoredContext, read};
use crate::sagas::machine::Machine;
use crate::sagas::records::event::{RunStart, StoredResult};
use crate::sagas::records::instance::Instance;
use crate::sagas::start::local_start::{AnswerWithOffset, Offer};
use crate::sagas::{SagaId, SagaRecord, SagaRuntime, step_slots};
use crate::scheduler::time::Now;

/// One call of a saga, without the type of its command.
pub(super) struct Caller<'a> {
    pub(super) sagas: &'a Arc<SagaRuntime>,
    /// The views that should show the saga's effects when the call returns.
    views: &'a Views,
    pub(super) context: &'a Context,
    /// An output: the call stores its id here and, once it has the answer, that answer's position.
    report: &'a mut Option<Report>,
    /// The schemas of the caller's command. They are passed in because this node's catalog may not know the command.
    pub(super) schemas: CommandSchemas,
}

impl<'a> Caller<'a> {
    pub(super) fn new<M: Request>(
        sagas: &'a Arc<SagaRuntime>,
        views: &'a Views,
        context: &'a Context,
        report: &'a mut Option<Report>,
    ) -> Self {
        Self { sagas, views, context, report, schemas: CommandSchemas::of::<M>() }
    }

    /// Begins or joins the saga of `command`, and waits for its answer. `order` is a hash of the order within the
    /// command's tuples and lists.
    ///
    /// The future is boxed, so that it is compiled once in this crate and not in each program.
    pub(super) fn call(
        self,
        command: EncodedCommand,
        order: u64,
    ) -> BoxFuture<'a, Result<StoredResult, Fault>> {
        Box::pin(async move {
            let commands = &self.sagas.scheduler.commands;
            let context = self.context;
            let digest = (self.schemas.digest)(&command.payload);
            let input = Input { payload: &command.payload, digest, order };
            self.check_context()?;
            // If a delivery, a job or a step makes this call, the guard keeps sagas running while the node drains.
            let _awaited = self.sagas.scheduler.admit_caller()?;

            // The effect needs no hash of the payload, since the saga's own stream reveals a repeated call.
            let hashes = PayloadHashes::default();
            // Under overload, reject only a call that would begin a saga. If the call joins a saga, that saga may have
            // run already.
            let key = idempotency_key(&command.name, context);
            if let Some(overload) =
                commands.admission.reason_to_shed_call(key.as_ref(), hashes, context)
                && self.would_begin_saga(&command.name, input).await?
            {
                return Err(commands.admission.reject(&command.name, overload));
            }
            let mut call =
                commands.admission.admit(&command.name, &command.payload, hashes, context).await?;
            let key = call.key.take();
            self.claim_key(key.as_ref(), &mut call);
            let mut report = Report::new(call.id);
            let until = call.until;
            *self.report = Some(report);

            let id = self.saga_id(&command.name, call.id).await?;
            let journal = &*commands.node.journal;
            let work = CurrentWork::of_call(journal, context);
            let mut offer = None;
            let cause =
                called_by_work::cause(work.as_ref(), journal, &command.name, call.id).await?;
            // A call with neither a key nor a caller-supplied id cannot be a retry, so skip the read of the saga.
            let is_first_call = context.key.is_none() && context.message_id.is_none();
            if is_first_call || matches!(self.progress(&id, input).await?, Progress::Absent) {
                offer = self.begin(&id, key.as_ref(), &command, input, cause, &mut call).await?;
            }
            // Count a side effect for the calling handler, if any: from here on, the steps run even if this call fails.
            catga_vocabulary::count_side_effects(1);

            // Free the admission slot before waiting. The saga's steps need those slots of `limits.in_flight`
            // themselves.
            drop(call);
            step_slots::give_up();
            let AnswerWithOffset { answer, offset } =
                self.wait_for_answer(&id, input, until, offer).await?;
            if let Some(work) = &work {
                Box::pin(called_by_work::note_answer(work, journal, &id)).await?;
            }

            // These waits let the caller's next command or query see the effects of the saga.
            commands.balancer.wait_for_leader(offset).await;
            let until = commands.node.host.now().saturating_add(commands.node.limits.visible_wait);
            report.position = Some(commands.node.position(offset));
            report.visible =
                commands.node.deadlines.by(until, self.views.reach(offset)).await.is_ok();
            *self.report = Some(report);
            Ok(answer)
        })
    }

    /// Gives the first effect of the saga the idempotency `key` if another effect may compete for it. The engine then
    /// commits only one of the two.
    fn claim_key(&self, key: Option<&IdempotencyKey>, call: &mut AdmittedCommand<'_>) {
        let has_peers = self.sagas.scheduler.node.peers.is_some();
        if is_remote_work(self.context) {
            // The other application may withdraw its work item (a job or a step) under the same key.
            if !Failpoint::SagaWithoutJobKey.is_active() {
                call.key = key.cloned();
                call.hashes = WorkMark::SagaBegun.hashes();
            }
        } else if key.is_some() && (has_peers || self.context.request.key_scope.is_some()) {
            // Another release may run the call with a `Tx`, or as another command of its route.
            call.key = key.cloned();
            call.hashes = PayloadHashes::of_saga(call.id);
        }
    }

    /// Rejects a key that is too long, and a session token of another incarnation of the journal.
    fn check_context(&self) -> Result<(), Fault> {
        let Context { key, after, .. } = self.context;
        let owner = self.context.owner_of_key();
        let bytes = key.as_deref().map_or(0, str::len) + owner.map_or(0, |owner| owner.len());
        if bytes > KEY_BYTES_MAX {
            return Err(Fault::invalid(format!(
                "the key and the principal of a saga have {bytes} bytes, and the limit is {KEY_BYTES_MAX}"
            )));
        }
        after.map_or(Ok(()), |seen| check_incarnation(self.sagas.scheduler.journal(), seen))
    }

    /// True if this call would begin a new saga, false if it repeats a call whose saga is running or has ended.
    async fn would_begin_saga(&self, command: &str, input: Input<'_>) -> Result<bool, Fault> {
        let Context { key, message_id, .. } = self.context;
        if key.is_none() && message_id.is_none() {
            return Ok(true);
        }
        let id = self.saga_id(command, message_id.unwrap_or_default()).await?;
        Ok(matches!(self.progress(&id, input).await?, Progress::Absent))
    }

    /// The id of the saga that this call begins or joins. If the call has no key, the key is derived from `call_id`.
    async fn saga_id(&self, command: &str, call_id: MessageId) -> Result<SagaId, Fault> {
        let journal = self.sagas.scheduler.journal();
        let context = self.context;
        let key = if let Some(key) = &context.key {
            key.clone()
        } else {
            let origin = self.sagas.scheduler.node.origin_of(call_id).await?;
            SagaId::key_of_call(origin, call_id).into()
        };
        SagaId::of_key(journal, command, &key, context).await
    }

    /// Commits the effect that begins the saga `id`. It is no error if another call has begun the saga first.
    ///
    /// Returns an `Offer` if this call began the saga and left its state in memory for a worker on this node to take.
    async fn begin<'i>(
        &'i self,
        id: &'i SagaId,
        key: Option<&IdempotencyKey>,
        command: &EncodedCommand,
        input: Input<'_>,
        cause: Option<Cause>,
        call: &mut AdmittedCommand<'_>,
    ) -> Result<Option<Offer<'i>>, Fault> {
        let commands = &self.sagas.scheduler.commands;
        commands.node.check_jobs()?;
        // Check that the key was not already used under a release in which this command's handler took a `Tx`.
        let writes_for_key = match key {
            Some(key) => {
                Some(saga_keys::admit_saga(&*commands.node.journal, &command.name, key).await?)
            }
            None => None,
        };

        let began = RunStart {
            id_key: commands.secrets.for_saga(id.stream()).await?,
            id_salt: commands.node.saga_id_salt.unwrap_or(0),
            id_shard: commands.node.shard_of_saga_ids().await?,
            input: command.into(),
            context: StoredContext::new(self.context, call.id),
            digest: input.digest,
            tuple_order: input.order,
            request: self.context.request.digest,
            cause: Some(cause.unwrap_or_default()),
            ..RunStart::default()
        };
        let (mut writes, offer) = self.first_effect(id, began, call.id);
        if let Some(writes_for_key) = writes_for_key {
            writes.append(writes_for_key);
        }

        match commands.committer.append_writes(call, writes, self.context).await {
            // Another call with the same key has begun the saga.
            Err(fault) if fault.code() == FaultCode::Contention => Ok(None),
            Err(fault)
                if fault.code() == FaultCode::PayloadMismatch
                    && !is_remote_work(self.context)
                    && let Some(key) = key =>
            {
                Box::pin(self.check_begun(id, key)).await.map(|()| None)
            }
            appended => appended.map(|_| offer),
        }
    }

    /// Fails unless the effect that has taken `key` first has begun the saga `id`.
    async fn check_begun(&self, id: &SagaId, key: &IdempotencyKey) -> Result<(), Fault> {
        let node = &*self.sagas.scheduler.node;
        let unknown = |fault: Fault| fault.with_outcome(Outcome::Unknown);
        // The leader has decided, and this node may not have applied that effect yet.
        node.confirmed_head(node.limits.deadline).await.map_err(unknown)?;
        match last_event(&*node.journal, id.stream()).await.map_err(unknown)? {
            Some(_) => Ok(()),
            None => Err(saga_keys::used_before(key, "Tx")),
        }
    }

    /// Returns the writes that begin the saga, which the effect `call_id` will commit. If possible, also offers the
    /// saga to a worker on this node.
    fn first_effect<'i>(
        &'i self,
        id: &'i SagaId,
        began: RunStart,
        call_id: MessageId,
    ) -> (Writes, Option<Offer<'i>>) {
        let scheduler = &*self.sagas.scheduler;
        let commands = &scheduler.commands;
        let has_function = scheduler.catalog.get(&began.input.name).is_ok();
        let mut saga = Instance::begin(commands, id.clone(), began);

        // Planning the first steps in the same effect saves an effect. A follower leaves that to the worker, since
        // only the leader has the exact journal time for the timers of those steps.
        let can_plan_steps = commands.node.runs_here() && has_function;
        if !can_plan_steps {
            return (saga.take_writes(), None);
        }
        let mut machine = Machine::new(self.sagas, saga);
        // The caller may have a `Tx`, but the saga begins only once. So the handles that it takes may send anything.
        Reads::unwatched().enter(|| CallSite::outside_tx(|| machine.advance()));
        if machine.run.saga.record.block.is_some() {
            // Record the saga as running even though it is blocked. Its worker then hits the same problem, and reports
            // it.
            machine.run.saga.unblock(Now::of(commands));
        }
        let writes = machine.run.saga.take_writes();

        // Make no offer if the caller supplied the call's id. Such a call may be a retry, and the first call may
        // already have committed an effect with that id and started a worker.
        let can_offer = self.context.message_id.is_none()
            && machine.function.is_some()
            && machine.run.saga.record.is_running();
        if !can_offer {
            return (writes, None);
        }
        (writes, self.sagas.local_starts.offer(id, call_id, machine))
    }

    /// Waits for the answer of the saga `id`. Fails with `saga-running` at `until`, or earlier if the node drains and
    /// tells its callers to stop waiting.
    async fn wait_for_answer(
        &self,
        id: &SagaId,
        input: Input<'_>,
        until: Duration,
        offer: Option<Offer<'_>>,
    ) -> Result<AnswerWithOffset, Fault> {
        let node = &self.sagas.scheduler.node;
        let answered = async {
            // A worker that took the offer passes the answer back in memory. If that worker stops first, fall back on
            // watching the journal.
            if let Some(mut offer) = offer
                && let Some(Some(answer)) =
                    unless(self.sagas.scheduler.callers_released(), offer.answer()).await
            {
                return Ok(Some(answer));
            }

            // The watch begins before the first read, so that no change between the two is missed.
            let watch = node.journal.watch_records(id.stream().as_str());
            loop {
                match self.progress(id, input).await? {
                    Progress::Answered(answer) => return Ok(Some(answer)),
                    // The saga is absent while this node has not applied its first effect.
                    Progress::Absent | Progress::Open => {}
                }
                let changed =
                    unless(self.sagas.scheduler.callers_released(), watch.changed()).await;
                if changed.is_none() {
                    // The node drains, and has released its callers.
                    return Ok(None);
                }
            }
        };
        if let Ok(Some(answer_or_fault)) =
            node.deadlines.by(until, answered).await.map(Result::transpose)
        {
            return answer_or_fault;
        }

        // The state is needed only for the error message, so ignore a failed read.
        let record = read::<SagaRecord>(&*node.journal, id.stream()).await.ok().flatten();
        let state = record.map_or("running", |(_, record)| record.state().as_str());
        let message =
            format!("saga {id} is {state} and has not answered yet; a call with its key joins it");
        Err(Fault::new(FaultCode::SagaRunning, message))
    }
}
