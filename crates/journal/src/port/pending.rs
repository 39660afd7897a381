use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use catga_engine::Verdict;
use catga_host::BoxFuture;
use catga_vocabulary::{Fault, FaultCode, Offset};
use tokio::sync::oneshot;

use super::entry_times::EntryTimes;

/// A verdict and the applied offset.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Committed {
    /// The engine's decision.
    pub verdict: Verdict,
    /// The applied offset at the time of the verdict.
    pub applied: Offset,
    /// The times of the effect's entry, after [`Journal::time_entries`](crate::Journal::time_entries).
    pub times: Option<Arc<EntryTimes>>,
}

impl Committed {
    /// The engine's `verdict` at `applied`.
    pub const fn new(verdict: Verdict, applied: Offset) -> Self {
        Self { verdict, applied, times: None }
    }
}

/// A pending commit. Dropping it does not cancel the commit.
#[must_use = "a dropped commit may still count, and its verdict is lost"]
pub struct Pending(VerdictSource);

/// Where the verdict comes from.
enum VerdictSource {
    /// A channel from the applier, which avoids boxing a future.
    Channel(oneshot::Receiver<Result<Committed, Fault>>),
    Future(BoxFuture<'static, Result<Committed, Fault>>),
}

impl Pending {
    /// A commit that `future` completes.
    pub fn new(future: impl Future<Output = Result<Committed, Fault>> + Send + 'static) -> Self {
        Self(VerdictSource::Future(Box::pin(future)))
    }

    /// A commit that the applier completes through `receiver`.
    pub(crate) fn sent(receiver: oneshot::Receiver<Result<Committed, Fault>>) -> Self {
        Self(VerdictSource::Channel(receiver))
    }

    /// A commit that failed at once.
    #[cold]
    pub(crate) fn rejected(fault: Fault) -> Self {
        Self::new(std::future::ready(Err(fault)))
    }
}

impl Future for Pending {
    type Output = Result<Committed, Fault>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match &mut self.0 {
            VerdictSource::Channel(receiver) => {
                Pin::new(receiver).poll(cx).map(|sent| sent.unwrap_or_else(|_| Err(lost())))
            }
            VerdictSource::Future(future) => future.as_mut().poll(cx),
        }
    }
}

catga_host::debug_fields!(Pending { .. });

/// The fault of a commit whose verdict sender was dropped.
#[cold]
fn lost() -> Fault {
    let message = "the journal stopped before it returned a verdict; retry with the same id or \
                   key (`Idempotency-Key` over HTTP) to learn whether the command counts";
    Fault::new(FaultCode::InDoubt, message)
}

/// Waits until the effect of a command counts on this node; resolves to its offset.
///
/// The future never resolves if the effect never counts or the journal has stopped, so callers need
/// a deadline. Dropping it only stops waiting.
#[must_use = "futures do nothing unless polled"]
pub struct Counted(BoxFuture<'static, Offset>);

impl Counted {
    /// Wraps `future`. The waiter must be registered before this call, not at the first poll.
    pub fn new(future: impl Future<Output = Offset> + Send + 'static) -> Self {
        Self(Box::pin(future))
    }
}

impl Future for Counted {
    type Output = Offset;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Offset> {
        self.0.as_mut().poll(cx)
    }
}

catga_host::debug_fields!(Counted { .. });
