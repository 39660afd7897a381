//! Tracks which kind of code this thread is polling, for the guards around calls that a rerun would repeat.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use super::handler_scope::NOTES;

/// The kind of code that calls another system. It decides which component retries a failed call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallSite {
    /// A query, a command without a `Tx`, or a task of the program. The node does not retry it.
    Other,
    /// A handler with a `Tx`, which runs again after each conflict.
    Transaction,
    /// An attempt at a delivery, a job or a step, which the node retries.
    Attempt,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct State {
    site: CallSite,
    has_tx: bool,
    has_called: bool,
    /// Zero if the attempt is not postponed.
    postponed_ms: u32,
}

impl State {
    pub(super) const fn at(site: CallSite) -> Self {
        let has_tx = matches!(site, CallSite::Transaction);
        Self { site, has_tx, has_called: false, postponed_ms: 0 }
    }

    #[inline]
    fn current() -> Self {
        NOTES.with(|notes| notes.site.get())
    }

    /// Makes this state current, and returns the former one.
    #[inline]
    pub(super) fn enter(self) -> Self {
        NOTES.with(|notes| notes.site.replace(self))
    }
}

impl CallSite {
    /// The site of the future that this thread is polling.
    pub fn current() -> Self {
        State::current().site
    }

    /// True within a handler or a subscriber that has a `Tx`. That includes its layers, and all that it awaits.
    #[inline]
    pub fn has_tx() -> bool {
        State::current().has_tx
    }

    /// Runs `work`, which no rerun of the current handler repeats, without [`has_tx`](Self::has_tx).
    pub fn outside_tx<T>(work: impl FnOnce() -> T) -> T {
        let mut inner = State { has_tx: false, ..State::current() };
        let _entered = SiteGuard { outer: inner.enter(), inner: &mut inner };
        work()
    }

    /// Polls `future` at this site. Its output comes with the time for which it was [postponed](Self::postpone).
    pub fn scope<F: Future>(self, future: F) -> CallSiteScope<F> {
        CallSiteScope { state: State::at(self), future }
    }

    /// Postpones the current attempt: if it fails, it is not counted, and the next attempt begins after `wait`.
    pub fn postpone(wait: Duration) {
        let ms = u32::try_from(wait.as_nanos().div_ceil(1_000_000)).unwrap_or(u32::MAX).max(1);
        Self::change_attempt(|state| state.postponed_ms = state.postponed_ms.max(ms));
    }

    /// Notes that the current attempt or handler has called another system.
    pub fn note_call() {
        crate::count_side_effects(1);
        Self::change_attempt(|state| state.has_called = true);
    }

    /// True if postponing the current attempt would repeat a call.
    pub fn has_called() -> bool {
        State::current().has_called
    }

    fn change_attempt(change: impl FnOnce(&mut State)) {
        let mut state = State::current();
        if state.site == Self::Attempt {
            change(&mut state);
            state.enter();
        }
    }
}

pin_project_lite::pin_project! {
    /// The future of [`CallSite::scope`].
    #[derive(Debug)]
    #[must_use = "futures do nothing unless polled"]
    pub struct CallSiteScope<F> {
        state: State,
        #[pin]
        future: F,
    }
}

impl<F> CallSiteScope<F> {
    /// Sets [`CallSite::has_tx`], for a site other than [`CallSite::Transaction`].
    pub fn with_tx(mut self, has_tx: bool) -> Self {
        self.state.has_tx = has_tx;
        self
    }
}

impl<F: Future> Future for CallSiteScope<F> {
    type Output = (F::Output, Option<Duration>);

    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let output = {
            let _entered = SiteGuard { outer: this.state.enter(), inner: this.state };
            ready!(this.future.poll(cx))
        };
        let ms = this.state.postponed_ms;
        Poll::Ready((output, (ms > 0).then(|| Duration::from_millis(ms.into()))))
    }
}

/// Restores the outer site, also after a panic.
struct SiteGuard<'a> {
    outer: State,
    inner: &'a mut State,
}

impl Drop for SiteGuard<'_> {
    #[inline]
    fn drop(&mut self) {
        *self.inner = self.outer.enter();
    }
}
