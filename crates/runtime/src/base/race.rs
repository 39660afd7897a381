//! Combinators with a fixed order of polls, so that a simulation is deterministic.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

/// Runs `future` unless `stop` is ready first.
pub(crate) fn unless<S: Future, F: Future>(stop: S, future: F) -> Unless<S, F> {
    Unless { stop, future }
}

pin_project_lite::pin_project! {
    /// The future of [`unless`]. An async function's future would store each argument twice.
    #[must_use = "futures do nothing unless polled"]
    pub(crate) struct Unless<S, F> {
        #[pin]
        stop: S,
        #[pin]
        future: F,
    }
}

impl<S: Future, F: Future> Future for Unless<S, F> {
    type Output = Option<F::Output>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        if this.stop.poll(cx).is_ready() {
            return Poll::Ready(None);
        }
        Poll::Ready(Some(ready!(this.future.poll(cx))))
    }
}

/// As [`unless`], and fails with the output of `stop`.
pub(crate) fn race<S: Future, F: Future>(stop: S, future: F) -> Race<S, F> {
    Race { stop, future }
}

pin_project_lite::pin_project! {
    #[must_use = "futures do nothing unless polled"]
    pub(crate) struct Race<S, F> {
        #[pin]
        stop: S,
        #[pin]
        future: F,
    }
}

impl<S: Future, F: Future> Future for Race<S, F> {
    type Output = Result<F::Output, S::Output>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        match this.stop.poll(cx) {
            Poll::Ready(stopped) => Poll::Ready(Err(stopped)),
            Poll::Pending => Poll::Ready(Ok(ready!(this.future.poll(cx)))),
        }
    }
}

/// Lets other tasks run.
pub(crate) fn yield_now() -> impl Future<Output = ()> {
    let mut yielded = false;
    poll_fn(move |cx| {
        if std::mem::replace(&mut yielded, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
}
