use std::pin::Pin;
use std::task::{Context, Poll};

use crate::{Fault, Settled};

pin_project_lite::pin_project! {
    /// Creates a call at the first poll, or ends there with a fault.
    ///
    /// Smaller than an `async fn`, which stores the arguments beside the call.
    #[project = LazyProjection]
    #[must_use = "futures do nothing unless polled"]
    pub(crate) enum Lazy<C, F> {
        Created { #[pin] call: F },
        Pending { make: Option<C> },
    }
}

impl<C, F> Lazy<C, F>
where
    C: FnOnce() -> Result<F, Fault>,
{
    #[inline]
    pub(crate) const fn new(make: C) -> Self {
        Self::Pending { make: Some(make) }
    }
}

impl<C, F> Future for Lazy<C, F>
where
    C: FnOnce() -> Result<F, Fault>,
    F: Future,
    F::Output: Settled,
{
    type Output = F::Output;

    #[inline]
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        if let LazyProjection::Pending { make } = self.as_mut().project() {
            let make = make.take().expect("a completed call is not polled again");
            match make() {
                Ok(call) => self.set(Self::Created { call }),
                Err(fault) => return Poll::Ready(F::Output::fault(fault)),
            }
        }
        match self.project() {
            LazyProjection::Created { call } => call.poll(cx),
            LazyProjection::Pending { .. } => unreachable!("the call was created above"),
        }
    }
}
