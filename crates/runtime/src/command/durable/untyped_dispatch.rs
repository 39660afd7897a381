//! Runs encoded commands: here those that peers forward, and in `joined` those of sends and sagas.

use std::sync::Arc;

use catga_core::{CurrentCall, Durable, Failure, Fault, FaultCode, Handle, Layer, Offset, Request};
use catga_engine::RecordedAnswer;
use catga_host::BoxFuture;
use catga_journal::RecordedOutcome;

use super::CommandPath;
use super::outcome::unreadable_answer;
use super::routing::{Route, Routed, Router};
use super::run::{Execution, Run};
use super::typed_call::{CallOf, Handled, LayeredService, TypedCall};
use crate::base::context::check_incarnation;
use crate::base::telemetry::{CommandOrigin, CommandResult, Stopwatch};
use crate::command::catalog::JoinedHandlers;
use crate::command::forward::{
    EncodedAnswer, ForwardResponse, ForwardedCommand, Placement, RemoteHandler, RemoteHandlers,
    journal_fault_response,
};
use crate::command::sends::CurrentJob;

/// Runs a handler that takes a `Tx` for peers, sends and sagas.
#[derive(Clone)]
pub(crate) struct UntypedDispatch {
    pub(super) path: Arc<CommandPath>,
    pub(super) new_call: Arc<NewCall>,
}

/// Makes a call that has yet to decode its message.
type NewCall = dyn Fn() -> Box<dyn TypedCall> + Send + Sync;

impl RemoteHandler for UntypedDispatch {
    fn run(&self, mut command: Box<ForwardedCommand>) -> BoxFuture<'_, ForwardResponse> {
        if let Some(cause) = command.cause.take() {
            let journal = &*self.path.commands.node.journal;
            command.context.job = CurrentJob::of_cause(journal, *cause).handle();
        }
        let stopwatch = self.path.metrics.stopwatch(CommandOrigin::Peer, || &mut command.context);
        Box::pin(CurrentCall::of(&command.context).scope(async move {
            let mut response = self.run_for_peer(&command, stopwatch.as_deref()).await;
            if let Some(stopwatch) = stopwatch {
                let result = match &response {
                    ForwardResponse::Completed(it) if it.outcome.refused => {
                        CommandResult::Rejected(None)
                    }
                    ForwardResponse::Completed(_) => CommandResult::Done,
                    ForwardResponse::Failed { fault, .. } => CommandResult::Failed(fault),
                    _ => CommandResult::Dropped,
                };
                let stages = stopwatch.finish_for_peer(result, command.id);
                if let (ForwardResponse::Completed(answer), Some(stages)) = (&mut response, stages)
                {
                    answer.stages = Some(Box::new(stages));
                }
            }
            response
        }))
    }
}

impl UntypedDispatch {
    pub(crate) fn new<M: Request, S: Handle<M, Scope = Durable>, H: Layer>(
        path: Arc<CommandPath>,
        service: Arc<LayeredService<S, H>>,
    ) -> Self {
        let new_call = move || -> Box<dyn TypedCall> {
            Box::new(CallOf::<M, S, H>::new(Arc::clone(&service), None))
        };
        Self { path, new_call: Arc::new(new_call) }
    }

    pub(crate) fn register(self, remote: &mut RemoteHandlers, joined: &mut JoinedHandlers) {
        if self.path.commands.node.peers.is_some() {
            remote.insert(self.path.name, Box::new(self.clone()));
        }
        joined.insert(self.path.name, Box::new(self));
    }

