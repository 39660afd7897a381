//! Lets the profiler time the handlers that take no `Tx`, such as the handlers of queries.
//! It also measures such commands for the lists of slow and failed commands, if the node keeps those.
//!
//! While both are off, a call pays only for one check and goes straight to its handler.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{self, Poll};

use catga_vocabulary::{Answer, Dispatch, DomainError, Envelope, Kind, Request, Slot};

use crate::applications::is_command;
use crate::base::telemetry::{CommandResult, PlainCall, Profiler};

/// Wraps `handler`, and times its calls while the profiler is on, or while the node lists its slow commands.
pub(super) struct TimedDispatch<D> {
    pub(super) handler: D,
    pub(super) profiler: Arc<Profiler>,
}

impl<M: Request, D: Dispatch<M>> Dispatch<M> for TimedDispatch<D> {
    #[inline]
    fn start<'a>(
        &'a self,
        message: M,
        envelope: Option<Box<Envelope>>,
        slot: Pin<&mut Slot<'a, Answer<M::Reply, M::Error>>>,
        cx: &mut task::Context<'_>,
    ) -> Poll<Answer<M::Reply, M::Error>> {
        let is_timed = if const { is_command::<M>() } {
            self.profiler.times_commands()
        } else {
            self.profiler.is_on()
        };
        if is_timed {
            self.start_timed(message, envelope, slot, cx)
        } else {
            self.handler.start(message, envelope, slot, cx)
        }
    }
}

impl<D> TimedDispatch<D> {
    /// Starts the handler inside a future that the profiler times. This is kept out of line, so that the code of a call
    /// that is not timed stays small.
    #[cold]
    #[inline(never)]
    fn start_timed<'a, M: Request>(
        &'a self,
        message: M,
        envelope: Option<Box<Envelope>>,
        slot: Pin<&mut Slot<'a, Answer<M::Reply, M::Error>>>,
        cx: &mut task::Context<'_>,
    ) -> Poll<Answer<M::Reply, M::Error>>
    where
        D: Dispatch<M>,
    {
        slot.start(cx, || async move {
            let mut listed_call = None;
            if const { is_command::<M>() }
                && let Some(node) = self.profiler.listing_node()
            {
                listed_call = Some(PlainCall::begin(node, M::NAME, envelope.as_deref()));
            }

            // A `Slot` stores one future. This `async` block occupies `slot`, so the handler needs its own.
            let mut unstarted_call = Some((message, envelope));
            let mut handler_slot = pin!(Slot::new());

            // The first poll starts the handler, so that the profiler also times the work before its first await.
            let answer = poll_fn(|cx| match unstarted_call.take() {
                Some((message, envelope)) => {
                    self.handler.start(message, envelope, handler_slot.as_mut(), cx)
                }
                None => handler_slot.as_mut().poll(cx).expect("a pending call is in its slot"),
            });
            let answer = self.profiler.timed(M::Kind::WORD, M::NAME, answer).await;
            if let Some(call) = listed_call {
                call.finish(CommandResult::of(&answer, DomainError::code));
            }
            answer
        })
    }
}
