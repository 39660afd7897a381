use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;

use crate::{BoxFuture, Elapsed, Host};

/// The shortest time between two sweeps, however close the deadlines are.
const GRANULARITY: Duration = Duration::from_millis(1);

/// Deadlines of many futures, watched by one task with one timer.
///
/// Nearly all futures end long before their deadline, so a timer for each would be wasted. Instead,
/// each future registers its deadline in a table; the watcher sleeps until the earliest one and
/// then sweeps the whole table, which is rare.
///
/// If the watcher ends, as it does with its node, each future gets its own timer.
pub struct Deadlines {
    host: Arc<dyn Host>,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    /// Grows to the peak number of concurrent deadlines, which the callers bound.
    slots: Vec<DeadlineSlot>,
    free: Vec<usize>,
    /// A lower bound of all deadlines. It may be stale, because removing a deadline does not update it.
    next: Option<Duration>,
    watcher: Option<Waker>,
    /// True once the watcher has ended.
    closed: bool,
}

enum DeadlineSlot {
    Free,
    Waiting {
        until: Duration,
        waker: Waker,
    },
    /// The deadline has passed.
    Due,
}

impl Deadlines {
    /// Deadlines on the clock of `host`. A task must run [`watch`](Self::watch).
    pub fn new(host: Arc<dyn Host>) -> Arc<Self> {
        Arc::new(Self { host, table: Mutex::default() })
    }

    /// Ends with `future`, or with [`Elapsed`] soon after the host's clock has reached `until`.
    ///
    /// As with [`timeout`](crate::timeout), a future that is ready wins even if the deadline has passed.
    pub fn by<F: Future>(&self, until: Duration, future: F) -> ByDeadline<'_, F> {
        ByDeadline { future, wait: Wait { deadlines: self, until, state: WaitState::New } }
    }

    /// Expires deadlines until the returned future is dropped.
    pub fn watch(self: Arc<Self>) -> impl Future<Output = ()> + Send + 'static {
        Watch { deadlines: self, timer: None, not_before: Duration::ZERO }
    }

    /// Wakes the futures whose deadline has passed.
    fn sweep(&self, now: Duration) {
        let mut due = Vec::new();
        let mut table = self.table.lock();
        let mut next = None;
        for slot in &mut table.slots {
            match slot {
                DeadlineSlot::Waiting { until, .. } if *until <= now => {
                    if let DeadlineSlot::Waiting { until, waker } =
                        std::mem::replace(slot, DeadlineSlot::Due)
                    {
                        due.push((until, waker));
                    }
                }
                DeadlineSlot::Waiting { until, .. } => {
                    next = Some(next.map_or(*until, |next: Duration| next.min(*until)));
                }
                DeadlineSlot::Free | DeadlineSlot::Due => {}
            }
        }
        table.next = next;
        drop(table);
        // Wakes in deadline order, as separate timers would.
        due.sort_by_key(|(until, _)| *until);
        due.into_iter().for_each(|(_, waker)| waker.wake());
    }

    fn close(&self) {
        let mut table = self.table.lock();
        table.closed = true;
        let wakers: Vec<_> = table.slots.iter().filter_map(DeadlineSlot::waker).cloned().collect();
        drop(table);
        wakers.into_iter().for_each(Waker::wake);
    }
}

impl DeadlineSlot {
    fn waker(&self) -> Option<&Waker> {
        match self {
            Self::Waiting { waker, .. } => Some(waker),
            Self::Free | Self::Due => None,
        }
    }
}

impl Table {
    /// Registers a deadline. Returns its slot, and the watcher if it must wake earlier; None if the watcher
    /// has ended.
    fn insert(&mut self, until: Duration, waker: &Waker) -> Option<(usize, Option<Waker>)> {
        if self.closed {
            return None;
        }
        let waiting = DeadlineSlot::Waiting { until, waker: waker.clone() };
        let slot = match self.free.pop() {
            Some(slot) => {
                self.slots[slot] = waiting;
                slot
            }
            None => {
                self.slots.push(waiting);
                self.slots.len() - 1
            }
        };
        if self.next.is_some_and(|next| next <= until) {
            return Some((slot, None));
        }
        self.next = Some(until);
        Some((slot, self.watcher.take()))
    }

    fn remove(&mut self, slot: usize) {
        self.slots[slot] = DeadlineSlot::Free;
        self.free.push(slot);
    }
}

impl fmt::Debug for Deadlines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let table = self.table.lock();
        f.debug_struct("Deadlines")
            .field("waiting", &(table.slots.len() - table.free.len()))
            .field("next", &table.next)
            .finish_non_exhaustive()
    }
}

/// The future of [`Deadlines::watch`].
struct Watch {
    deadlines: Arc<Deadlines>,
    /// The running timer and when it ends.
    timer: Option<(Duration, BoxFuture<'static, ()>)>,
    not_before: Duration,
}

impl Future for Watch {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let this = &mut *self;
        loop {
            let mut table = this.deadlines.table.lock();
            table.watcher = Some(cx.waker().clone());
            let next = table.next;
            drop(table);
            let Some(next) = next else {
                this.timer = None;
                return Poll::Pending;
            };
            let host = &this.deadlines.host;
            let next = next.max(this.not_before);
            let timer = match &mut this.timer {
                Some((until, timer)) if *until == next => timer,
                timer => {
                    let sleep = host.sleep(next.saturating_sub(host.now()));
                    &mut timer.insert((next, sleep)).1
                }
            };
            if timer.as_mut().poll(cx).is_pending() {
                return Poll::Pending;
            }
            this.timer = None;
            let now = host.now();
            this.not_before = now + GRANULARITY;
            this.deadlines.sweep(now);
        }
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.deadlines.close();
    }
}

