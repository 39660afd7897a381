//! Begins a saga for a caller, or joins the saga with the same key, and waits for the answer on the called node.

mod called_by_job;

use std::pin::Pin;
use std::sync::Arc;
use std::task;
use std::task::Poll;
use std::time::Duration;

use catga_core::{
    Answer, Call, CatchPanic, Context, Dispatch, EncodedCommand, Envelope, Fault, FaultCode, Layer,
    MessageId, NO_CONTEXT, Outcome, Report, Request, Slot, check, within_layers,
};
use catga_engine::IdempotencyKey;
use catga_host::BoxFuture;
use catga_journal::failpoints::Failpoint;

use super::local_start::{AnswerWithOffset, Offer};
use crate::base::context::{Feature, check_incarnation};
use crate::base::metrics::HandlerMetrics;
use crate::base::race::unless;
use crate::command::admission::call_context::{check_tenant, tenant_beside_key};
use crate::command::admission::job_keys::{JobMark, is_job};
use crate::command::admission::{AdmittedCommand, PayloadHashes, saga_keys};
use crate::command::commit::Writes;
use crate::command::durable::command_log::{ObservedCall, layer_panicked};
use crate::command::payload_order::{list_order, tuples_differ};
use crate::command::schemas::CommandSchemas;
use crate::command::sends::{Cause, CurrentJob};
use crate::command::stored::{StoredContext, read};
use crate::command::views::Views;
use crate::sagas::machine::Machine;
use crate::sagas::records::event::{RunStart, StoredResult};
use crate::sagas::records::instance::Instance;
use crate::sagas::records::upcast::decode_answer;
use crate::sagas::{SagaId, SagaRecord, SagaRuntime};
use crate::scheduler::time::Now;

/// The maximum combined size of a saga's key and principal. Each of its events contains both.
pub(crate) const KEY_BYTES_MAX: usize = 512;

pub(crate) struct SagaDispatch<L> {
    pub(crate) sagas: Arc<SagaRuntime>,
    /// The edge layers and the handler layers. Both wrap the call, since the function itself is replayed.
    pub(crate) layers: Arc<L>,
    pub(crate) views: Views,
    pub(crate) metrics: HandlerMetrics,
}

impl<M: Request, L: Layer> Dispatch<M> for SagaDispatch<L> {
    fn start<'a>(
        &'a self,
        message: M,
        mut envelope: Option<Box<Envelope>>,
        slot: Pin<&mut Slot<'a, Answer<M::Reply, M::Error>>>,
        cx: &mut task::Context<'_>,
    ) -> Poll<Answer<M::Reply, M::Error>> {
        slot.start(cx, || async move {
            let node = &*self.sagas.scheduler.node;
            let observed = ObservedCall::begin(&self.metrics, node, &mut envelope);
            observed.stopwatch.iter().for_each(|stopwatch| stopwatch.set_saga());
            let context = envelope.as_ref().map_or(&NO_CONTEXT, |envelope| &envelope.context);
            let mut report = None;
            let caller = Caller::new::<M>(&self.sagas, &self.views, context, &mut report);
            let call = SagaCall { caller, message };
            let answer = CatchPanic::new(within_layers(&*self.layers, call)).await;
            let answer =
                answer.unwrap_or_else(|panic| layer_panicked::<M>(&panic, report.is_some()));
            observed.finish::<M>((&self.metrics, node), &answer, report, envelope.as_deref());
            answer
        })
    }
}

/// The call inside the layers.
struct SagaCall<'a, M> {
    caller: Caller<'a>,
    message: M,
}

impl<M: Request> Call for SagaCall<'_, M> {
    type Message = M;
    type Outcome = Answer<M::Reply, M::Error>;

    fn message(&self) -> &M {
        &self.message
    }

    fn context(&self) -> &Context {
        self.caller.context
    }

    async fn proceed(self) -> Self::Outcome {
        check(&self.message)?;
        let input = EncodedCommand::of(&self.message)?;
        let order = list_order(&self.message);
        decode_answer::<M>(&self.caller.call(input, order).await?)
    }
}

