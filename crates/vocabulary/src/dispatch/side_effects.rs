//! Tracks the side effects of a command or a request, so that a later failure does not report "not executed".

use std::any::TypeId;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll};

use crate::context::NOTES;
use crate::{Answer, CommandKind, Failure, Fault, FaultCode, Outcome, Request};

#[inline]
fn counted() -> i32 {
    NOTES.with(|notes| notes.side_effects.get())
}

/// Adds to the side effects of the current handler. An effect counts from its start, since dropping its future may
/// not cancel it, and is subtracted once it is known not to have happened.
#[inline]
pub fn count_side_effects(change: i32) {
    NOTES.with(|notes| notes.side_effects.update(|count| count.wrapping_add(change)));
}

/// Adds to the runs of commands' handlers without a `Tx`. Each is a side effect of its request, since it may charge a
/// card with its own client. It does not change the handler's fault, whose caller in this process is no proxy.
#[inline]
pub fn count_plain_runs(change: i32) {
    NOTES.with(|notes| notes.plain_runs.update(|count| count.wrapping_add(change)));
}

#[inline]
fn counted_with_plain_runs() -> i32 {
    NOTES.with(|notes| notes.side_effects.get().wrapping_add(notes.plain_runs.get()))
}

#[inline]
pub(crate) fn is_command<M: Request>() -> bool {
    TypeId::of::<M::Kind>() == TypeId::of::<CommandKind>()
}

/// Counts a message that the current handler sends, after each poll of its future.
#[inline]
pub fn count_call<M: Request>(is_first_poll: bool, polled: &Poll<Answer<M::Reply, M::Error>>) {
    if is_command::<M>() {
        let was_not_executed = match polled {
            Poll::Pending | Poll::Ready(Ok(_)) => false,
            Poll::Ready(Err(Failure::Fault(fault))) => fault.outcome() == Outcome::NotExecuted,
            Poll::Ready(Err(_)) => true,
        };
        count_side_effects(i32::from(is_first_poll) - i32::from(was_not_executed));
    }
}

pin_project_lite::pin_project! {
    /// Polls a request. Its output comes with the number of side effects that it may have had.
    #[derive(Debug)]
    #[must_use = "futures do nothing unless polled"]
    pub struct SideEffects<F> {
        #[pin]
        future: F,
        effects: i32,
    }
}

impl<F> SideEffects<F> {
    /// Watches `future`.
    #[inline]
    pub const fn of(future: F) -> Self {
        Self { future, effects: 0 }
    }
}

impl<F: Future> Future for SideEffects<F> {
    type Output = (F::Output, i32);

    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let before = counted_with_plain_runs();
        let polled = this.future.poll(cx);
        *this.effects = this.effects.wrapping_add(counted_with_plain_runs().wrapping_sub(before));
        polled.map(|output| (output, *this.effects))
    }
}

pin_project_lite::pin_project! {
    /// The future of a handler of `M` with its layers.
    #[must_use = "futures do nothing unless polled"]
    pub(crate) struct TrackSideEffects<F, M> {
        #[pin]
        future: F,
        effects: i32,
        message: PhantomData<fn(M)>,
    }
}

impl<F, M> TrackSideEffects<F, M> {
    #[inline]
    pub(crate) const fn new(future: F) -> Self {
        Self { future, effects: 0, message: PhantomData }
    }
}

impl<F: Future<Output = Answer<M::Reply, M::Error>>, M: Request> Future for TrackSideEffects<F, M> {
    type Output = F::Output;

    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        if !is_command::<M>() {
            return this.future.poll(cx);
        }
        let before = counted();
        let mut polled = this.future.poll(cx);
        *this.effects = this.effects.wrapping_add(counted().wrapping_sub(before));
        if *this.effects != 0
            && let Poll::Ready(Err(Failure::Fault(fault))) = &mut polled
        {
            put_in_doubt(fault);
        }
        polled
    }
}

/// Marks the outcome of a fault that invites a retry as unknown. Other faults, such as `denied`, are the handler's
/// own answer, and clients do not retry them.
#[cold]
fn put_in_doubt(fault: &mut Fault) {
    if fault.is_retryable() || matches!(fault.code(), FaultCode::Internal | FaultCode::WrongVersion)
    {
        *fault = fault.clone().with_outcome(Outcome::Unknown);
    }
}