pin_project_lite::pin_project! {
    /// The future of [`Deadlines::by`].
    #[must_use = "futures do nothing unless polled"]
    pub struct ByDeadline<'d, F> {
        #[pin]
        future: F,
        wait: Wait<'d>,
    }
}

struct Wait<'d> {
    deadlines: &'d Deadlines,
    until: Duration,
    state: WaitState,
}

enum WaitState {
    New,
    Registered(usize),
    /// The watcher has ended.
    OwnTimer(BoxFuture<'static, ()>),
}

impl<F: Future> Future for ByDeadline<'_, F> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        match this.future.poll(cx) {
            Poll::Ready(output) => Poll::Ready(Ok(output)),
            Poll::Pending if this.wait.poll(cx).is_ready() => Poll::Ready(Err(Elapsed)),
            Poll::Pending => Poll::Pending,
        }
    }
}

impl Wait<'_> {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        match &mut self.state {
            WaitState::New => {
                let mut table = self.deadlines.table.lock();
                let Some((slot, watcher)) = table.insert(self.until, cx.waker()) else {
                    drop(table);
                    return self.start_own_timer(cx);
                };
                drop(table);
                self.state = WaitState::Registered(slot);
                watcher.into_iter().for_each(Waker::wake);
                Poll::Pending
            }
            WaitState::Registered(slot) => {
                let mut table = self.deadlines.table.lock();
                let closed = table.closed;
                match &mut table.slots[*slot] {
                    DeadlineSlot::Waiting { .. } if closed => {}
                    DeadlineSlot::Waiting { waker, .. } => {
                        waker.clone_from(cx.waker());
                        return Poll::Pending;
                    }
                    DeadlineSlot::Due | DeadlineSlot::Free => return Poll::Ready(()),
                }
                table.remove(*slot);
                drop(table);
                self.start_own_timer(cx)
            }
            WaitState::OwnTimer(sleep) => sleep.as_mut().poll(cx),
        }
    }

    #[cold]
    fn start_own_timer(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let host = &self.deadlines.host;
        let mut sleep = host.sleep(self.until.saturating_sub(host.now()));
        let poll = sleep.as_mut().poll(cx);
        self.state = WaitState::OwnTimer(sleep);
        poll
    }
}

impl Drop for Wait<'_> {
    fn drop(&mut self) {
        if let WaitState::Registered(slot) = self.state {
            self.deadlines.table.lock().remove(slot);
        }
    }
}

impl<F> fmt::Debug for ByDeadline<'_, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ByDeadline").field("until", &self.wait.until).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;
    use crate::TokioHost;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn start() -> (Arc<dyn Host>, Arc<Deadlines>, crate::Task) {
        let host: Arc<dyn Host> = Arc::new(TokioHost::current());
        let deadlines = Deadlines::new(host.clone());
        let task = host.spawn("deadlines", Box::pin(deadlines.clone().watch()));
        (host, deadlines, task)
    }

    #[tokio::test(start_paused = true)]
    async fn each_future_ends_at_its_own_deadline() {
        let (host, deadlines, _task) = start();
        assert_eq!(deadlines.by(Duration::ZERO, ready(7)).await, Ok(7));
        let wait = async |until| {
            assert!(deadlines.by(until, pending::<()>()).await.is_err());
            host.now()
        };
        let (late, soon, middle) = tokio::join!(wait(ms(70)), wait(ms(10)), wait(ms(30)));
        for (ended, until) in [(soon, ms(10)), (middle, ms(30)), (late, ms(70))] {
            assert!(ended >= until && ended <= until + ms(3), "{until:?} ended at {ended:?}");
        }
        let table = deadlines.table.lock();
        assert_eq!(table.free.len(), table.slots.len());
    }

    #[tokio::test(start_paused = true)]
    async fn an_earlier_deadline_wakes_the_watcher() {
        let (host, deadlines, _task) = start();
        {
            let far = std::pin::pin!(deadlines.by(ms(10_000), pending::<()>()));
            let mut far = far;
            assert!(poll_once(far.as_mut()).await.is_pending());
            tokio::task::yield_now().await;
            assert!(deadlines.by(ms(5), pending::<()>()).await.is_err());
            assert!(host.now() < ms(10), "{:?}", host.now());
        }
        // The watcher still sleeps for the dropped deadline, and the next one is on time.
        let until = host.now() + ms(5);
        assert!(deadlines.by(until, pending::<()>()).await.is_err());
        assert!(host.now() < until + ms(3));
    }

    #[tokio::test(start_paused = true)]
    async fn a_deadline_is_met_after_the_watcher_has_ended() {
        let (host, deadlines, task) = start();
        let end = async {
            tokio::task::yield_now().await;
            task.abort();
            task.await
        };
        let (waited, _) = tokio::join!(deadlines.by(ms(20), pending::<()>()), end);
        assert!(waited.is_err());
        assert!(deadlines.by(ms(40), pending::<()>()).await.is_err());
        assert!(host.now() >= ms(40));
    }

    async fn poll_once<F: Future>(mut future: Pin<&mut F>) -> Poll<F::Output> {
        std::future::poll_fn(|cx| Poll::Ready(future.as_mut().poll(cx))).await
    }
}
