//! Tracks which views and tables a query reads, so that a server can tell whether its answer was current.

use std::pin::Pin;
use std::task::{Context, Poll};

use super::handler_scope::NOTES;

/// A set of the views and tables of a node, as bits. Each [`ViewId`](crate::ViewId) has one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ViewSet(pub u64);

impl ViewSet {
    /// Stands for any table that has stopped.
    pub const STOPPED: Self = Self(1 << 63);

    /// Notes that the current future reads these views.
    #[inline]
    pub fn note_read(self) {
        NOTES.with(|notes| notes.views.set(notes.views.get() | self.0));
    }

    /// Polls `future`. Its output comes with the views that it has read.
    pub fn read_by<F: Future>(future: F) -> ViewsReadBy<F> {
        ViewsReadBy { read: 0, future }
    }
}

pin_project_lite::pin_project! {
    /// The future of [`ViewSet::read_by`].
    #[derive(Debug)]
    #[must_use = "futures do nothing unless polled"]
    pub struct ViewsReadBy<F> {
        read: u64,
        #[pin]
        future: F,
    }
}

impl<F: Future> Future for ViewsReadBy<F> {
    type Output = (F::Output, ViewSet);

    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let outer = NOTES.with(|notes| notes.views.replace(*this.read));
        let polled = this.future.poll(cx);
        *this.read = NOTES.with(|notes| notes.views.get());
        // An outer query may decide from the answer of this one.
        ViewSet(outer).note_read();
        polled.map(|output| (output, ViewSet(*this.read)))
    }
}
