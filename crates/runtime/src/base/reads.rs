//! Makes a read see each acknowledged write, and lets the reads within one call share that wait.
//!
//! In a cluster, a node may lack writes that another node has acknowledged. So a read first asks the leader for the head
//! of the journal, and waits until this node has applied it. A query does that once, and [`Reads`] tells the reads of
//! its handler that they need not do it again.

use std::cell::Cell;
use std::pin::Pin;
use std::task::{Context, Poll};

use catga_vocabulary::{CallSite, Fault, FaultCode, FaultReason};

use crate::base::context::NodeContext;

thread_local! {
    static CURRENT: Cell<Reads> = const { Cell::new(Reads::Unconfirmed) };
}

/// Runs `reads` at the level [`Local`](catga_vocabulary::ReadLevel::Local): they need no quorum, and may miss acknowledged
/// writes.
///
/// It applies to [`States`](crate::States), tables, the history and each query that names no level. It has no effect
/// in a handler with a `Tx`, or on a task that `reads` spawns.
///
/// ```
/// # use catga::aggregates::Aggregate;
/// # use catga::{Fault, States};
/// # async fn example<Price: Aggregate>(prices: States<Price>) -> Result<(), Fault> {
/// let price = catga::read_locally(prices.get("tea")).await?;
/// # Ok(())
/// # }
/// ```
pub fn read_locally<F: Future>(reads: F) -> impl Future<Output = F::Output> {
    Reads::Local.scope(reads)
}

/// Precedes each read of a `View`, which cannot wait.
pub(crate) fn check_view_read(projection: &str) -> Result<(), Fault> {
    let reads = CURRENT.get();
    // The node has waited for the views before it has started a `Tx` or an attempt within the request.
    if !reads.watches_views() || CallSite::current() != CallSite::Other {
        return Ok(());
    }
    if reads == Reads::Trial {
        CURRENT.set(Reads::TrialWithView);
        return Ok(());
    }
    let message = format!(
        "an axum handler or a tower layer reads the projection `{projection}`, which may lack acknowledged writes; \
         write `node.catch_up().await?` before the read, or ask a query. If stale data will do, read within \
         `catga::read_locally`"
    );
    // The handler may drop the fault.
    tracing::error!("{message}");
    Err(Fault::internal(message))
}

/// What the call that this thread polls has decided about its reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reads {
    /// Nothing, so each read waits for itself.
    Unconfirmed,
    /// The node with this address has all writes that were acknowledged before the call began. The address matters in
    /// a process with several nodes.
    Confirmed(usize),
    /// The call has waited for its caller's position. A nested query does not know that position, and so keeps its own
    /// level.
    Session,
    /// The reads may be stale.
    Local,
    /// As `Unconfirmed`, in an axum handler or a tower layer. It cannot run twice, so a read of a `View` is refused.
    AxumHandler,
    /// As `Unconfirmed`, in code that runs again if it has read a stale `View`.
    Trial,
    /// Such code has read a `View`.
    TrialWithView,
}

impl Reads {
    /// True if a read of a `View` is refused or noted.
    #[inline]
    pub(crate) fn watches_views(self) -> bool {
        matches!(self, Self::AxumHandler | Self::Trial)
    }

    /// The reads of this thread, for code whose reads of a `View` need no check.
    pub(crate) fn unwatched() -> Self {
        let reads = CURRENT.get();
        if reads.watches_views() { Self::Unconfirmed } else { reads }
    }

    /// Lets the current call read each `View` from now on.
    pub(crate) fn note_caught_up() {
        CURRENT.set(Self::unwatched());
    }

    #[inline]
    pub(crate) fn confirmed_on(node: &NodeContext) -> Self {
        Self::Confirmed(std::ptr::from_ref(node).addr())
    }

    /// The reads of the future that this thread polls.
    #[inline]
    pub(crate) fn current(node: &NodeContext) -> Self {
        // A quorum confirms the leader before a command with a `Tx` is answered.
        if CallSite::current() == CallSite::Transaction {
            return Self::confirmed_on(node);
        }
        CURRENT.get()
    }

    /// Makes these reads current while `work` runs.
    #[inline]
    pub(crate) fn enter<T>(self, work: impl FnOnce() -> T) -> T {
        let _outer = OuterReads(CURRENT.replace(self));
        work()
    }

    /// Makes these reads current while `future` is polled.
    pub(crate) fn scope<F: Future>(self, future: F) -> ReadsScope<F> {
        ReadsScope { reads: self, future }
    }
}

/// Restores the reads of the outer call, also after a panic.
struct OuterReads(Reads);

impl Drop for OuterReads {
    #[inline]
    fn drop(&mut self) {
        CURRENT.set(self.0);
    }
}

pin_project_lite::pin_project! {
    /// The future of [`Reads::scope`].
    pub(crate) struct ReadsScope<F> {
        reads: Reads,
        #[pin]
        future: F,
    }
}

impl<F> ReadsScope<F> {
    /// The reads as the last poll has left them.
    pub(crate) fn reads(&self) -> Reads {
        self.reads
    }
}

impl<F: Future> Future for ReadsScope<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let _outer = OuterReads(CURRENT.replace(*this.reads));
        let polled = this.future.poll(cx);
        *this.reads = CURRENT.get();
        polled
    }
}

/// Adds the way out to the fault of a read that could not catch up.
#[cold]
pub(crate) fn naming_local(fault: Fault) -> Fault {
    if !matches!(fault.code(), FaultCode::LogUnavailable | FaultCode::PositionNotReached) {
        return fault;
    }
    let message = format!(
        "{}. A read at the level `local` does not wait, but may be stale: send `Catga-Read: local`, give the query \
         `level = Local`, or use `catga::read_locally`",
        fault.message()
    );
    Fault::new(fault.code(), message).with_reason(FaultReason::NotCurrent)
}
