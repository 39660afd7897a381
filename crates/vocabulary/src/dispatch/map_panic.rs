use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::task::{Context, Poll};

use crate::panic_message;

pin_project_lite::pin_project! {
    /// Catches a panic of the inner future and turns its message into an output.
    ///
    /// After a panic the inner future is never polled again.
    #[must_use = "futures do nothing unless polled"]
    pub(crate) struct MapPanic<F, O> {
        #[pin]
        future: F,
        panicked: fn(&str) -> O,
    }
}

impl<F, O> MapPanic<F, O> {
    #[inline]
    pub(crate) const fn new(future: F, panicked: fn(&str) -> O) -> Self {
        Self { future, panicked }
    }
}

impl<F: Future> Future for MapPanic<F, F::Output> {
    type Output = F::Output;

    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let future = this.future;
        // Written in place, since moving an answer costs as much as the dispatch itself.
        let mut polled = Poll::Pending;
        match catch_unwind(AssertUnwindSafe(|| polled = future.poll(cx))) {
            Ok(()) => polled,
            Err(panic) => Poll::Ready(output_of(panic, *this.panicked)),
        }
    }
}

/// Keeps `poll` small enough to be inlined.
#[cold]
#[inline(never)]
fn output_of<O>(panic: Box<dyn Any + Send>, panicked: fn(&str) -> O) -> O {
    panicked(&panic_message(&*panic))
}
