//! Collects what a handler with a [`Tx`](crate::Tx) reads outside of it, also through the queries that it asks. The
//! runtime turns these reads into conditions. [`link`] adds the reads of the tasks that the handler spawns.

mod link;

use std::cell::{Cell, RefCell};
use std::mem::take;
use std::pin::Pin;
use std::task::{Context, Poll};

pub use self::link::{EnteredLink, TaskReads, TxLink};
use crate::{Condition, Offset, ViewSet};

/// A read is compared with this many earlier ones, so that a loop over a few views takes no memory.
const COMPARED: usize = 8;

thread_local! {
    /// It has no destructor, so a handler without reads only changes one byte.
    static STATE: Cell<State> = const { Cell::new(State::Off) };
    /// The reads of the current poll. Empty unless the state is `Filled`.
    static READS: RefCell<Vec<TxRead>> = const { RefCell::new(Vec::new()) };
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// This thread polls no handler with a `Tx`.
    Off,
    Empty,
    Filled,
}

/// Identifies a projection, a table, or the indexes of an aggregate within this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ViewId {
    /// Identifies the node, since a handler may call a node with another journal in the same process.
    pub node: u32,
    /// The number of the view on that node.
    pub number: usize,
}

impl ViewId {
    /// The set of this view. All views from number 62 on share one bit.
    pub fn set(self) -> ViewSet {
        ViewSet(1 << self.number.min(62))
    }

    /// Notes that the current handler reads this view, which has all effects up to `offset`.
    #[inline]
    pub fn note_read(self, offset: Offset) {
        if TxReads::are_collected() {
            TxRead::View { view: self, offset }.note();
        }
    }
}

/// One read of a handler.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TxRead {
    /// A read of a view.
    View {
        /// The view.
        view: ViewId,
        /// The view had all effects up to this offset.
        offset: Offset,
    },
    /// A read of the journal itself, such as the state of one stream.
    Journal {
        /// As in [`ViewId`].
        node: u32,
        /// The condition that the read would still give the same result.
        condition: Condition,
    },
    /// The reads through the handles that the handler has cloned. They take its place when the run ends.
    OfTasks(TaskReads),
}

impl TxRead {
    /// Adds this read to those of the current handler, if there is one.
    pub fn note(self) {
        if !TxReads::are_collected() {
            return;
        }
        STATE.set(State::Filled);
        READS.with_borrow_mut(|reads| self.add_to(reads));
    }

    fn add_to(self, reads: &mut Vec<Self>) {
        if !reads.iter().rev().take(COMPARED).any(|earlier| earlier.covers(&self)) {
            reads.push(self);
        }
    }

    /// True if the condition of this read implies that of `other`.
    fn covers(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::View { view, offset }, Self::View { view: other, offset: later }) => {
                view == other && offset <= later
            }
            _ => self == other,
        }
    }
}

/// The reads of one run of a handler.
#[derive(Debug, Default)]
pub struct TxReads(Vec<TxRead>);

impl TxReads {
    /// True while this thread polls a handler or a subscriber with a `Tx`.
    #[inline]
    pub fn are_collected() -> bool {
        STATE.get() != State::Off
    }

    /// Polls `future`. Its output comes with its reads.
    pub fn of<F: Future>(future: F) -> TxReadsOf<F> {
        TxReadsOf { reads: Self::default(), future }
    }

    /// The reads.
    #[inline]
    pub fn as_slice(&self) -> &[TxRead] {
        &self.0
    }

    /// Ends the run, and returns its reads with those that its tasks have made so far.
    #[inline]
    pub(super) fn finish(&mut self) -> Self {
        let mut all = Vec::new();
        if !self.0.is_empty() {
            link::flatten(take(&mut self.0), &mut all);
        }
        Self(all)
    }

    /// Adds the reads of `poll`. An outer handler does not get them, since they guard this transaction.
    #[inline]
    pub(super) fn collect<T>(&mut self, poll: impl FnOnce() -> T) -> T {
        let outer = STATE.replace(State::Empty);
        let of_outer = if outer == State::Filled { take_reads() } else { Vec::new() };
        let _collecting = Collecting { into: self, outer, of_outer };
        poll()
    }
}

#[cold]
fn take_reads() -> Vec<TxRead> {
    READS.take()
}

/// Ends one poll, also after a panic.
struct Collecting<'a> {
    into: &'a mut TxReads,
    outer: State,
    /// What the outer handler has read in its current poll.
    of_outer: Vec<TxRead>,
}

impl Collecting<'_> {
    #[cold]
    fn move_reads(&mut self) {
        let mut reads = READS.replace(take(&mut self.of_outer));
        self.into.0.append(&mut reads);
    }
}

impl Drop for Collecting<'_> {
    #[inline]
    fn drop(&mut self) {
        if STATE.replace(self.outer) == State::Filled || self.outer == State::Filled {
            self.move_reads();
        }
    }
}

pin_project_lite::pin_project! {
    /// The future of [`TxReads::of`].
    #[derive(Debug)]
    #[must_use = "futures do nothing unless polled"]
    pub struct TxReadsOf<F> {
        reads: TxReads,
        #[pin]
        future: F,
    }
}

impl<F: Future> Future for TxReadsOf<F> {
    type Output = (F::Output, TxReads);

    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let future = this.future;
        let reads = this.reads;
        let polled = reads.collect(|| future.poll(cx));
        polled.map(|output| (output, reads.finish()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_handler_gets_only_its_own_reads() {
        let view = |number| ViewId { node: 1, number };
        let read = |number| TxRead::View { view: view(number), offset: Offset(5) };
        let mut outer = TxReads::default();
        let mut inner = TxReads::default();
        view(9).note_read(Offset(5));
        outer.collect(|| {
            view(1).note_read(Offset(5));
            inner.collect(|| view(1).note_read(Offset(5)));
            inner.collect(|| ());
            view(2).note_read(Offset(5));
            view(1).note_read(Offset(6));
        });
        assert_eq!(outer.as_slice(), [read(1), read(2)]);
        assert_eq!(inner.as_slice(), [read(1)]);
        assert!(!TxReads::are_collected());
    }
}
