use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use crate::{BoxFuture, Host};

/// Ends with `future`, or with [`Elapsed`] when `duration` has passed on the host's clock.
///
/// The timer starts only if the future is not ready at once.
pub fn timeout<'h, F: Future>(host: &'h dyn Host, duration: Duration, future: F) -> Timeout<'h, F> {
    Timeout { future, timer: Timer::NotStarted { host, duration } }
}

/// A timeout or a deadline has passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Elapsed;

crate::format_as!(Display for Elapsed, |_| "the timeout has passed");

impl std::error::Error for Elapsed {}

pin_project_lite::pin_project! {
    /// The future of [`timeout`].
    #[must_use = "futures do nothing unless polled"]
    pub struct Timeout<'h, F> {
        #[pin]
        future: F,
        timer: Timer<'h>,
    }
}

enum Timer<'h> {
    NotStarted { host: &'h dyn Host, duration: Duration },
    Running(BoxFuture<'static, ()>),
}

impl<F: Future> Future for Timeout<'_, F> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        // A future that is ready wins even if the timeout has passed.
        if let Poll::Ready(output) = this.future.poll(cx) {
            return Poll::Ready(Ok(output));
        }
        ready!(this.timer.poll(cx));
        Poll::Ready(Err(Elapsed))
    }
}

impl Timer<'_> {
    #[inline]
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if let Self::NotStarted { host, duration } = self {
            *self = Self::Running(host.sleep(*duration));
        }
        let Self::Running(sleep) = self else { unreachable!("the timer was started above") };
        // The future may have used up the task's budget. Then tokio's timers are pending, even if they are due.
        Pin::new(&mut tokio::task::coop::unconstrained(sleep)).poll(cx)
    }
}

impl<F> fmt::Debug for Timeout<'_, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Timeout").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TokioHost;

    #[tokio::test]
    async fn a_future_that_uses_up_its_budget_times_out() {
        let host = TokioHost::current();
        let end = host.now() + Duration::from_secs(10);
        let busy = async {
            while host.now() < end {
                tokio::task::coop::consume_budget().await;
            }
        };
        assert_eq!(timeout(&host, Duration::from_millis(10), busy).await, Err(Elapsed));
    }
}
