//! The timeouts of openraft, from which a future can exempt itself.
//!
//! openraft drops the request for a vote after the minimum election timeout. It has no option for that limit, and the
//! minimum also decides how soon a silent leader is replaced. But it takes its timeouts from our runtime.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};

thread_local! {
    /// Set by a pending [`exempt_from_timeout`], and read by the timeout that has polled it.
    static IS_EXEMPT: Cell<bool> = const { Cell::new(false) };
}

/// Keeps an enclosing timeout of [`Rt`](crate::Rt) from ending `future`, which must limit its time itself.
pub(crate) async fn exempt_from_timeout<F: Future>(future: F) -> F::Output {
    let mut future = pin!(future);
    poll_fn(|cx| {
        let polled = future.as_mut().poll(cx);
        IS_EXEMPT.set(polled.is_pending());
        polled
    })
    .await
}

/// A timeout of tokio that does not end an exempt future.
#[derive(Debug)]
pub struct Timeout<T>(Pin<Box<T>>);

impl<T> Timeout<T> {
    pub(super) fn new(timeout: T) -> Self {
        Self(Box::pin(timeout))
    }
}

impl<R, E, T: Future<Output = Result<R, E>>> Future for Timeout<T> {
    type Output = Result<R, E>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        IS_EXEMPT.set(false);
        // tokio polls the future before the timer, also after that has elapsed.
        match self.0.as_mut().poll(cx) {
            Poll::Ready(Err(_)) if IS_EXEMPT.get() => Poll::Pending,
            polled => polled,
        }
    }
}