/// Begins or joins a saga whose function is on other nodes.
pub(crate) async fn call_saga<M: Request>(
    sagas: &Arc<SagaRuntime>,
    views: &Views,
    message: M,
    context: &Context,
    report: &mut Option<Report>,
) -> Answer<M::Reply, M::Error> {
    SagaCall { caller: Caller::new::<M>(sagas, views, context, report), message }.proceed().await
}

struct Caller<'a> {
    sagas: &'a Arc<SagaRuntime>,
    views: &'a Views,
    context: &'a Context,
    report: &'a mut Option<Report>,
    /// The schemas of the caller's command. The catalog of this node may lack them.
    schemas: CommandSchemas,
}

/// The input of a call, to compare it with that of a saga under the same key.
#[derive(Clone, Copy)]
struct Input<'a> {
    payload: &'a [u8],
    digest: u64,
    order: u64,
}

/// A saga as its caller sees it.
enum Progress {
    Absent,
    Open,
    Answered(AnswerWithOffset),
}

impl<'a> Caller<'a> {
    fn new<M: Request>(
        sagas: &'a Arc<SagaRuntime>,
        views: &'a Views,
        context: &'a Context,
        report: &'a mut Option<Report>,
    ) -> Self {
        Self { sagas, views, context, report, schemas: CommandSchemas::of::<M>() }
    }

