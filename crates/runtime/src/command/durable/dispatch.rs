//! Starts a command that the program calls on this node, such as by `node.send(…)`.
//!
//! [`DurableDispatch`] runs the edge layers, which wrap the whole call with all its attempts. Inside them, [`EdgeCall`]
//! passes the call on to the [`CommandPath`]. This code is generic, and is compiled again for each type of command, so
//! it is kept small.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{self, Poll};

use catga_vocabulary::{
    Answer, Call, CatchPanic, Context, CurrentCall, Dispatch, Durable, Envelope, Failure, Handle,
    Layer, NO_CONTEXT, Report, Request, Slot, within_layers,
};

use super::CommandPath;
use super::command_log::{ObservedCall, layer_panicked};
use super::typed_call::{CallOf, LayeredService};
use crate::base::telemetry::Stopwatch;

/// The entry point through which callers on this node reach a handler that takes a `Tx`.
///
/// `S` is the service, `E` the edge layers, and `H` the layers around each attempt.
pub(crate) struct DurableDispatch<S, E, H> {
    pub(crate) path: Arc<CommandPath>,
    pub(crate) service: Arc<LayeredService<S, H>>,
    /// The edge layers. They run once for each call, however many attempts the call takes.
    pub(crate) edge: Arc<E>,
}

impl<M, S, E, H> Dispatch<M> for DurableDispatch<S, E, H>
where
    M: Request,
    S: Handle<M, Scope = Durable>,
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
        let mut typed = CallOf::new(Arc::clone(&self.service), Some(message));
        // Keep this future small: it needs no allocation as long as it fits into the slot.
        slot.start(cx, || async move {
            let path = &*self.path;
            let observed = ObservedCall::begin(&path.metrics, &path.commands.node, &mut envelope);

            // The path sets this report once it has admitted the command.
            let mut report = None;
            // The block drops the future of the layers, which borrows `typed` and `report`.
            let answered = {
                let context = context_of(envelope.as_deref());
                let stopwatch = observed.stopwatch.as_deref();
                let mut current = current_call(stopwatch, context);
                let call =
                    EdgeCall { path, typed: &mut typed, context, report: &mut report, stopwatch };
                let mut call = pin!(CatchPanic::new(within_layers(&*self.edge, call)));
                poll_fn(|cx| current.enter(|| call.as_mut().poll(cx))).await
            };
            let answer =
                answered.unwrap_or_else(|panic| layer_panicked::<M>(&panic, report.is_some()));

            let node = &*path.commands.node;
            observed.finish::<M>(&path.metrics, node, &answer, report, envelope.as_deref());
            // The fault `expired` may mean that the journal has closed this node's session; if so, request a new one.
            if let Err(Failure::Fault(fault)) = &answer
                && let Some(report) = &report
            {
                path.commands.ids.check_expired(report.message_id, fault);
            }
            answer
        })
    }
}

#[inline]
fn context_of(envelope: Option<&Envelope>) -> &Context {
    envelope.map_or(&NO_CONTEXT, |envelope| &envelope.context)
}

/// The context that nested calls inherit, such as the command's span. A layer or the handler may make such calls.
#[inline]
fn current_call(stopwatch: Option<&Stopwatch>, context: &Context) -> CurrentCall {
    stopwatch.map_or(CurrentCall::NONE, |stopwatch| stopwatch.current_call(context))
}

/// The call as the edge layers see it. When the innermost layer proceeds, the command is admitted and run.
struct EdgeCall<'a, M: Request, S, H> {
    path: &'a CommandPath,
    typed: &'a mut CallOf<M, S, H>,
    context: &'a Context,
    report: &'a mut Option<Report>,
    stopwatch: Option<&'a Stopwatch>,
}

impl<M, S, H> Call for EdgeCall<'_, M, S, H>
where
    M: Request,
    S: Handle<M, Scope = Durable>,
    H: Layer,
{
    type Message = M;
    type Outcome = Answer<M::Reply, M::Error>;

    fn message(&self) -> &M {
        self.typed.message()
    }

    fn context(&self) -> &Context {
        self.context
    }

    fn proceed(self) -> impl Future<Output = Self::Outcome> + Send {
        // `proceed` is not an `async fn`, because that future would store `self` twice: as the argument, and as these
        // variables.
        let Self { path, typed, context, report, stopwatch } = self;
        async move {
            let untyped = path.start(&mut *typed, context, report, stopwatch).await;
            typed.take_answer(untyped)
        }
    }
}
