use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use catga_host::BoxFuture;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::unconstrained;

use crate::lane::{LANES, Lane};

/// The cost of a request beside its bytes, so that the budget limits the number of requests too.
const OVERHEAD_BYTES: usize = 256;

/// Bytes per semaphore permit: tokio's semaphore grants less than 4 Gi permits at once.
const UNIT_BYTES: usize = 64;

/// Capacity for one request. It is released when the last clone is dropped.
pub(crate) type SendPermit = Arc<OwnedSemaphorePermit>;

/// Limits the bytes of unanswered requests to one peer, for each lane.
#[derive(Debug)]
pub(crate) struct SendBudget([LaneBudget; LANES]);

/// The budget of one lane. Permits are granted in FIFO order, whatever their size.
#[derive(Debug)]
struct LaneBudget {
    /// Held by the first request in the queue.
    head: Arc<Semaphore>,
    units: Arc<Semaphore>,
    units_max: u32,
}

/// The result of [`SendBudget::reserve`].
pub(crate) enum Reservation {
    Granted(SendPermit),
    /// The request must be enqueued before the second permit is dropped, which admits the next one.
    Queued(BoxFuture<'static, (SendPermit, OwnedSemaphorePermit)>),
}

impl SendBudget {
    /// Distributes `bytes` to the lanes.
    pub(crate) fn new(bytes: usize) -> Self {
        let urgent = bytes / 8;
        let bulk = bytes / 4;
        Self([urgent, bytes - urgent - bulk, bulk].map(LaneBudget::new))
    }

    /// Reserves capacity for a request of `bytes`. The future of a queued reservation must be polled, since
    /// later requests wait for it.
    pub(crate) fn reserve(&self, lane: Lane, bytes: usize) -> Reservation {
        let budget = &self.0[lane.index()];
        let units = u32::try_from((bytes + OVERHEAD_BYTES).div_ceil(UNIT_BYTES));
        let units = units.unwrap_or(u32::MAX).min(budget.units_max);
        if let Ok(_head) = budget.head.try_acquire()
            && let Ok(permit) = Arc::clone(&budget.units).try_acquire_many_owned(units)
        {
            return Reservation::Granted(Arc::new(permit));
        }
        let head = Arc::clone(&budget.head);
        let available = Arc::clone(&budget.units);
        // Unconstrained, so that the first poll joins the queue even if the task has used up its budget.
        let mut queued = Box::pin(unconstrained(async move {
            let head = head.acquire_owned().await.expect("the semaphore is never closed");
            let permit = available.acquire_many_owned(units).await;
            (Arc::new(permit.expect("the semaphore is never closed")), head)
        }));
        match Pin::new(&mut queued).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(granted) => Reservation::Queued(Box::pin(std::future::ready(granted))),
            Poll::Pending => Reservation::Queued(queued),
        }
    }
}

impl LaneBudget {
    fn new(bytes: usize) -> Self {
        let units_max = u32::try_from((bytes / UNIT_BYTES).max(1)).unwrap_or(u32::MAX);
        let units = Arc::new(Semaphore::new(units_max as usize));
        Self { head: Arc::new(Semaphore::new(1)), units, units_max }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn granted(reservation: Reservation) -> SendPermit {
        match reservation {
            Reservation::Granted(permit) => permit,
            Reservation::Queued(_) => panic!("the budget is exhausted"),
        }
    }

    fn queued(reservation: Reservation) -> BoxFuture<'static, (SendPermit, OwnedSemaphorePermit)> {
        match reservation {
            Reservation::Granted(_) => panic!("the budget is not exhausted"),
            Reservation::Queued(queued) => queued,
        }
    }

    #[test]
    fn permits_are_granted_in_fifo_order_whatever_their_size() {
        let budget = SendBudget::new(64 << 10);
        let first = granted(budget.reserve(Lane::Main, 39 << 10));
        let mut large = queued(budget.reserve(Lane::Main, 30 << 10));
        let mut small = queued(budget.reserve(Lane::Main, 1));
        drop(granted(budget.reserve(Lane::Urgent, 1)));
        assert!((&mut small).now_or_never().is_none() && (&mut large).now_or_never().is_none());
        drop(first);
        // The large request is not enqueued yet.
        assert!((&mut small).now_or_never().is_none());
        let (_large, head) = large.now_or_never().expect("capacity for the large request");
        assert!((&mut small).now_or_never().is_none());
        let third = queued(budget.reserve(Lane::Main, 1));
        drop(head);
        let (_small, head) = small.now_or_never().expect("the small request is the first");
        drop((head, third));
        granted(budget.reserve(Lane::Main, 1));
    }

    #[test]
    fn a_cancelled_reservation_does_not_block_the_queue() {
        let budget = SendBudget::new(64 << 10);
        // A request larger than the budget is sent alone.
        let huge = granted(budget.reserve(Lane::Main, 1 << 30));
        let first = queued(budget.reserve(Lane::Main, 1));
        let second = queued(budget.reserve(Lane::Main, 1));
        drop((first, huge));
        assert!(second.now_or_never().is_some());
    }
}
