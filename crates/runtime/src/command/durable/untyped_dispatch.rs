//! Runs a command that a peer has forwarded to this node, and builds the response for the peer.
//!
//! The command arrives encoded, and its edge layers (the middleware around the whole call) have already run on the node
//! that was called. [`UntypedDispatch`] also runs the encoded commands of work items; that part is in
//! [`joined`](super::joined).

use std::sync::Arc;

use catga_engine::RecordedAnswer;
use catga_host::BoxFuture;
use catga_journal::RecordedOutcome;
use catga_vocabulary::{
    CurrentCall, Durable, Failure, Fault, FaultCode, Handle, Layer, MessageId, Offset, Request,
};

use super::CommandPath;
use super::faults::unreadable_answer;
use super::routing::{Route, Routed, Router};
use super::run::{Execution, Run};
use super::typed_call::{CallOf, LayeredService, TypedCall, UntypedAnswer};
use crate::base::context::{NodeContext, check_incarnation};
use crate::base::telemetry::{CommandOrigin, CommandResult, Stopwatch};
use crate::command::admission::AdmittedCommand;
use crate::command::catalog::JoinedHandlers;
use crate::command::forward::{
    EncodedAnswer, ForwardResponse, ForwardedCommand, Placement, RemoteHandler, RemoteHandlers,
    journal_fault_response,
};
use crate::command::jobs::CurrentWork;

/// The entry point to a handler that takes a `Tx`, for the commands that arrive encoded: from peers, jobs, sagas and
/// inboxes.
#[derive(Clone)]
pub(crate) struct UntypedDispatch {
    pub(super) path: Arc<CommandPath>,
    pub(super) new_call: Arc<NewCall>,
}

/// Creates a [`TypedCall`] without a message. The first attempt decodes the message from the payload.
type NewCall = dyn Fn() -> Box<dyn TypedCall> + Send + Sync;

impl RemoteHandler for UntypedDispatch {
    fn run(&self, mut command: Box<ForwardedCommand>) -> BoxFuture<'_, ForwardResponse> {
        // If a work item on the peer has called the command, the command's jobs inherit that item's cause (the event or
        // command that has led to the item).
        if let Some(cause) = command.cause.take() {
            let journal = &*self.path.commands.node.journal;
            command.context.job = CurrentWork::of_cause(journal, *cause).handle();
        }

