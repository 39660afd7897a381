//! Runs the handlers that take a `Tx`. A call goes in; it is admitted, routed, and attempted until its effect counts;
//! its answer comes out.

mod attempt;
mod calls;
pub(crate) mod command_log;
mod conflict;
pub(crate) mod encoding;
mod joined;
mod outcome;
mod routing;
mod stream_reader;
mod untyped_dispatch;
mod versions;

pub(crate) use self::untyped_dispatch::UntypedDispatch;
pub(crate) use self::versions::CommandVersions;

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task;
use std::task::Poll;

use bytes::Bytes;
use catga_core::{
    Answer, CatchPanic, Context, CurrentCall, Dispatch, Durable, Envelope, Failure, Fault,
    FaultCode, Format, Handle, Layer, NO_CONTEXT, Offset, Report, Request, Service, Slot, check,
    within_layers,
};
use catga_journal::RecordedOutcome;
use catga_journal::failpoints::Failpoint;

use self::calls::EdgeCall;
use self::command_log::{ObservedCall, layer_panicked};
use self::conflict::Conflict;
use self::encoding::{check_retry, is_lossy, payload, shape_of};
use self::outcome::{emitted_without_load, not_repeatable, undecodable};
use self::routing::Route;
use self::stream_reader::StreamReader;
use crate::base::context::check_incarnation;
use crate::base::metrics::HandlerMetrics;
use crate::base::telemetry::{Stage, Stopwatch};
use crate::command::Commands;
use crate::command::admission::call_context::check_tenant;
use crate::command::admission::{AdmittedCommand, CommandLookup};
use crate::command::forward::is_retried_at_leader;
use crate::command::handled::HandledMark;
use crate::command::releases::peer_fields;
use crate::command::releases::renamed_fields::check_answer;
use crate::command::views::Views;

/// Runs handlers that take a [`Tx`]. A handler may run several times; its effect is recorded once.
pub(crate) struct DurableDispatch<S, E, H> {
    pub(crate) service: Arc<S>,
    /// The layers around each call.
    pub(crate) edge: Arc<E>,
    /// The layers around each attempt.
    pub(crate) handlers: Arc<H>,
    pub(crate) commands: Arc<Commands>,
    pub(crate) views: Views,
    pub(crate) versions: CommandVersions,
    pub(crate) handled: HandledMark,
    pub(crate) metrics: HandlerMetrics,
}

/// The result of a command on this node.
enum Execution<R, E> {
    /// The handler's answer and the offset at which it is recorded; none if it is not.
    Completed(Answer<R, E>, Option<Offset>),
    /// The answer that an earlier attempt recorded.
    Recorded(Offset, RecordedOutcome),
    /// The framework could not execute the command.
    Failed(Fault),
}

impl<R, E> Execution<R, E> {
    async fn recorded(commands: &Commands, offset: Offset) -> Self {
        match commands.node.outcome(offset).await {
            Ok(outcome) => Self::Recorded(offset, outcome),
            Err(fault) => Self::Failed(fault),
        }
    }

    /// Withholds an answer that was recorded for another tenant.
    fn for_caller<M: Request>(self, commands: &Commands, context: &Context) -> Self {
        let Self::Recorded(_, outcome) = &self else { return self };
        check_tenant(&commands.node, M::NAME, context, outcome.tenant.as_deref())
            .map_or_else(Self::Failed, |()| self)
    }

    fn has_panicked(&self) -> bool {
        let Self::Completed(Err(Failure::Fault(fault)), _) = self else { return false };
        fault.code() == FaultCode::Panicked
    }
}

impl<M, S, E, H> Dispatch<M> for DurableDispatch<S, E, H>
where
    M: Request,
    S: Service + Handle<M, Scope = Durable>,
    E: Layer,
    H: Layer,
{
    fn start<'a>(
        &'a self,
        message: M,
        mut envelope: Option<Box<Envelope>>,
        slot: Pin<&mut Slot<'a, Answer<M::Reply, M::Error>>>,
        cx: &mut task::Context<'_>,
    ) -> Poll<Answer<M::Reply, M::Error>> {
        let mut message = Some(message);
        slot.start(cx, || async move {
            let node = &*self.commands.node;
            let observed = ObservedCall::begin(&self.metrics, node, &mut envelope);
            let context = envelope.as_ref().map_or(&NO_CONTEXT, |envelope| &envelope.context);
            let mut report = None;
            let message = &mut message;
            let answered = {
                let (stopwatch, report) = (observed.stopwatch.as_deref(), &mut report);
                let mut current =
                    stopwatch.map_or(CurrentCall::NONE, |it| it.current_call(context));
                // The innermost edge layer continues in `execute`.
                let call = EdgeCall { dispatch: self, message, context, report, stopwatch };
                // Avoids `CurrentCall::scope`, which would move the large future once more.
                let mut call = pin!(CatchPanic::new(within_layers(&*self.edge, call)));
                poll_fn(|cx| current.enter(|| call.as_mut().poll(cx))).await
            };
            let answer =
                answered.unwrap_or_else(|panic| layer_panicked::<M>(&panic, report.is_some()));
            observed.finish::<M>((&self.metrics, node), &answer, report, envelope.as_deref());
            if let (Err(Failure::Fault(fault)), Some(report)) = (&answer, &report) {
                self.commands.ids.check_expired(report.message_id, fault);
            }
            answer
        })
    }
}

