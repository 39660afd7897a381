//! Lets the [parked](super::waiting_room) work items of one circuit breaker or rate limit go on, one *turn* for each
//! call that it can admit. Urgent items get the turns first.
//!
//! A turn reserves nothing: the item still passes the breaker or the limit when it makes its call. So an item that was
//! discarded, or no longer makes that call, wastes no token.

use std::sync::Arc;
use std::time::Duration;

use catga_host::{Host, timeout};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};

/// After so many turns of urgent work items in a row, another item gets one.
const URGENT_STREAK_MAX: u32 = 4;

/// Returns the time until the next turn, or zero if it may be granted now.
type Pace = Box<dyn Fn(Granted) -> Duration + Send + Sync>;

/// Grants the turns at one circuit breaker or rate limit.
pub(crate) struct Turnstile {
    pace: Pace,
    state: Mutex<State>,
    /// One permit for the ordinary waiters, and one for the urgent ones. So each class is served in FIFO order.
    heads: [Semaphore; 2],
    changed: Notify,
}

#[derive(Default)]
struct State {
    unused: u32,
    /// When the last turn was granted, on the host's clock.
    last_at: Duration,
    /// The numbers of ordinary and of urgent waiters.
    waiters: [u32; 2],
    /// The turns that urgent work items have had in a row while others waited.
    urgent_streak: u32,
}

/// The turns that were granted so far.
#[derive(Clone, Copy)]
pub(crate) struct Granted {
    /// The number of work items that have a turn, and have not reached their call yet.
    pub(crate) unused: u32,
    pub(crate) since_last: Duration,
}

/// The permission of one work item to try its call. It is dropped at that call, or when the worker ends.
#[derive(Debug)]
pub(crate) struct Turn(Arc<Turnstile>);

/// Counts a caller of [`Turnstile::turn`] while it waits.
struct Waiter<'a> {
    turnstile: &'a Turnstile,
    class: usize,
}

impl Turnstile {
    pub(crate) fn new(pace: impl Fn(Granted) -> Duration + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self {
            pace: Box::new(pace),
            state: Mutex::default(),
            heads: [Semaphore::new(1), Semaphore::new(1)],
            changed: Notify::new(),
        })
    }

    /// Waits for a turn.
    pub(crate) async fn turn(self: &Arc<Self>, host: &dyn Host, is_urgent: bool) -> Turn {
        let class = usize::from(is_urgent);
        self.state.lock().waiters[class] += 1;
        let _waiter = Waiter { turnstile: self, class };
        let _head = self.heads[class].acquire().await;
        loop {
            let changed = self.changed.notified();
            match self.try_grant(host.now(), is_urgent) {
                Ok(()) => return Turn(Arc::clone(self)),
                Err(Some(wait)) => _ = timeout(host, wait, changed).await,
                Err(None) => changed.await,
            }
        }
    }

    /// Counts a new turn. Otherwise returns the time until the next one, or `None` if the other class comes first.
    fn try_grant(&self, now: Duration, is_urgent: bool) -> Result<(), Option<Duration>> {
        let mut state = self.state.lock();
        let since_last = now.saturating_sub(state.last_at);
        let wait = (self.pace)(Granted { unused: state.unused, since_last });
        if !wait.is_zero() {
            return Err(Some(wait));
        }

        let is_contested = state.waiters[usize::from(!is_urgent)] > 0;
        let are_urgent_next = state.urgent_streak < URGENT_STREAK_MAX;
        if is_contested && is_urgent != are_urgent_next {
            return Err(None);
        }
        state.urgent_streak = if is_urgent && is_contested { state.urgent_streak + 1 } else { 0 };
        state.unused += 1;
        state.last_at = now;
        Ok(())
    }

    /// True if a work item waits for a turn.
    pub(crate) fn has_waiters(&self) -> bool {
        self.state.lock().waiters != [0, 0]
    }

    /// Makes the waiters ask again, since the next turn may have come earlier than they were told.
    pub(crate) fn wake(&self) {
        self.changed.notify_waiters();
    }
}

catga_vocabulary::debug_struct!(Turnstile, |turnstile| has_waiters: turnstile.has_waiters());

impl Turn {
    pub(super) fn is_at(&self, turnstile: &Arc<Turnstile>) -> bool {
        Arc::ptr_eq(&self.0, turnstile)
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.0.state.lock().unused -= 1;
        self.0.wake();
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.turnstile.state.lock().waiters[self.class] -= 1;
        self.turnstile.wake();
    }
}