    async fn run_for_peer(
        &self,
        command: &ForwardedCommand,
        stopwatch: Option<&Stopwatch>,
    ) -> ForwardResponse {
        let CommandPath { commands, versions, .. } = &*self.path;
        let context = &command.context;
        if let Some(seen) = context.after
            && let Err(fault) = check_incarnation(&*commands.node.journal, seen)
        {
            return ForwardResponse::failed(fault);
        }
        let payload = &match versions.received(command.version, &command.payload) {
            Ok(payload) => payload,
            // The sender has the handler too, and runs the command itself.
            Err(fault) if command.placement == Placement::Queue => {
                return ForwardResponse::retry(fault);
            }
            Err(fault) => return ForwardResponse::failed(fault),
        };
        let remaining = context.deadline.unwrap_or(commands.node.limits.deadline);
        let hashes = command.hashes.unwrap_or_else(|| (versions.hashes)(&command.payload));
        let call = match commands.admission.admit_forwarded(command, hashes, remaining).await {
            Ok(call) => call,
            Err(fault) => return journal_fault_response(&*commands.node.journal, fault),
        };
        let mut typed = (self.new_call)();
        let mut run = Run { path: &self.path, typed: &mut *typed, payload, context, call };
        run.call.stopwatch = stopwatch;
        if !versions.is_own_build(&commands.node, command.build) {
            (versions.check_peer_command)(&commands.node, payload);
        }
        versions.infer_caller(&mut run.call, &command.payload);
        // The peer may have sent it before, to this leader or an earlier one.
        let may_be_retry = true;
        let is_routed =
            command.placement != Placement::Leader && commands.balancer.balance.is_some();
        let routed = if is_routed {
            let is_queued_here = command.placement == Placement::Queue;
            let route = Route { may_be_retry, failed: None, is_queued_here };
            Box::pin(Router::route(&mut run, route)).await
        } else {
            run.locally(may_be_retry).await.map(Routed::Here)
        };
        response(&mut run, routed, is_routed)
    }
}

fn response(run: &mut Run<'_>, routed: Result<Routed, Fault>, is_routed: bool) -> ForwardResponse {
    match routed {
        Ok(Routed::Elsewhere(answer)) => ForwardResponse::Completed(answer),
        Ok(Routed::Here(Execution::Completed(answer, offset))) => encoded(run, answer, offset)
            .map_or_else(ForwardResponse::failed, ForwardResponse::Completed),
        Ok(Routed::Here(Execution::Recorded(offset, outcome))) => {
            let outcome = *outcome;
            let offset = Some(offset);
            ForwardResponse::Completed(EncodedAnswer { outcome, offset, stages: None, build: 0 })
        }
        // Another node with the handler may not lag, or may reach the log.
        Err(fault)
            if is_routed
                && matches!(
                    fault.code(),
                    FaultCode::PositionNotReached | FaultCode::LogUnavailable
                ) =>
        {
            ForwardResponse::retry(fault)
        }
        Err(fault) => journal_fault_response(&*run.path.commands.node.journal, fault),
    }
}

/// The answer of a handler for the peer that forwarded the command: the recorded bytes, if any.
fn encoded(
    run: &mut Run<'_>,
    answer: Handled,
    offset: Option<Offset>,
) -> Result<EncodedAnswer, Fault> {
    let CommandPath { name, commands, versions, .. } = run.path;
    let proposed = run.call.forwarded.as_mut().map(|it| std::mem::take(&mut it.proposed));
    let code = answer.as_ref().err().and_then(Failure::rejection).map(|it| it.code.into());
    let (refused, payload) = match (offset.and(proposed), answer) {
        (Some(RecordedAnswer::Reply(payload)), _) => (false, payload),
        (Some(RecordedAnswer::Rejection(payload)), _) => (true, payload),
        (_, Err(Failure::Fault(fault))) => return Err(fault),
        // A transient or `Forbidden` rejection is not recorded.
        (_, Err(Failure::Domain(_))) => {
            (true, run.typed.encode_answer().map_err(|error| unreadable_answer(name, &error))?)
        }
        (_, Ok(())) => return Err(Fault::internal("a reply was not recorded")),
    };
    let message_id = run.call.id;
    let version = versions.of_answer(&run.call);
    let outcome = RecordedOutcome { message_id, refused, payload, code, version, tenant: None };
    Ok(EncodedAnswer { outcome, offset, stages: None, build: versions.build(&commands.node) })
}
