//! Handles the call of a command whose handler is a saga: begins the saga, or joins the saga that has the same key, and
//! waits for the answer. The wait happens on the node that received the call.
//!
//! This file has the generic part, which knows the command's type. It runs the layers, encodes the command and decodes
//! the answer. Its submodules are compiled once for all commands:
//!
//! - [`caller`] admits the call, commits the first effect of the saga, and waits.
//! - [`progress`] reads whether the saga exists, has the same input, and has answered.
//! - [`called_by_work`] decides which events the saga gets if a subscriber, a job or a step calls it.

mod called_by_work;
mod caller;
mod progress;

use std::pin::Pin;
use std::sync::Arc;
use std::task;
use std::task::Poll;

use catga_vocabulary::{
    Answer, Call, CatchPanic, Context, Dispatch, EncodedCommand, Envelope, Layer, NO_CONTEXT,
    Report, Request, Slot, check, within_layers,
};

use self::caller::Caller;
use crate::base::metrics::HandlerMetrics;
use crate::command::durable::command_log::{ObservedCall, layer_panicked};
use crate::command::payload_order::list_order;
use crate::command::read_models::Views;
use crate::sagas::SagaRuntime;
use crate::sagas::records::upcast::decode_answer;

/// The maximum combined size of a saga's key and principal. It is limited because each event of the saga contains both.
pub(crate) const KEY_BYTES_MAX: usize = 512;

/// The entry in a node's handler registry for a command that this program handles with a saga function.
pub(crate) struct SagaDispatch<L> {
    pub(crate) sagas: Arc<SagaRuntime>,
    /// The edge layers and the handler layers. Both wrap the caller's call, not the saga function, which is replayed
    /// many times.
    pub(crate) layers: Arc<L>,
    /// The views that should show the saga's effects when the call returns.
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
            if let Some(stopwatch) = &observed.stopwatch {
                stopwatch.set_saga();
            }

            let context = envelope.as_ref().map_or(&NO_CONTEXT, |envelope| &envelope.context);
            let mut report = None;
            let caller = Caller::new::<M>(&self.sagas, &self.views, context, &mut report);
            let call = SagaCall { caller, message };
            let answer = CatchPanic::new(within_layers(&*self.layers, call)).await;
            let answer =
                answer.unwrap_or_else(|panic| layer_panicked::<M>(&panic, report.is_some()));

            observed.finish::<M>(&self.metrics, node, &answer, report, envelope.as_deref());
            answer
        })
    }
}

/// The innermost call, which the layers wrap.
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
        let command = EncodedCommand::of(&self.message)?;
        let order = list_order(&self.message);
        decode_answer::<M>(&self.caller.call(command, order).await?)
    }
}

/// Begins or joins a saga whose function exists only on other nodes, and waits for its answer. This runs no layers.
pub(crate) async fn call_saga<M: Request>(
    sagas: &Arc<SagaRuntime>,
    views: &Views,
    message: M,
    context: &Context,
    report: &mut Option<Report>,
) -> Answer<M::Reply, M::Error> {
    let caller = Caller::new::<M>(sagas, views, context, report);
    SagaCall { caller, message }.proceed().await
}
