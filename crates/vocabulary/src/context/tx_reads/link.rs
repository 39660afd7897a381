//! Brings the reads of a task that a handler has spawned back to that handler.
//!
//! The task has none of the handler's thread-local state, but it needs handles of its own, such as a clone of a `View`.
//! So each handle has a [`TxLink`], whose clone finds the handler.

use std::future::poll_fn;
use std::mem::take;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::pin::Pin;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::{COMPARED, Collection, NotedRead, READS, TxRead, TxReads, staged_events, take_reads};

/// Refers to the run of a handler with a `Tx` within which it was cloned. It has no effect once that run has ended.
#[derive(Debug)]
pub struct TxLink(Option<Weak<Mutex<Vec<NotedRead>>>>);

// No code of the program runs under the lock.
impl UnwindSafe for TxLink {}
impl RefUnwindSafe for TxLink {}

impl TxLink {
    /// The link of a handle that no handler has cloned.
    pub const NONE: Self = Self(None);

    /// True if a read through this link adds a condition to a transaction.
    #[inline]
    pub fn is_guarding(&self) -> bool {
        TxReads::are_collected() || self.0.as_ref().is_some_and(|run| run.strong_count() > 0)
    }

    /// Until the result is dropped, the reads of this thread go to the linked run, unless the thread polls a handler
    /// itself. Never hold the result across an `.await`.
    #[inline]
    pub fn enter(&self) -> Option<EnteredLink> {
        self.0.as_ref().and_then(EnteredLink::of)
    }

    /// [Enters](Self::enter) the link while `future` is polled.
    pub fn scope<F: Future + Unpin>(&self, mut future: F) -> impl Future<Output = F::Output> {
        poll_fn(move |cx| {
            let _entered = self.enter();
            Pin::new(&mut future).poll(cx)
        })
    }

    #[cold]
    fn of_current_run() -> Self {
        let known = READS.with_borrow(|reads| {
            reads.iter().rev().take(COMPARED).find_map(|noted| match &noted.read {
                TxRead::OfTasks(of_tasks) if noted.staged == staged_events() => {
                    Some(of_tasks.clone())
                }
                _ => None,
            })
        });
        let of_tasks = known.unwrap_or_default();
        let link = Self(Some(Arc::downgrade(&of_tasks.0)));
        TxRead::OfTasks(of_tasks).note();
        link
    }
}

impl Clone for TxLink {
    #[inline]
    fn clone(&self) -> Self {
        if TxReads::are_collected() { Self::of_current_run() } else { Self(self.0.clone()) }
    }
}

/// The reads that tasks have made through links. The run owns them.
#[derive(Clone, Debug, Default)]
pub struct TaskReads(Arc<Mutex<Vec<NotedRead>>>);

impl PartialEq for TaskReads {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for TaskReads {}

/// Appends `reads` to `all`, with the reads of tasks in place of each [`TxRead::OfTasks`].
///
/// A task runs beside the handler, so its reads are only known to follow the events from before its handle was cloned.
#[cold]
pub(super) fn flatten(reads: Vec<NotedRead>, all: &mut Vec<NotedRead>) {
    for NotedRead { read, staged } in reads {
        match read {
            TxRead::OfTasks(of_tasks) => {
                let mut reads = take(&mut *of_tasks.0.lock());
                for noted in &mut reads {
                    noted.staged = staged;
                }
                flatten(reads, all);
            }
            read => all.push(NotedRead { read, staged }),
        }
    }
}

/// The result of [`TxLink::enter`].
#[derive(Debug)]
pub struct EnteredLink(TaskReads);

impl EnteredLink {
    #[cold]
    fn of(run: &Weak<Mutex<Vec<NotedRead>>>) -> Option<Self> {
        if TxReads::are_collected() {
            return None;
        }
        let of_tasks = TaskReads(run.upgrade()?);
        Collection::Empty.enter();
        TxReads::note_staged(0);
        Some(Self(of_tasks))
    }
}

impl Drop for EnteredLink {
    #[cold]
    fn drop(&mut self) {
        Collection::Off.enter();
        let Self(TaskReads(of_tasks)) = self;
        let mut of_tasks = of_tasks.lock();
        for read in take_reads() {
            read.add_to(&mut of_tasks);
        }
    }
}
