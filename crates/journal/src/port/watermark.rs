use std::collections::BTreeMap;
use std::fmt;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};

use catga_vocabulary::Offset;
use parking_lot::Mutex;

/// A monotonic offset that tasks can wait for.
///
/// Waiters are woken by offset and then in FIFO order, so that a simulation is deterministic.
#[derive(Default)]
pub struct Watermark {
    /// Read without the lock; written under it, so that no waiter misses an advance.
    reached: AtomicU64,
    waiting: Mutex<Waiting>,
}

#[derive(Default)]
struct Waiting {
    /// By awaited offset and ticket.
    wakers: BTreeMap<(u64, u64), Waker>,
    next_ticket: u64,
    closed: bool,
}

impl Watermark {
    /// A watermark at `reached`.
    pub fn new(reached: Offset) -> Self {
        Self { reached: AtomicU64::new(reached.0), waiting: Mutex::default() }
    }

    /// The current offset.
    #[inline]
    pub fn get(&self) -> Offset {
        Offset(self.reached.load(Ordering::Acquire))
    }

    /// Raises the watermark to `offset` and wakes the tasks that wait for it; never lowers it.
    pub fn advance(&self, offset: Offset) {
        // Usually one task waits, which needs no allocation.
        let mut last = None;
        let mut earlier = Vec::new();
        {
            let mut waiting = self.waiting.lock();
            if offset.0 <= self.reached.load(Ordering::Relaxed) {
                return;
            }
            self.reached.store(offset.0, Ordering::Release);
            while let Some(first) = waiting.wakers.first_entry() {
                if first.key().0 > offset.0 {
                    break;
                }
                earlier.extend(last.replace(first.remove()));
            }
        }
        earlier.into_iter().chain(last).for_each(Waker::wake);
    }

    /// Ends all present and future waits above the current offset.
    pub fn close(&self) {
        let wakers = {
            let mut waiting = self.waiting.lock();
            waiting.closed = true;
            std::mem::take(&mut waiting.wakers)
        };
        wakers.into_values().for_each(Waker::wake);
    }

    /// Undoes [`close`](Self::close): tasks wait again.
    pub fn reopen(&self) {
        self.waiting.lock().closed = false;
    }

    /// True while it is [closed](Self::close).
    pub fn is_closed(&self) -> bool {
        self.waiting.lock().closed
    }

    /// True if a task waits for a higher offset.
    pub fn is_awaited(&self) -> bool {
        !self.waiting.lock().wakers.is_empty()
    }

    /// Resolves to true once the watermark is at or above `offset`, or to false if it was closed
    /// before.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn reach(&self, offset: Offset) -> Reached<'_> {
        Reached { mark: self, offset: offset.0, ticket: None }
    }
}

impl fmt::Debug for Watermark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Watermark").field(&self.get()).finish()
    }
}

/// The future of [`Watermark::reach`].
#[derive(Debug)]
#[must_use = "futures do nothing unless polled"]
pub struct Reached<'a> {
    mark: &'a Watermark,
    offset: u64,
    ticket: Option<u64>,
}

impl Future for Reached<'_> {
    type Output = bool;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<bool> {
        if self.mark.get().0 >= self.offset {
            return Poll::Ready(true);
        }
        let mut waiting = self.mark.waiting.lock();
        // Checked again under the lock, since an advance in between would not wake this task.
        if self.mark.get().0 >= self.offset {
            return Poll::Ready(true);
        }
        if waiting.closed {
            return Poll::Ready(false);
        }
        let ticket = *self.ticket.get_or_insert_with(|| {
            waiting.next_ticket += 1;
            waiting.next_ticket
        });
        waiting.wakers.insert((self.offset, ticket), cx.waker().clone());
        Poll::Pending
    }
}

impl Drop for Reached<'_> {
    fn drop(&mut self) {
        // An advance removes the wakers that it passes.
        if let Some(ticket) = self.ticket
            && self.mark.get().0 < self.offset
        {
            self.mark.waiting.lock().wakers.remove(&(self.offset, ticket));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn waiter_wakes_at_its_offset() {
        let mark = Watermark::new(Offset(1));
        assert!(mark.reach(Offset(1)).await);
        let advance = async {
            tokio::task::yield_now().await;
            mark.advance(Offset(2));
            tokio::task::yield_now().await;
            mark.advance(Offset(3));
        };
        let (reached, ()) = tokio::join!(mark.reach(Offset(3)), advance);
        assert!(reached);
        mark.advance(Offset(2));
        assert_eq!(mark.get(), Offset(3), "a mark never falls");
    }

    #[tokio::test]
    async fn close_ends_all_waits_and_drop_removes_the_waker() {
        let mark = Watermark::default();
        let close = async {
            tokio::task::yield_now().await;
            mark.close();
        };
        let (reached, ()) = tokio::join!(mark.reach(Offset(1)), close);
        assert!(!reached);
        let mark = Watermark::default();
        {
            let mut wait = std::pin::pin!(mark.reach(Offset(5)));
            assert!(futures_util::poll!(&mut wait).is_pending());
            assert!(mark.is_awaited());
        }
        assert!(!mark.is_awaited());
    }
}
