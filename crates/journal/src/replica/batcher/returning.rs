//! Delays the next entry until the callers that were just answered have committed again.
//!
//! Callers that send a command as soon as they have the last answer return within microseconds of
//! each other. Without a wait the first ones get small entries of their own, and each entry costs a
//! sync and a round of consensus. Two groups of such callers would take turns forever, each waiting
//! for the sync of the other, so the entry also waits for the callers of the appends in flight.
//!
//! Callers that do not wait for answers gain nothing. So a wait that times out suspends waiting, with exponential
//! backoff.

use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use catga_host::{BoxFuture, Host};

use crate::failpoints::Failpoint;

/// The minimum number of callers to wait for. The entries of fewer callers are cheap, and overlap in the log.
const CALLERS_MIN: usize = 4;

/// Groups are merged up to this size. Larger ones keep the processor busy during each other's sync.
const MERGED_MAX: usize = 128;

/// The longest wait for callers after their answer. No wait is longer than the last append took.
const WAIT_MAX: Duration = Duration::from_millis(2);

/// The number of entries that are proposed without a wait after a wait has timed out. It grows by [`PAUSE_FACTOR`].
const PAUSE_MIN: u32 = 64;
const PAUSE_MAX: u32 = 16_384;
const PAUSE_FACTOR: u32 = 4;

/// The number of successful waits that resets the backoff. They save about as much time as one timeout costs, since
/// the host's timer may be a millisecond late.
const SUCCESSES_MIN: u32 = 32;

/// Counts the answered callers that have not committed again.
pub(super) struct ReturningCallers {
    host: Arc<dyn Host>,
    /// The total number of answered effects.
    answered: u64,
    /// The number of answered callers that have not committed again.
    missing: usize,
    /// True if `missing` has reached [`CALLERS_MIN`] since it was last zero at a proposal.
    are_many: bool,
    answered_at: Duration,
    /// How long the last append took; zero for a log that appends at once.
    append_time: Duration,
    /// Set while an entry waits, with the time at which it ends.
    timer: Option<(Duration, BoxFuture<'static, ()>)>,
    /// The number of entries that are still to be proposed without a wait.
    pause: u32,
    next_pause: u32,
    /// The successful waits since the last one that expired.
    successes: u32,
}

impl ReturningCallers {
    pub(super) fn new(host: Arc<dyn Host>) -> Self {
        Self {
            host,
            answered: 0,
            missing: 0,
            are_many: false,
            answered_at: Duration::ZERO,
            append_time: Duration::ZERO,
            timer: None,
            pause: 0,
            next_pause: PAUSE_MIN,
            successes: 0,
        }
    }

    pub(super) fn now(&self) -> Duration {
        self.host.now()
    }

    /// Notes that an append which began at `start` has returned.
    pub(super) fn append_returned(&mut self, start: Duration) {
        self.append_time = self.now().saturating_sub(start);
    }

    /// Notes the total number of `answered` effects, and the number that have `arrived` since the
    /// last call.
    pub(super) fn update(&mut self, answered: u64, arrived: usize) {
        let new = answered - std::mem::replace(&mut self.answered, answered);
        if self.pause > 0 || self.append_time.is_zero() {
            return self.forget();
        }
        if new > 0 {
            let now = self.now();
            if now >= self.callers_deadline() && self.timer.is_none() {
                self.forget();
            }
            self.missing += usize::try_from(new).unwrap_or_default();
            self.are_many |= self.missing >= CALLERS_MIN;
            self.answered_at = now;
        }
        self.missing = self.missing.saturating_sub(arrived);
    }

    /// Ready when the `waiting` effects should be proposed. `in_flight` is the number of effects in pending appends.
    pub(super) fn poll_returned(
        &mut self,
        cx: &mut Context<'_>,
        waiting: usize,
        in_flight: usize,
    ) -> Poll<()> {
        let merges = in_flight > 0 && waiting + self.missing + in_flight <= MERGED_MAX;
        if !self.are_many || (self.missing == 0 && !merges) {
            // The timer may be late.
            if self.timer.is_some() && self.now() >= self.callers_deadline() {
                self.expire();
            }
            return Poll::Ready(());
        }
        let deadline =
            if merges { self.answered_at + self.append_time } else { self.callers_deadline() };
        loop {
            let now = self.now();
            if now >= deadline {
                self.expire();
                return Poll::Ready(());
            }
            // Each answer moves the deadline. A timer for an earlier deadline is replaced when it fires.
            self.timer.take_if(|(end, _)| *end <= now || *end > deadline);
            let start = || (deadline, self.host.sleep(deadline - now));
            let (end, timer) = self.timer.get_or_insert_with(start);
            ready!(timer.as_mut().poll(cx));
            *end = Duration::ZERO;
        }
    }

    /// When the missing callers are no longer expected.
    fn callers_deadline(&self) -> Duration {
        self.answered_at + self.append_time.min(WAIT_MAX)
    }

    /// Notes that the waiting effects were proposed.
    pub(super) fn proposed(&mut self) {
        self.are_many &= self.missing > 0;
        self.pause = self.pause.saturating_sub(1);
        if self.timer.take().is_some() {
            self.successes = self.successes.saturating_add(1);
        }
    }

    /// Stops expecting the missing callers, and backs off if a wait for them has timed out.
    fn expire(&mut self) {
        self.forget();
        if self.timer.take().is_none() || Failpoint::WaitNeverGivenUp.is_active() {
            return;
        }
        if std::mem::take(&mut self.successes) >= SUCCESSES_MIN {
            self.next_pause = PAUSE_MIN;
        }
        self.pause = self.next_pause;
        self.next_pause = (self.next_pause * PAUSE_FACTOR).min(PAUSE_MAX);
    }

    fn forget(&mut self) {
        self.missing = 0;
        self.are_many = false;
    }
}
