//! Collects what a handler with a [`Tx`](crate::Tx) reads outside of it, also through the queries that it asks. The
//! runtime turns these reads into conditions. [`link`] adds the reads of the tasks that the handler spawns.

mod link;

use std::cell::RefCell;
use std::mem::take;
use std::pin::Pin;
use std::task::{Context, Poll};

pub use self::link::{EnteredLink, TaskReads, TxLink};
use super::NOTES;
use crate::{Condition, Offset, ViewSet};

/// A read is compared with this many earlier ones, so that a loop over a few views takes no memory.
const COMPARED: usize = 8;

thread_local! {
    /// The reads of the current poll. Empty unless the collection is `Filled`.
    static READS: RefCell<Vec<NotedRead>> = const { RefCell::new(Vec::new()) };
}

/// Whether this thread collects reads.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Collection {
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
    /// A read of a list.
    List {
        /// The indexes of its aggregate.
        view: ViewId,
        /// They had all effects up to this offset.
        offset: Offset,
        /// The encoded values that all aggregates of the list have, each after the name of its index method.
        equal: Vec<(&'static str, Vec<u8>)>,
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
        Collection::Filled.enter();
        let noted = NotedRead { read: self, staged: staged_events() };
        READS.with_borrow_mut(|reads| noted.add_to(reads));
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

/// A read, with its place among the events of the transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotedRead {
    /// The read.
    pub read: TxRead,
    /// How many events the handler had staged before it.
    pub staged: usize,
}

impl NotedRead {
    fn add_to(self, reads: &mut Vec<Self>) {
        let covers =
            |earlier: &Self| earlier.staged == self.staged && earlier.read.covers(&self.read);
        if !reads.iter().rev().take(COMPARED).any(covers) {
            reads.push(self);
        }
    }
}

/// The reads of one run of a handler.
#[derive(Debug, Default)]
pub struct TxReads {
    reads: Vec<NotedRead>,
    /// Keeps the count of staged events between polls.
    staged: usize,
}

impl TxReads {
    /// True while this thread polls a handler or a subscriber with a `Tx`.
    #[inline]
    pub fn are_collected() -> bool {
        NOTES.with(|notes| notes.collection.get()) != Collection::Off
    }

    /// Polls `future`. Its output comes with its reads.
    pub fn of<F: Future>(future: F) -> TxReadsOf<F> {
        TxReadsOf { reads: Self::default(), future }
    }

    /// Notes that the transaction of the current handler now has `events` events.
    #[inline]
    pub(crate) fn note_staged(events: usize) {
        replace_staged(events);
    }

    /// The reads, in the order of their [`staged`](NotedRead::staged).
    #[inline]
    pub fn as_slice(&self) -> &[NotedRead] {
        &self.reads
    }

    /// Ends the run, and returns its reads with those that its tasks have made so far.
    #[inline]
    pub(super) fn finish(&mut self) -> Self {
        let mut all = Vec::new();
        if !self.reads.is_empty() {
            link::flatten(take(&mut self.reads), &mut all);
        }
        Self { reads: all, staged: self.staged }
    }

    /// Adds the reads of `poll`. An outer handler does not get them, since they guard this transaction.
    #[inline]
    pub(super) fn collect<T>(&mut self, poll: impl FnOnce() -> T) -> T {
        let outer = Collection::Empty.enter();
        let of_outer = if outer == Collection::Filled { take_reads() } else { Vec::new() };
        let staged_by_outer = replace_staged(self.staged);
        let _collecting = Collecting { into: self, outer, of_outer, staged_by_outer };
        poll()
    }
}

impl Collection {
    /// Makes this state current, and returns the former one.
    #[inline]
    fn enter(self) -> Self {
        NOTES.with(|notes| notes.collection.replace(self))
    }
}

fn staged_events() -> usize {
    NOTES.with(|notes| notes.staged.get())
}

#[inline]
fn replace_staged(events: usize) -> usize {
    NOTES.with(|notes| notes.staged.replace(events))
}

#[cold]
fn take_reads() -> Vec<NotedRead> {
    READS.take()
}

/// Ends one poll, also after a panic.
struct Collecting<'a> {
    into: &'a mut TxReads,
    outer: Collection,
    /// What the outer handler has read in its current poll.
    of_outer: Vec<NotedRead>,
    staged_by_outer: usize,
}

impl Collecting<'_> {
    #[cold]
    fn move_reads(&mut self) {
        let mut reads = READS.replace(take(&mut self.of_outer));
        self.into.reads.append(&mut reads);
    }
}

impl Drop for Collecting<'_> {
    #[inline]
    fn drop(&mut self) {
        self.into.staged = replace_staged(self.staged_by_outer);
        if self.outer.enter() == Collection::Filled || self.outer == Collection::Filled {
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
        let read = |number, staged| NotedRead {
            read: TxRead::View { view: view(number), offset: Offset(5) },
            staged,
        };
        let mut outer = TxReads::default();
        let mut inner = TxReads::default();
        view(9).note_read(Offset(5));
        outer.collect(|| {
            view(1).note_read(Offset(5));
            inner.collect(|| view(1).note_read(Offset(5)));
            inner.collect(|| TxReads::note_staged(3));
            view(2).note_read(Offset(5));
            view(1).note_read(Offset(6));
        });
        inner.collect(|| view(1).note_read(Offset(5)));
        assert_eq!(outer.as_slice(), [read(1, 0), read(2, 0)]);
        assert_eq!(inner.as_slice(), [read(1, 0), read(1, 3)]);
        assert!(!TxReads::are_collected());
    }
}
