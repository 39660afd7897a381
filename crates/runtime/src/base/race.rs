//! Combinators that run a future until a second future stops it, and a way to yield to other tasks.
//!
//! `tokio::select!` polls its branches in random order by default. These combinators always poll `stop` first, so that
//! a simulation is deterministic.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

/// Runs `future` and returns its output, or `None` if `stop` is ready first. If both are ready, `stop` wins.
pub(crate) fn unless<S: Future, F: Future>(stop: S, future: F) -> Unless<S, F> {
    Unless { stop, future }
}

pin_project_lite::pin_project! {
    /// The future of [`unless`]. It is written by hand, because the future of an `async fn` would store each argument
    /// twice.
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

/// Runs `future` and returns its output as `Ok`. If `stop` is ready first, returns the output of `stop` as `Err`.
pub(crate) fn race<S: Future, F: Future>(stop: S, future: F) -> Race<S, F> {
    Race { stop, future }
}

pin_project_lite::pin_project! {
    /// The future of [`race`].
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

/// Lets other tasks run: the first poll wakes its own task and returns `Pending`, and the second poll is ready.
pub(crate) fn yield_now() -> impl Future<Output = ()> {
    let mut yielded = false;
    poll_fn(move |cx| {
        if yielded {
            return Poll::Ready(());
        }
        yielded = true;
        cx.waker().wake_by_ref();
        Poll::Pending
    })
}
