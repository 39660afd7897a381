//! [`Time`] says when a work item is due, and [`Now`] has the current values of the clocks to compare it with.
//!
//! A duration, such as "in 5 minutes", is measured in *journal time*. The leaders advance journal time with their
//! monotonic clocks, so setting a wall clock neither fires nor delays such a *timer*. A date, such as "on Monday at
//! 3:00", follows the wall clock, but only after the other members have confirmed that clock.

use std::time::Duration;

use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{Due, Fault, Timestamp};
use prost::{Enumeration, Message};

use crate::base::context::not_reached;
use crate::command::Commands;
use crate::command::forward::{LeaderClocks, clocks_of_leader};

/// The longest sleep before the wall clock is read again, since the clock may be set during the sleep.
pub(crate) const WALL_CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// The clock against which a [`Time`] is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Enumeration)]
pub(crate) enum Clock {
    /// The work item is due at once. [`Time::ms`] is then a journal time that serves only to sort the items.
    Ready = 0,
    /// Journal time, for timers.
    Journal = 1,
    /// The wall clock, for dates.
    Wall = 2,
}

impl Clock {
    pub(crate) const ALL: [Self; 3] = [Self::Ready, Self::Journal, Self::Wall];

    /// The name of the clock in the keys of *pointers*, the records by which the scheduler finds due work items.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::Journal => "timer",
            Self::Wall => "date",
        }
    }
}

/// A due time on one clock.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct Time {
    #[prost(enumeration = "Clock", tag = "1")]
    clock: i32,
    #[prost(uint64, tag = "2")]
    pub(crate) ms: u64,
    /// The offset that the node had applied when it set this timer. Each [downtime](super::downtime) (a period in which
    /// no node ran) after that offset makes the timer due earlier. `None` if downtimes do not affect this time.
    #[prost(uint64, optional, tag = "3")]
    pub(crate) set_after: Option<u64>,
    /// How far below zero the time really is, if downtimes have subtracted more than `ms` had. For example, 5 s minus a
    /// downtime of 8 s gives `ms = 0` and `below_zero_ms = 3000`. This keeps such timers in their order.
    #[prost(uint64, tag = "4")]
    pub(crate) below_zero_ms: u64,
}

impl Time {
    pub(crate) fn new(clock: Clock, ms: u64) -> Self {
        Self { clock: clock.into(), ms, set_after: None, below_zero_ms: 0 }
    }

    /// The time in milliseconds, which may be negative after a downtime.
    pub(crate) fn signed_ms(self) -> i128 {
        i128::from(self.ms) - i128::from(self.below_zero_ms)
    }

    /// Sleeps until this time should be checked again. It need not be due then.
    pub(crate) async fn wait(self, commands: &Commands) {
        match Now::of(commands).sleep_before(self) {
            // The date has come by this node's clock, so only the confirmation of that clock can be missing.
            Duration::ZERO if self.clock() == Clock::Wall => commands.clock.confirm_wall().await,
            wait => commands.node.host.sleep(wait).await,
        }
    }
}

/// One reading of the journal time and the wall clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Now {
    /// A journal time that has certainly been reached. It decides which timers are due.
    pub(crate) journal_ms: u64,
    /// The latest journal time that the leader may have reached. New timers count from it, so that none fires early.
    latest_journal_ms: u64,
    pub(crate) wall: Timestamp,
    /// True if the members have confirmed the wall clock. Otherwise no wall time is due.
    pub(crate) is_wall_confirmed: bool,
    /// The offset up to which this node has applied the journal.
    applied: u64,
}

impl Now {
    /// Reads the clocks of this node.
    pub(crate) fn of(commands: &Commands) -> Self {
        let (journal_ms, latest_journal_ms) = commands.balancer.journal_times_ms().into_inner();
        let wall_ms = commands.node.host.wall_ms();
        Self {
            journal_ms,
            latest_journal_ms,
            wall: Timestamp::from_millis(wall_ms),
            is_wall_confirmed: commands.clock.is_wall_confirmed(wall_ms),
            applied: commands.node.journal.applied().get().0,
        }
    }

