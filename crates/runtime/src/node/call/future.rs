//! The future of one command or query: it starts the handler at its first poll, and then polls that handler.
//!
//! The handler's future lives in a [`Slot`] within this one, so a local call without options allocates nothing. A call
//! that must first wait for a position or a read level puts [`limited::run`] into the slot instead.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{self, Poll};

use catga_vocabulary::{Answer, Context, CurrentCall, Envelope, Failure, ReadLevel, Request, Slot};

use super::limited::{self, is_limited, is_plain};
use super::options::replace_context;
use crate::applications::is_command;
use crate::command::admission::call_context::{blank_key, has_blank_key};
use crate::node::NodeInner;

pin_project_lite::pin_project! {
    /// The future of one call.
    pub(crate) struct CallFuture<'a, M: Request> {
        node: &'a NodeInner,
        // Taken at the first poll.
        message: Option<M>,
        // The options of the call, if it has any. Taken at the first poll. `poll_limited` then puts back an empty
        // envelope as a marker, so that `poll_command` passes the later polls to `poll_limited` too.
        envelope: Option<Box<Envelope>>,
        // What the handler's nested calls inherit. Set at the first poll, if the call has a context.
        current: CurrentCall,
        #[pin]
        slot: Slot<'a, Answer<M::Reply, M::Error>>,
    }
}

impl<'a, M: Request> CallFuture<'a, M> {
    #[inline]
    pub(crate) fn new(node: &'a NodeInner, message: M, envelope: Option<Box<Envelope>>) -> Self {
        Self {
            node,
            message: Some(message),
            envelope,
            current: CurrentCall::NONE,
            slot: Slot::new(),
        }
    }

    #[inline]
    pub(super) fn node(&self) -> &'a NodeInner {
        self.node
    }

    #[inline]
    pub(crate) fn context(&self) -> Option<&Context> {
        self.envelope.as_ref().map(|envelope| &envelope.context)
    }

    pub(crate) fn envelope_mut(&mut self) -> &mut Envelope {
        self.envelope.get_or_insert_default()
    }

    /// Replaces the context. The call then inherits nothing from a calling handler.
    pub(crate) fn set_context(&mut self, context: Context) {
        let envelope = self.envelope_mut();
        replace_context(&mut envelope.context, context);
        envelope.is_complete = true;
    }

    /// Polls a call that waits for its `level` first.
    ///
    /// This sets `level` to `None`, so that later polls go directly to the slot. The slot then holds [`limited::run`],
    /// which awaits an inner `CallFuture` after the wait. Only the inner future goes through `Future::poll`, so the
    /// bookkeeping there happens once per call.
    #[inline]
    pub(super) fn poll_waiting(
        self: Pin<&mut Self>,
        cx: &mut task::Context<'_>,
        level: &mut Option<ReadLevel>,
    ) -> Poll<Answer<M::Reply, M::Error>> {
        let this = self.project();
        match this.message.take().zip(level.take()) {
            Some((message, level)) => {
                let node = *this.node;
                let mut envelope = this.envelope.take();
                if CurrentCall::is_set() {
                    // Inherit the calling handler's context before the wait, so that its deadline limits the wait too.
                    envelope = Some(inherit(envelope));
                }
                this.slot.start(cx, || limited::run(node, message, envelope, level))
            }
            None => poll_slot(this.slot, cx),
        }
    }

    /// Polls a command. If the caller has set a deadline or a position to wait for, a handler without a `Tx` is run
    /// through [`limited`]. A handler with a `Tx` does not need that, since the command path applies those options.
    #[inline]
    pub(crate) fn poll_command(
        self: Pin<&mut Self>,
        cx: &mut task::Context<'_>,
    ) -> Poll<Answer<M::Reply, M::Error>> {
        if let Some(context) = self.context()
            && (self.message.is_none() || (is_limited(context) && is_plain(self.node, M::NAME)))
        {
            return self.poll_limited(cx);
        }
        self.poll(cx)
    }

    /// Polls a command without a `Tx` that has a deadline or a position.
    #[cold]
    #[inline(never)]
    fn poll_limited(
        mut self: Pin<&mut Self>,
        cx: &mut task::Context<'_>,
    ) -> Poll<Answer<M::Reply, M::Error>> {
        let polled = self.as_mut().poll_waiting(cx, &mut Some(ReadLevel::Session));
        self.project().envelope.get_or_insert_default();
        polled
    }
}

impl<M: Request> Future for CallFuture<'_, M> {
    type Output = Answer<M::Reply, M::Error>;

    // Without inlining, a local call takes a tenth longer.
    #[inline(always)]
    fn poll(self: Pin<&mut Self>, cx: &mut task::Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let is_first_poll = this.message.is_some();
        let mut polled = match this.message.take() {
            // The fast path: the call has no options, and there is no calling handler to inherit options from.
            Some(message) if this.envelope.is_none() && !CurrentCall::is_set() => {
                this.node.start(message, None, this.slot, cx)
            }
            Some(_)
                if is_command::<M>()
                    && this
                        .envelope
                        .as_ref()
                        .is_some_and(|envelope| has_blank_key(&envelope.context)) =>
            {
                Poll::Ready(Err(Failure::Fault(blank_key(M::NAME))))
            }
            Some(message) => {
                let envelope = inherit(this.envelope.take());
                if let Err(fault) =
                    this.node.context.check_tenant(envelope.context.tenant.as_deref())
                {
                    return Poll::Ready(Err(Failure::Fault(fault)));
                }
                if let Err(fault) = this.node.check_shard_of_key::<M>(&envelope.context) {
                    return Poll::Ready(Err(Failure::Fault(fault)));
                }
                *this.current = current_call(this.node, &envelope.context);
                this.current.enter(|| this.node.start(message, Some(envelope), this.slot, cx))
            }
            None => this.current.enter(|| poll_slot(this.slot, cx)),
        };
        catga_vocabulary::count_call::<M>(is_first_poll, &polled);
        if let Poll::Ready(Err(Failure::Fault(fault))) = &mut polled {
            fault.add_ended_calls(1);
        }
        polled
    }
}

/// Fills the unset fields of a call's context from the context of the calling handler.
fn inherit(envelope: Option<Box<Envelope>>) -> Box<Envelope> {
    let mut envelope = envelope.unwrap_or_default();
    if !std::mem::replace(&mut envelope.is_complete, true) {
        envelope.context.inherit();
    }
    envelope
}

/// Returns what the handler's nested calls inherit. Their deadline is the time that is left of this call's deadline.
fn current_call(node: &NodeInner, context: &Context) -> CurrentCall {
    let Some(deadline) = context.deadline else { return CurrentCall::of(context) };
    let host = Arc::clone(&node.context.host);
    let until = host.now().saturating_add(deadline);
    CurrentCall::with_deadline(context, move || until.saturating_sub(host.now()))
}

fn poll_slot<T>(slot: Pin<&mut Slot<'_, T>>, cx: &mut task::Context<'_>) -> Poll<T> {
    slot.poll(cx).expect("a pending call is in its slot, and a completed one is not polled again")
}