    /// Boxed, so that it is compiled once in this crate and not in each program.
    fn call(self, input: EncodedCommand, order: u64) -> BoxFuture<'a, Result<StoredResult, Fault>> {
        Box::pin(async move {
            let commands = &self.sagas.scheduler.commands;
            let context = self.context;
            let digest = (self.schemas.digest)(&input.payload);
            let asked = Input { payload: &input.payload, digest, order };
            self.check_context()?;
            let _awaited = self.sagas.scheduler.admit_caller()?;
            // The saga's stream deduplicates by key and digest, so the engine does not.
            let hashes = PayloadHashes::default();
            if let Some(overload) =
                commands.admission.overload_of_call(&input.name, hashes, context)
                && self.is_new(&input.name, asked).await?
            {
                return Err(commands.admission.reject(&input.name, overload));
            }
            let mut call =
                commands.admission.admit(&input.name, &input.payload, hashes, context).await?;
            let key = call.key.take();
            if is_job(context) && !Failpoint::SagaWithoutJobKey.is_active() {
                // The engine decides between this effect and a withdrawal.
                (call.key, call.hashes) = (key.clone(), JobMark::SagaBegun.hashes());
            }
            let mut report = Report::new(call.id);
            let until = call.until;
            *self.report = Some(report);
            let id = self.saga_id(&input.name, call.id).await?;
            let journal = &*commands.node.journal;
            let job = CurrentJob::of_call(journal, context);
            let mut offer = None;
            let cause = called_by_job::cause(job.as_ref(), journal, (&input.name, call.id)).await?;
            let is_new = context.key.is_none() && context.message_id.is_none();
            if is_new || matches!(self.progress(&id, asked).await?, Progress::Absent) {
                offer = self.begin((&id, key.as_ref()), (&input, asked), cause, &mut call).await?;
            }
            // Its steps run, whatever this call ends with.
            catga_core::count_side_effects(1);
            let may_be_foreign = offer.is_none() && tenant_beside_key(context).is_some();
            if may_be_foreign {
                Box::pin(self.check_tenant(&id)).await?;
            }
            // A waiting caller does not count against `limits.in_flight`, which the steps need.
            drop(call);
            let answered = self.answer(&id, asked, until, offer).await;
            if let (Some(key), Some(_), false) = (&key, &commands.node.peers, is_job(context)) {
                saga_keys::report_overlap(&commands.node, key);
            }
            let (answer, offset) = answered?;
            if may_be_foreign {
                // This node may not have applied the saga at the first check.
                Box::pin(self.check_tenant(&id)).await?;
            }
            if let Some(job) = &job {
                Box::pin(called_by_job::note_answer(job, journal, &id)).await?;
            }
            commands.balancer.wait_for_leader(offset).await;
            let until = commands.node.host.now().saturating_add(commands.node.limits.visible_wait);
            report.position = Some(commands.node.position(offset));
            report.visible =
                commands.node.deadlines.by(until, self.views.reach(offset)).await.is_ok();
            *self.report = Some(report);
            Ok(answer)
        })
    }

    async fn saga_id(&self, name: &str, call: MessageId) -> Result<SagaId, Fault> {
        let journal = self.sagas.scheduler.journal();
        let context = self.context;
        let generated = || SagaId::key_of_call(journal.incarnation(), call).into();
        let key = context.key.clone().unwrap_or_else(generated);
        if SagaId::has_empty_principal(context) {
            return Box::pin(SagaId::of_empty_principal(name, &key).stored(journal)).await;
        }
        Ok(SagaId::new(name, &key, context.owner_of_key()))
    }

    async fn check_tenant(&self, id: &SagaId) -> Result<(), Fault> {
        let saga = Instance::load(self.sagas.scheduler.journal(), id).await;
        let saga = saga.map_err(|fault| fault.with_outcome(Outcome::Unknown))?;
        let Some(saga) = saga else { return Ok(()) };
        let tenant = saga.history.began.context.tenant.as_deref();
        check_tenant(&self.sagas.scheduler.node, &id.parts().0, self.context, tenant)
    }

    /// True unless the call repeats a saga that runs or has finished.
    async fn is_new(&self, name: &str, input: Input<'_>) -> Result<bool, Fault> {
        let Context { key, message_id, .. } = self.context;
        if key.is_none() && message_id.is_none() {
            return Ok(true);
        }
        let id = self.saga_id(name, message_id.unwrap_or_default()).await?;
        Ok(matches!(self.progress(&id, input).await?, Progress::Absent))
    }

    fn check_context(&self) -> Result<(), Fault> {
        let Context { key, after, .. } = self.context;
        let owner = self.context.owner_of_key();
        let bytes: usize = key.as_deref().into_iter().chain(owner).map(str::len).sum();
        if bytes > KEY_BYTES_MAX {
            return Err(Fault::invalid(format!(
                "the key and the principal of a saga have {bytes} bytes, and the limit is {KEY_BYTES_MAX}"
            )));
        }
        after.map_or(Ok(()), |seen| check_incarnation(self.sagas.scheduler.journal(), seen))
    }

    async fn begin<'i>(
        &'i self,
        (id, key): (&'i SagaId, Option<&IdempotencyKey>),
        (input, asked): (&EncodedCommand, Input<'_>),
        cause: Option<Cause>,
        call: &mut AdmittedCommand<'_>,
    ) -> Result<Option<Offer<'i>>, Fault> {
        let commands = &self.sagas.scheduler.commands;
        commands.node.wait_for(Feature::Jobs, call.until).await;
        commands.node.check_jobs()?;
        let of_key = match key {
            Some(key) => Some(saga_keys::admit_saga(&*commands.node.journal, key).await?),
            None => None,
        };
        let began = RunStart {
            id_salt: commands.saga_salt.get(&*commands.node.journal).await?,
            input: input.into(),
            context: StoredContext::new(self.context, call.id),
            digest: asked.digest,
            tuple_order: asked.order,
            cause: Some(cause.unwrap_or_default()),
            ..RunStart::default()
        };
        let (mut writes, offer) = self.first_effect(id, began, call.id);
        if let Some(of_key) = of_key {
            writes.append(of_key);
        }
        match commands.committer.append_writes(call, writes, self.context).await {
            // Another call with the same key has begun the saga.
            Err(fault) if fault.code() == FaultCode::Contention => Ok(None),
            appended => appended.map(|_| offer),
        }
    }

    /// The effect `call` that begins the saga, and the offer to a worker on this node.
    fn first_effect<'i>(
        &'i self,
        id: &'i SagaId,
        began: RunStart,
        call: MessageId,
    ) -> (Writes, Option<Offer<'i>>) {
        let scheduler = &*self.sagas.scheduler;
        let commands = &scheduler.commands;
        let has_function = scheduler.catalog.get(&began.input.name).is_ok();
        let mut saga = Instance::begin(commands, id.clone(), began);
        // Planning the first steps here saves an effect. Only the leader has the journal time for their timers.
        if !(commands.node.runs_here() && has_function) {
            return (saga.take_writes(), None);
        }
        let mut machine = Machine::new(self.sagas, saga);
        machine.advance();
        if machine.run.saga.record.block.is_some() {
            // The worker runs into the same blocker and reports it.
            machine.run.saga.unblock(Now::of(commands));
        }
        let writes = machine.run.saga.take_writes();
        // A retry is not offered: the former call may have committed the effect and started a worker.
        let is_offered = self.context.message_id.is_none()
            && machine.function.is_some()
            && machine.run.saga.record.is_running();
        (writes, is_offered.then(|| self.sagas.local_starts.offer(id, call, machine)).flatten())
    }

    async fn answer(
        &self,
        id: &SagaId,
        input: Input<'_>,
        until: Duration,
        offer: Option<Offer<'_>>,
    ) -> Result<AnswerWithOffset, Fault> {
        let commands = &self.sagas.scheduler.commands;
        let answered = async {
            if let Some(mut offer) = offer
                && let Some(Some(answer)) =
                    unless(self.sagas.scheduler.callers_released(), offer.answer()).await
            {
                return Ok(Some(answer));
            }
            let watch = commands.node.journal.watch_records(id.stream().as_str());
            loop {
                match self.progress(id, input).await? {
                    Progress::Answered(answer) => return Ok(Some(answer)),
                    Progress::Absent | Progress::Open => {}
                }
                if unless(self.sagas.scheduler.callers_released(), watch.changed()).await.is_none()
                {
                    return Ok(None);
                }
            }
        };
        if let Ok(Some(answered)) =
            commands.node.deadlines.by(until, answered).await.map(Result::transpose)
        {
            return answered;
        }
        let record = read::<SagaRecord>(&*commands.node.journal, id.stream()).await.ok().flatten();
        let state = record.map_or("running", |(_, record)| record.state().as_str());
        let message =
            format!("saga {id} is {state} and has not answered yet; a call with its key joins it");
        Err(Fault::new(FaultCode::SagaRunning, message))
    }

    async fn progress(&self, id: &SagaId, input: Input<'_>) -> Result<Progress, Fault> {
        let journal = self.sagas.scheduler.journal();
        let unknown = |fault: Fault| fault.with_outcome(Outcome::Unknown);
        let record = read::<SagaRecord>(journal, id.stream()).await.map_err(unknown)?;
        // Earlier builds have recorded the order of tuples alone.
        let has_tuples =
            |order| (self.schemas.order)(input.payload).is_some_and(|it| it.tuples == order);
        let is_input = |digest, order| {
            digest == input.digest && (!tuples_differ(order, input.order) || has_tuples(order))
        };
        if record.is_some_and(|(_, it)| !it.is_compensating && is_input(it.digest, it.tuple_order))
        {
            return Ok(Progress::Open);
        }
        let Some(saga) = Instance::load(journal, id).await.map_err(unknown)? else {
            return Ok(Progress::Absent);
        };
        if !is_input(saga.history.began.digest, saga.history.began.tuple_order) {
            // `payload-mismatch` advises a new key, which would begin the saga twice if this call is a retry.
            if saga.history.is_forgotten {
                let message = format!(
                    "cannot compare this call with saga {id}: it has ended, its input is forgotten, and it had another \
                     payload or another shape of its command; read its answer by its status"
                );
                return Err(unknown(Fault::new(FaultCode::Unreadable, message)));
            }
            let first = saga.first_input(journal).await.map_err(unknown)?;
            let is_same = self.schemas.is_same(&first, input.payload, |order| order.lists);
            let is_same = is_same.map_err(|why| {
                let message = format!("cannot compare this call with saga {id}: {why}");
                unknown(Fault::new(FaultCode::Unreadable, message))
            })?;
            if !is_same {
                let message = format!(
                    "saga {id} has begun with another payload; use a new key for a new saga"
                );
                return Err(Fault::new(FaultCode::PayloadMismatch, message));
            }
        }
        let answered =
            |answer: &StoredResult| Progress::Answered((answer.clone(), saga.loaded_upto));
        Ok(saga.history.answer().map_or(Progress::Open, answered))
    }
}