    /// Reads the clocks of this node and of the leader, and returns the later value of each.
    ///
    /// A follower must ask the leader in order to know what is due, since its own journal time can lag without bound.
    pub(crate) async fn at_least_the_leaders(commands: &Commands) -> Result<Self, Fault> {
        let node = &commands.node;
        let own = Self::of(commands);
        let Some(peers) = node.peers.as_deref() else { return Ok(own) };
        if node.leads() {
            return Ok(own);
        }

        let no_leader = || not_reached("the leader");
        let leader = node.journal.leadership().leader.ok_or_else(no_leader)?;
        let LeaderClocks { journal_ms, wall_ms } =
            clocks_of_leader(peers, &leader).await.ok_or_else(no_leader)?;
        let wall = own.wall.max(Timestamp::from_millis(wall_ms));
        Ok(Self { journal_ms: own.journal_ms.max(journal_ms), wall, ..own })
    }

    /// The time of a work item that is due at once.
    pub(crate) fn ready(self) -> Time {
        Time::new(Clock::Ready, self.journal_ms)
    }

    /// The journal time after `wait`. A downtime does not make this time due earlier; for a timer that should count
    /// downtimes, use [`time_of`](Self::time_of).
    pub(crate) fn after(self, wait: Duration) -> Time {
        // Add a millisecond, since `latest_journal_ms` is rounded down and the timer must not fire early.
        let wait_ms = u64::try_from(wait.as_nanos().div_ceil(1_000_000) + 1).unwrap_or(u64::MAX);
        Time::new(Clock::Journal, self.latest_journal_ms.saturating_add(wait_ms))
    }

    /// Converts the duration or the date that the program has given to a due time.
    pub(crate) fn time_of(self, due: Due) -> Time {
        match due {
            Due::After(wait) if Failpoint::TimerByWallClock.is_active() => {
                Time::new(Clock::Wall, self.wall_at(self.after(wait)).as_millis())
            }
            Due::After(wait) if !wait.is_zero() => {
                Time { set_after: Some(self.applied), ..self.after(wait) }
            }
            // The date is in the future, or may be: a wall clock that is not confirmed may be ahead.
            Due::At(time) if time > self.wall || !self.is_wall_confirmed => {
                Time::new(Clock::Wall, time.as_millis())
            }
            // No wait, or a date that has passed.
            _ => self.ready(),
        }
    }

    /// True if `time` is due.
    pub(crate) fn has_reached(self, time: Time) -> bool {
        match time.clock() {
            Clock::Ready => true,
            Clock::Journal => time.ms <= self.journal_ms,
            Clock::Wall => self.is_wall_confirmed && time.ms <= self.wall.as_millis(),
        }
    }

    /// How long to sleep before `time` is checked again.
    ///
    /// It is zero for a date that has passed, even if that date is not due because the wall clock is not confirmed.
    pub(crate) fn sleep_before(self, time: Time) -> Duration {
        let remaining = Duration::from_millis(time.ms.saturating_sub(self.ms_on(time.clock())));
        match time.clock() {
            Clock::Ready => Duration::ZERO,
            Clock::Journal => remaining,
            Clock::Wall => remaining.min(WALL_CHECK_INTERVAL),
        }
    }

    /// How long ago `time` was, or zero if it lies in the future.
    pub(crate) fn since(self, time: Time) -> Duration {
        Duration::from_millis(self.ms_on(time.clock()).saturating_sub(time.ms))
    }

    /// The wall time at which `time` is due, assuming no downtime until then.
    pub(crate) fn wall_at(self, time: Time) -> Timestamp {
        // This is `wall + (time - now)`. The addition comes first, since the difference may be negative.
        let sum_ms = self.wall.as_millis().saturating_add(time.ms);
        let sum_ms = sum_ms.saturating_sub(time.below_zero_ms);
        Timestamp::from_millis(sum_ms.saturating_sub(self.ms_on(time.clock())))
    }

    /// The reading of `clock`.
    fn ms_on(self, clock: Clock) -> u64 {
        if clock == Clock::Wall { self.wall.as_millis() } else { self.journal_ms }
    }
}
