use std::marker::PhantomData;

use bytes::Bytes;
use catga_core::{
    Answer, CurrentCall, DomainError, Durable, Failure, Fault, FaultCode, Handle, Layer, MessageId,
    Offset, Request, Service, read_back,
};
use catga_engine::RecordedAnswer;
use catga_host::BoxFuture;
use catga_journal::{AnswerVersion, RecordedOutcome};

use super::encoding::unreadable_answer;
use super::routing::{Route, Routed};
use super::{DurableDispatch, Execution};
use crate::base::context::check_incarnation;
use crate::base::telemetry::{CommandOrigin, CommandResult, Stopwatch};
use crate::command::admission::{AdmittedCommand, PayloadHashes};
use crate::command::forward::{
    EncodedAnswer, ForwardResponse, ForwardedCommand, Placement, RemoteHandler,
    journal_fault_response,
};
use crate::command::releases::peer_fields;
use crate::command::sends::CurrentJob;

/// Runs the handler of `M` for encoded commands from peers, sends and sagas.
pub(crate) struct UntypedDispatch<M, S, E, H> {
    pub(super) dispatch: DurableDispatch<S, E, H>,
    message: PhantomData<fn(M)>,
}

impl<M, S, E, H> UntypedDispatch<M, S, E, H> {
    pub(crate) fn new(dispatch: DurableDispatch<S, E, H>) -> Self {
        Self { dispatch, message: PhantomData }
    }
}

impl<M, S, E, H> RemoteHandler for UntypedDispatch<M, S, E, H>
where
    M: Request,
    S: Service + Handle<M, Scope = Durable>,
    E: Layer,
    H: Layer,
{
    fn run(&self, mut command: Box<ForwardedCommand>) -> BoxFuture<'_, ForwardResponse> {
        if let Some(cause) = command.cause.take() {
            let journal = &*self.dispatch.commands.node.journal;
            command.context.job = CurrentJob::of_cause(journal, *cause).handle();
        }
        let stopwatch =
            self.dispatch.metrics.stopwatch(CommandOrigin::Peer, || &mut command.context);
        Box::pin(CurrentCall::of(&command.context).scope(async move {
            let mut response =
                self.dispatch.run_for_peer::<M>(&command, stopwatch.as_deref()).await;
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

impl<S, E, H> DurableDispatch<S, E, H> {
    async fn run_for_peer<M>(
        &self,
        command: &ForwardedCommand,
        stopwatch: Option<&Stopwatch>,
    ) -> ForwardResponse
    where
        M: Request,
        S: Service + Handle<M, Scope = Durable>,
        E: Layer,
        H: Layer,
    {
        let commands = &self.commands;
        let context = &command.context;
        if let Some(seen) = context.after
            && let Err(fault) = check_incarnation(&*commands.node.journal, seen)
        {
            return ForwardResponse::failed(fault);
        }
        let payload = &match self.versions.received::<M>(command.version, &command.payload) {
            Ok(payload) => payload,
            // The sender has the handler too, and runs the command itself.
            Err(fault) if command.placement == Placement::Queue => {
                return ForwardResponse::retry(fault);
            }
            Err(fault) => return ForwardResponse::failed(fault),
        };
        let remaining = context.deadline.unwrap_or(commands.node.limits.deadline);
        let hashes = command.hashes;
        let hashes = hashes.unwrap_or_else(|| PayloadHashes::of::<M::Format>(&command.payload));
        let mut call = match commands.admission.admit_forwarded(command, hashes, remaining).await {
            Ok(call) => call,
            Err(fault) => return journal_fault_response(&*commands.node.journal, fault),
        };
        call.stopwatch = stopwatch;
        if !self.versions.is_own_build::<M>(&commands.node, command.build) {
            peer_fields::check_command::<M>(&commands.node, payload);
        }
        self.versions.infer_caller::<M>(&mut call, &command.payload);
        let mut message = None;
        // The peer may have sent it before, to this leader or an earlier one.
        let may_be_retry = true;
        let is_routed =
            command.placement != Placement::Leader && commands.balancer.balance.is_some();
        let execution = if is_routed {
            let is_queued_here = command.placement == Placement::Queue;
            let route = Route { may_be_retry, failed: None, is_queued_here };
            match self.route::<M>(&mut message, payload, context, &mut call, route).await {
                Routed::Here(execution) => execution,
                Routed::Elsewhere(answer) => return ForwardResponse::Completed(answer),
            }
        } else {
            self.run_locally::<M>(&mut message, payload, context, &mut call, may_be_retry).await
        };
        match execution {
            Execution::Completed(answer, offset) => {
                let version = self.versions.of_answer::<M>(&call);
                let build = self.versions.build::<M>(&commands.node);
                response::<M>(&mut call, answer, offset, version, build)
                    .unwrap_or_else(ForwardResponse::failed)
            }
            Execution::Recorded(offset, outcome) => ForwardResponse::Completed(EncodedAnswer {
                outcome,
                offset: Some(offset),
                stages: None,
                build: 0,
            }),
            // Another node with the handler may not lag, or may reach the log.
            Execution::Failed(fault)
                if is_routed
                    && matches!(
                        fault.code(),
                        FaultCode::PositionNotReached | FaultCode::LogUnavailable
                    ) =>
            {
                ForwardResponse::retry(fault)
            }
            Execution::Failed(fault) => journal_fault_response(&*commands.node.journal, fault),
        }
    }
}

/// The answer of a handler for the peer that forwarded the command: the recorded bytes, if any.
fn response<M: Request>(
    call: &mut AdmittedCommand<'_>,
    answer: Answer<M::Reply, M::Error>,
    offset: Option<Offset>,
    version: Option<AnswerVersion>,
    build: u64,
) -> Result<ForwardResponse, Fault> {
    let proposed = call.forwarded.as_mut().map(|it| std::mem::take(&mut it.proposed));
    let code = answer.as_ref().err().and_then(Failure::rejection).map(|it| it.code().into());
    let answered = |refused: bool, payload: Bytes, message_id: MessageId| {
        let outcome = RecordedOutcome { message_id, refused, payload, code, version, tenant: None };
        ForwardResponse::Completed(EncodedAnswer { outcome, offset, stages: None, build })
    };
    match (offset, proposed) {
        (Some(_), Some(RecordedAnswer::Reply(payload))) => Ok(answered(false, payload, call.id)),
        (Some(_), Some(RecordedAnswer::Rejection(payload))) => Ok(answered(true, payload, call.id)),
        _ => match answer {
            Err(Failure::Fault(fault)) => Err(fault),
            // A transient or `Forbidden` rejection is not recorded.
            Err(Failure::Domain(error)) => {
                let read = read_back::<M::Format, _>(&error);
                let read = read.map_err(|error| unreadable_answer::<M>(&error))?;
                Ok(answered(true, read.bytes, call.id))
            }
            Ok(_) => Err(Fault::internal("a reply was not recorded")),
        },
    }
}