impl<S, E, H> DurableDispatch<S, E, H> {
    /// Admits the command and runs it, on this node or on another.
    ///
    /// The future is moved for every command, so rare branches are boxed and the message is borrowed.
    async fn execute<M>(
        &self,
        message: &mut Option<M>,
        context: &Context,
        report: &mut Option<Report>,
        stopwatch: Option<&Stopwatch>,
    ) -> Answer<M::Reply, M::Error>
    where
        M: Request,
        S: Service + Handle<M, Scope = Durable>,
        E: Layer,
        H: Layer,
    {
        let commands = &self.commands;
        check(unhandled(message))?;
        if let Some(seen) = context.after {
            check_incarnation(&*commands.node.journal, seen)?;
        }
        let (payload, hashes) = payload(message, commands.node.peers.is_some())?;
        let mut call = commands.admission.admit_call(M::NAME, &payload, hashes, context).await?;
        call.stopwatch = stopwatch;
        let report = report.insert(Report::new(call.id));
        let may_be_retry = !call.is_new(context.message_id.is_some());
        let mut failed = None;
        if commands.node.runs_here() {
            match self.run_locally(message, &payload, context, &mut call, may_be_retry).await {
                Execution::Completed(answer, None) => return answer,
                Execution::Completed(answer, Some(offset)) => {
                    self.wait_visible(offset, report).await;
                    return answer;
                }
                Execution::Recorded(offset, outcome) => {
                    check_retry(&commands.node, message.as_ref(), &payload);
                    let answer = self.recorded_answer::<M>(&payload, offset, &outcome, report);
                    return Box::pin(answer).await;
                }
                Execution::Failed(fault)
                    if commands.node.peers.is_none() || !is_retried_at_leader(&fault) =>
                {
                    return Err(Failure::Fault(fault));
                }
                Execution::Failed(fault) => failed = Some(fault),
            }
        }
        let route = Route { may_be_retry, failed, is_queued_here: false };
        Box::pin(self.run_routed(message, &payload, context, (call, route), report)).await
    }

    /// Runs the command on this node, again after each conflict.
    async fn run_locally<M>(
        &self,
        message: &mut Option<M>,
        payload: &Bytes,
        context: &Context,
        call: &mut AdmittedCommand<'_>,
        may_be_retry: bool,
    ) -> Execution<M::Reply, M::Error>
    where
        M: Request,
        S: Service + Handle<M, Scope = Durable>,
        H: Layer,
    {
        let commands = &self.commands;
        call.enter(Stage::CatchUp);
        if call.joined.is_some()
            && commands.balancer.is_balanced_follower()
            && let Err(fault) = Box::pin(commands.forwarder.find_orderer(call)).await
        {
            return Execution::Failed(fault);
        }
        commands.committer.bind_to_term(call);
        // Catch up before the lookup: the command may be recorded in entries that this node has not applied yet.
        if call.orderer.is_some()
            && let Err(fault) = Box::pin(self.catch_up(call, context, None)).await
        {
            return Execution::Failed(fault);
        }
        let inspect = || shape_of::<M>(payload);
        let in_flight = if may_be_retry {
            match Box::pin(commands.admission.look_up(call, &inspect)).await {
                Ok(CommandLookup::Recorded(offset, outcome)) => {
                    if call.orderer.is_some() {
                        Box::pin(commands.balancer.wait_for_leader(offset)).await;
                    }
                    return Execution::Recorded(offset, outcome)
                        .for_caller::<M>(&self.commands, context);
                }
                Ok(CommandLookup::Run(in_flight)) => Some(in_flight),
                Err(fault) => {
                    let fault = Box::pin(self.versions.check_mismatch::<M>(commands, call, fault));
                    return Execution::Failed(fault.await);
                }
            }
        } else {
            None
        };
        let mut last_conflict: Option<Conflict> = None;
        let mut is_current = commands.node.peers.is_none();
        let mut conflicts = 0;
        let runs_once = message.as_ref().is_some_and(|it| is_lossy(it, payload));
        while conflicts <= commands.node.limits.reruns {
            let reader = match &last_conflict {
                None => StreamReader::new(commands.streams.clone(), call),
                Some(_) if runs_once => return Execution::Failed(not_repeatable(M::NAME)),
                Some(conflict) => {
                    call.enter(Stage::CatchUp);
                    self.metrics.reruns.inc();
                    // Wait before reading the views, so that they include the changes of the previous command.
                    let streams = commands.streams.clone();
                    Box::pin(StreamReader::after_conflict(streams, call.until, conflict)).await
                }
            };
            if let Err(fault) = self.catch_up(call, context, last_conflict.as_ref()).await {
                return Execution::Failed(fault);
            }
            if let Err(fault) = commands.releases.check_release() {
                return Execution::Failed(fault);
            }
            if message.is_none() {
                match M::Format::decode_stored(payload) {
                    Ok(again) => *message = Some(again),
                    Err(error) => return Execution::Failed(undecodable::<M>(call, &error)),
                }
            }
            let attempted = self.attempt::<M>(message, context, call, Arc::new(reader), &inspect);
            match attempted.await.inspect_err(|it| it.report(&commands.node, M::NAME)) {
                // An unrecorded rejection bypasses the log, so leadership must be confirmed separately.
                Ok(Execution::Completed(Err(Failure::Domain(_)), None)) if !is_current => {
                    if let Err(fault) = commands.forwarder.confirm_leadership(call).await {
                        return Execution::Failed(fault);
                    }
                    is_current = true;
                }
                Ok(execution) => {
                    if Failpoint::PanicStaysUnderWay.is_active() && execution.has_panicked() {
                        std::mem::forget(in_flight);
                    }
                    return execution;
                }
                // The router forwards the command to the node that has the stream's queue.
                Err(_) if call.orderer.as_ref().is_some_and(|it| it.queue_at.is_some()) => {
                    self.metrics.reruns.inc();
                    break;
                }
                // The same conflict again: the handler does not load the stream, which exists or has ended.
                Err(conflict)
                    if !conflict.is_on_tag
                        && last_conflict
                            .is_some_and(|last| !last.ran_ahead && last.at == conflict.at) =>
                {
                    if let Some(stream) = &conflict.stream {
                        let refused = commands.streams.check_conflicting(stream, context);
                        if let Err(fault) = Box::pin(refused).await {
                            return Execution::Failed(fault);
                        }
                    }
                    return Execution::Failed(emitted_without_load::<M>(conflict.at));
                }
                Err(conflict) => {
                    conflicts += 1;
                    last_conflict = Some(conflict);
                }
            }
        }
        Execution::Failed(Fault::new(
            FaultCode::Contention,
            format!(
                "`{}` conflicted with other commands {} times in a row and was not executed; try \
                 again",
                M::NAME,
                commands.node.limits.reruns + 1
            ),
        ))
    }

