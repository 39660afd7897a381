//! Counts a command as a side effect of its own layers, which may abandon it or fail after it.

use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{self, Poll};

use super::side_effects::{TrackSideEffects, count_call};
use crate::{Answer, Call, Context, Layer, Request};

/// Runs `call` inside `layers`. Their fault has an unknown outcome if the command may have been executed.
#[inline]
pub fn within_layers<M, L, C>(layers: &L, call: C) -> impl Future<Output = C::Outcome> + Send
where
    M: Request,
    L: Layer,
    C: Call<Message = M, Outcome = Answer<M::Reply, M::Error>>,
{
    TrackSideEffects::<_, M>::new(layers.around(CountedCall(call)))
}

struct CountedCall<C>(C);

impl<M: Request, C: Call<Message = M, Outcome = Answer<M::Reply, M::Error>>> Call
    for CountedCall<C>
{
    type Message = M;
    type Outcome = C::Outcome;

    fn message(&self) -> &M {
        self.0.message()
    }

    fn context(&self) -> &Context {
        self.0.context()
    }

    #[inline]
    fn proceed(self) -> impl Future<Output = Self::Outcome> + Send {
        Counted::<_, M> { future: self.0.proceed(), is_first_poll: true, message: PhantomData }
    }
}

pin_project_lite::pin_project! {
    struct Counted<F, M> {
        #[pin]
        future: F,
        is_first_poll: bool,
        message: PhantomData<fn(M)>,
    }
}

impl<F: Future<Output = Answer<M::Reply, M::Error>>, M: Request> Future for Counted<F, M> {
    type Output = F::Output;

    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut task::Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let polled = this.future.poll(cx);
        count_call::<M>(std::mem::take(this.is_first_poll), &polled);
        polled
    }
}