        let stopwatch = self.path.metrics.stopwatch(CommandOrigin::Peer, || &mut command.context);
        Box::pin(CurrentCall::of(&command.context).scope(async move {
            let mut response = self.run_for_peer(&command, stopwatch.as_deref()).await;
            if let Some(stopwatch) = stopwatch {
                finish_stopwatch(&stopwatch, command.id, &mut response);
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

    /// Makes the handler available to work items, and to peers if the node has any.
    pub(crate) fn register(self, remote: &mut RemoteHandlers, joined: &mut JoinedHandlers) {
        if self.path.commands.node.peers.is_some() {
            remote.insert(self.path.name, Box::new(self.clone()));
        }
        joined.insert(self.path.name, Box::new(self));
    }

    /// Upcasts, admits and runs the forwarded `command`.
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

        let payload = match versions.received(command.version, &command.payload) {
            Ok(payload) => payload,
            Err(fault) => return refusal(command, fault),
        };

        let remaining = context.deadline.unwrap_or(commands.node.limits.deadline);
        let call = match commands.admission.admit_forwarded(command, remaining).await {
            Ok(call) => call,
            Err(fault) => return journal_fault_response(&*commands.node.journal, fault),
        };
        let mut typed = (self.new_call)();
        let mut run =
            Run { path: &self.path, typed: &mut *typed, payload: &payload, context, call };
        run.call.stopwatch = stopwatch;

        if !versions.is_own_build(&commands.node, command.build)
            && let Err(unread) = versions.schemas.check_whole(command.version, &command.payload)
            && let Err(fault) = Box::pin(unless_recorded(&commands.node, &run.call, unread)).await
        {
            return refusal(command, fault);
        }

        // The peer may have sent the command before, to this leader or to an earlier one.
        let may_be_retry = true;
        // A balanced node (one that runs handlers even as a follower) routes the command like one of its own, unless
        // the sender has addressed it as the leader.
        let is_routed =
            command.placement != Placement::Leader && commands.balancer.balance.is_some();
        let routed = if is_routed {
            let is_queued_here = command.placement == Placement::Queue;
            let route = Route { may_be_retry, local_fault: None, is_queued_here };
            Box::pin(Router::route(&mut run, route)).await
        } else {
            run.locally(may_be_retry).await.map(Routed::Here)
        };
        response_for(&mut run, routed, is_routed)
    }
}

/// The response to a `command` that this release cannot read.
fn refusal(command: &ForwardedCommand, fault: Fault) -> ForwardResponse {
    // The sender has the handler too, and has forwarded the command only to queue it here. After this response, the
    // sender runs the command itself.
    if command.placement == Placement::Queue {
        return ForwardResponse::retry(fault);
    }
    ForwardResponse::failed(fault)
}

/// Fails with `unread`, unless `call` is a retry whose answer is recorded. Another release may have run the command, so
/// its retry must not be told that it was not executed.
async fn unless_recorded(
    node: &NodeContext,
    call: &AdmittedCommand<'_>,
    unread: Fault,
) -> Result<(), Fault> {
    let journal = node.current_journal().await?;
    journal.recorded(call.id, call.key.as_ref()).await?.map(drop).ok_or(unread)
}

/// Ends the measurement of the command `id`, and adds the durations of its stages to the answer in `response`.
fn finish_stopwatch(stopwatch: &Stopwatch, id: MessageId, response: &mut ForwardResponse) {
    let result = match &*response {
        ForwardResponse::Completed(answer) if answer.outcome.refused => {
            CommandResult::Rejected(None)
        }
        ForwardResponse::Completed(_) => CommandResult::Done,
        ForwardResponse::Failed { fault, .. } => CommandResult::Failed(fault),
        _ => CommandResult::Dropped,
    };
    let stages = stopwatch.finish_for_peer(result, id);
    if let ForwardResponse::Completed(answer) = response
        && let Some(stages) = stages
    {
        answer.stages = Some(Box::new(stages));
    }
}

/// Turns the result of a forwarded command into the response. `is_routed` is true if the [`Router`] has run the
/// command.
fn response_for(
    run: &mut Run<'_>,
    routed: Result<Routed, Fault>,
    is_routed: bool,
) -> ForwardResponse {
    match routed {
        Ok(Routed::Elsewhere(answer)) => ForwardResponse::Completed(answer),
        Ok(Routed::Here(Execution::Completed(answer, offset))) => {
            encode_for_peer(run, answer, offset)
                .map_or_else(ForwardResponse::failed, ForwardResponse::Completed)
        }
        Ok(Routed::Here(Execution::Recorded(offset, outcome))) => {
            ForwardResponse::Completed(EncodedAnswer {
                outcome: *outcome,
                offset: Some(offset),
                stages: None,
                // Zero means unknown: any build may have recorded the answer.
                build: 0,
            })
        }
        // This node lags or cannot reach the log. The sender may retry, since another node with the handler may have
        // neither problem.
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

/// Encodes the answer of the handler for the peer. If the answer is recorded at `offset`, the peer gets exactly the
/// recorded bytes.
fn encode_for_peer(
    run: &mut Run<'_>,
    answer: UntypedAnswer,
    offset: Option<Offset>,
) -> Result<EncodedAnswer, Fault> {
    let CommandPath { name, commands, versions, .. } = run.path;
    let forwarded = run.call.forwarded.as_mut();
    let proposed = forwarded.map(|forwarded| std::mem::take(&mut forwarded.proposed));
    // Use the proposed answer only if there is an offset. Without one, the attempt that proposed it has not committed.
    let recorded = offset.and(proposed);
    let rejection = answer.as_ref().err().and_then(Failure::rejection);
    let code = rejection.map(|rejection| rejection.code.into());

    let (refused, payload) = match (recorded, answer) {
        (Some(RecordedAnswer::Reply(payload)), _) => (false, payload),
        (Some(RecordedAnswer::Rejection(payload)), _) => (true, payload),
        (_, Err(Failure::Fault(fault))) => return Err(fault),
        // A rejection that is transient or about the caller is not recorded, so it has not been encoded yet.
        (_, Err(Failure::Domain(_))) => {
            (true, run.typed.encode_answer().map_err(|error| unreadable_answer(name, &error))?)
        }
        (_, Ok(())) => return Err(Fault::internal("a reply was not recorded")),
    };

    let message_id = run.call.id;
    let version = versions.of_answer(&run.call);
    let outcome = RecordedOutcome {
        message_id,
        refused,
        payload,
        code,
        version,
        principal: None,
        tenant: None,
    };
    Ok(EncodedAnswer { outcome, offset, stages: None, build: versions.build(&commands.node) })
}