    /// Waits until the journal and the service's views reach the highest of these offsets: the head when the command
    /// arrived, the position that its caller has seen, and the last conflict. A lagging view could reject a command
    /// that depends on an acknowledged one. After a conflict on a tag, it waits for all views that the condition covers.
    async fn catch_up(
        &self,
        call: &AdmittedCommand<'_>,
        context: &Context,
        conflict: Option<&Conflict>,
    ) -> Result<(), Fault> {
        let commands = &self.commands;
        let mut wanted = commands.node.journal.applied().get();
        if let Some(seen) = context.after {
            wanted = wanted.max(seen.offset);
        }
        if let Some(orderer) = &call.orderer {
            wanted = wanted.max(Offset(orderer.head.applied));
        }
        wanted = wanted.max(conflict.map_or(Offset::ZERO, |conflict| conflict.at));
        let is_on_tag = conflict.is_some_and(|conflict| conflict.is_on_tag);
        let applied = commands.node.journal.applied();
        // The usual case, which reads no clock.
        if !is_on_tag && applied.get() >= wanted && self.views.are_at_after_yield(wanted).await {
            return Ok(());
        }
        let reached = async {
            applied.reach(wanted).await;
            self.views.reach(wanted).await;
            if is_on_tag {
                Box::pin(self.views.guarded.reach(wanted)).await;
            }
        };
        let until = call
            .until
            .min(commands.node.host.now().saturating_add(commands.node.limits.visible_wait));
        commands.node.deadlines.by(until, reached).await.map_err(|_| {
            Fault::new(
                FaultCode::PositionNotReached,
                format!(
                    "this node did not apply offset {wanted} in time, on which the command may \
                     depend; try again"
                ),
            )
        })
    }

    async fn recorded_answer<M: Request>(
        &self,
        payload: &Bytes,
        offset: Offset,
        outcome: &RecordedOutcome,
        report: &mut Report,
    ) -> Answer<M::Reply, M::Error> {
        // A retry by idempotency key reports the id of the first call.
        report.message_id = outcome.message_id;
        self.wait_visible(offset, report).await;
        if self.commands.releases.is_before_start(offset) {
            check_answer::<M>(&self.commands.node, outcome);
        } else if self.commands.node.peers.is_some() {
            peer_fields::check_answer::<M>(&self.commands.node, outcome);
        }
        self.versions.decode::<M>(payload, outcome, Some(offset))
    }

    /// Waits a bounded time until the service's views have folded the effect, and reports its position.
    async fn wait_visible(&self, offset: Offset, report: &mut Report) {
        let commands = &self.commands;
        report.position = Some(commands.node.position(offset));
        report.visible = self.views.are_at_after_yield(offset).await || {
            let until = commands.node.host.now().saturating_add(commands.node.limits.visible_wait);
            commands.node.deadlines.by(until, self.views.reach(offset)).await.is_ok()
        };
        // A balanced node may have the verdict of the leader before it has applied the effect.
        report.visible &= commands.node.journal.applied().get() >= offset;
    }
}

fn unhandled<M>(message: &Option<M>) -> &M {
    message.as_ref().expect("a call has its message until the handler takes it")
}
