//! Dispatches a command that this node knows but has no handler for, because its service runs on other nodes of a
//! balanced cluster. A program declares such a command with [`Builder::remote`](crate::Builder::remote).
//!
//! The edge layers run on this node. Inside them, the command is validated, admitted and forwarded to a node with the
//! handler, and the answer of that node is decoded. If the handler is a saga, this node records its start instead of
//! forwarding the command.

use std::pin::Pin;
use std::sync::Arc;
use std::task;
use std::task::Poll;

use catga_vocabulary::{
    Answer, Call, CatchPanic, Context, Dispatch, Envelope, Layer, NO_CONTEXT, Report, Request,
    Slot, check, within_layers,
};

use crate::base::context::check_incarnation;
use crate::base::metrics::HandlerMetrics;
use crate::base::telemetry::{Stage, Stopwatch};
use crate::command::durable::CommandVersions;
use crate::command::durable::command_log::{ObservedCall, layer_panicked};
use crate::command::durable::encoding::{Payload, payload};
use crate::command::faults::secret_reply;
use crate::command::forward::CommandParts;
use crate::command::read_models::Views;
use crate::sagas::{SagaRuntime, call_saga};

/// Stands in the registry in place of the handler of one remote command.
pub(crate) struct RemoteDispatch<E> {
    /// Runs the call if the remote handler is a saga. Also gives access to the node's context and its `Commands`.
    pub(crate) sagas: Arc<SagaRuntime>,
    /// The layers that run on the node that is called, wherever the handler runs.
    pub(crate) edge: Arc<E>,
    /// The views that must show the command's events before it is answered. These are all views of the node, since the
    /// command has no local service that would narrow them down.
    pub(crate) views: Views,
    /// The schemas of the command and of its answer, since the peer may run another build.
    pub(crate) versions: CommandVersions,
    pub(crate) metrics: HandlerMetrics,
}

impl<M: Request, E: Layer> Dispatch<M> for RemoteDispatch<E> {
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
            let context = envelope.as_ref().map_or(&NO_CONTEXT, |envelope| &envelope.context);

            let mut report = None;
            let call = RemoteCall {
                dispatch: self,
                message,
                context,
                report: &mut report,
                stopwatch: observed.stopwatch.as_deref(),
            };
            let answer = CatchPanic::new(within_layers(&*self.edge, call)).await;
            let answer = answer.unwrap_or_else(|panic| {
                let is_admitted = report.is_some();
                layer_panicked::<M>(&panic, is_admitted)
            });

            observed.finish::<M>(&self.metrics, node, &answer, report, envelope.as_deref());
            answer
        })
    }
}

/// The innermost part of the call, which the edge layers wrap: it forwards the command.
struct RemoteCall<'a, E, M> {
    dispatch: &'a RemoteDispatch<E>,
    message: M,
    context: &'a Context,
    /// Set once the command is admitted. From then on, the command may get recorded.
    report: &'a mut Option<Report>,
    stopwatch: Option<&'a Stopwatch>,
}

impl<M: Request, E: Layer> Call for RemoteCall<'_, E, M> {
    type Message = M;
    type Outcome = Answer<M::Reply, M::Error>;

    fn message(&self) -> &M {
        &self.message
    }

    fn context(&self) -> &Context {
        self.context
    }

    async fn proceed(self) -> Self::Outcome {
        let Self { dispatch, message, context, report, stopwatch } = self;
        let RemoteDispatch { sagas, views, versions, .. } = dispatch;
        let commands = &sagas.scheduler.commands;

        // A saga is not forwarded: this node records its start in the journal, or waits for it if it has already begun.
        // Whether the handler is a saga is known only from the lists of handlers that the peers have announced.
        let balance = commands.balancer.balance.as_ref();
        if balance.is_some_and(|balance| balance.directory.is_saga(M::NAME)) {
            if let Some(stopwatch) = stopwatch {
                stopwatch.set_saga();
            }
            return call_saga(sagas, views, message, context, report).await;
        }

        check(&message)?;
        if let Some(seen) = context.after {
            check_incarnation(&*commands.node.journal, seen)?;
        }
        let has_peers = true;
        let Payload { bytes: payload, hashes, has_private, has_secret_reply } =
            payload(&mut Some(message), has_peers)?;
        // Only a handler with a `Tx` takes a forwarded command.
        if has_secret_reply {
            return Err(secret_reply(M::NAME).into());
        }

        let mut call = commands.admission.admit_call(M::NAME, &payload, hashes, context).await?;
        if has_private {
            // Hash the command with a secret key. With a plain hash, anyone who can read the journal could guess the
            // command's private fields and check each guess against the hash.
            Box::pin(commands.admission.use_keyed_hashes(&mut call)).await?;
        }
        let report = report.insert(Report::new(call.id));
        call.stopwatch = stopwatch;

        call.enter(Stage::Forward);
        let version = versions.sent(&commands.node);
        let command = CommandParts { name: M::NAME, version, payload: &payload, context };
        let answer = Box::pin(commands.forwarder.pass_on(&mut call, command)).await;

        call.enter(Stage::Show);
        let answer = answer.inspect_err(|fault| commands.ids.check_expired(call.id, fault))?;
        commands.forwarder.report_answer(&answer, views, report).await;
        versions
            .decode::<M>(&answer.outcome, answer.offset)
            .map_err(|failure| call.mark_if_in_doubt(failure))
    }
}
