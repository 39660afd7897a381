use std::time::Duration;

use catga_core::{Due, Fault, Timestamp};
use catga_journal::failpoints::Failpoint;
use prost::{Enumeration, Message};

use crate::base::context::not_reached;
use crate::command::Commands;
use crate::command::forward::clocks_of_leader;

/// The longest sleep before a wall clock is read again, since it may be set meanwhile.
pub(crate) const WALL_CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// The clock against which a [`Time`] is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Enumeration)]
pub(crate) enum Clock {
    /// Always due. The journal time serves only as a sort key.
    Ready = 0,
    Journal = 1,
    Wall = 2,
}

impl Clock {
    pub(crate) const ALL: [Self; 3] = [Self::Ready, Self::Journal, Self::Wall];

    /// The name of the clock in pointer keys.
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
    /// For a timer that counts [downtimes](super::downtime): the applied offset when it was set.
    #[prost(uint64, optional, tag = "3")]
    pub(crate) set_after: Option<u64>,
    /// How far a downtime has moved the time below zero, so that such timers keep their order.
    #[prost(uint64, tag = "4")]
    pub(crate) below_zero_ms: u64,
}

impl Time {
    pub(crate) fn new(clock: Clock, ms: u64) -> Self {
        Self { clock: clock.into(), ms, set_after: None, below_zero_ms: 0 }
    }

    /// The time, which may be negative after a downtime.
    pub(crate) fn signed_ms(self) -> i128 {
        i128::from(self.ms) - i128::from(self.below_zero_ms)
    }

    /// Sleeps until this time should be checked again.
    pub(crate) async fn wait(self, commands: &Commands) {
        match Now::of(commands).sleep_before(self) {
            Duration::ZERO if self.clock() == Clock::Wall => commands.clock.confirm_wall().await,
            wait => commands.node.host.sleep(wait).await,
        }
    }
}

/// One reading of both clocks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Now {
    pub(crate) journal_ms: u64,
    /// The leader may have reached this journal time already.
    latest_journal_ms: u64,
    pub(crate) wall: Timestamp,
    /// True if the members have confirmed the wall clock. Otherwise no wall time is due.
    pub(crate) is_wall_confirmed: bool,
    applied: u64,
}

impl Now {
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

    /// The later of this node's reading and the leader's. The journal time of a follower lags without bound.
    pub(crate) async fn at_least_the_leaders(commands: &Commands) -> Result<Self, Fault> {
        let node = &commands.node;
        let own = Self::of(commands);
        let Some(peers) = node.peers.as_deref().filter(|_| !node.leads()) else { return Ok(own) };
        let unknown = || not_reached("the leader");
        let leader = node.journal.leadership().leader.ok_or_else(unknown)?;
        let (journal_ms, wall_ms) = clocks_of_leader(peers, &leader).await.ok_or_else(unknown)?;
        let wall = own.wall.max(Timestamp::from_millis(wall_ms));
        Ok(Self { journal_ms: own.journal_ms.max(journal_ms), wall, ..own })
    }

    pub(crate) fn ready(self) -> Time {
        Time::new(Clock::Ready, self.journal_ms)
    }

    pub(crate) fn after(self, wait: Duration) -> Time {
        // The reading is rounded down, so add a millisecond: the timer must not fire early.
        let wait_ms = u64::try_from(wait.as_nanos().div_ceil(1_000_000) + 1).unwrap_or(u64::MAX);
        Time::new(Clock::Journal, self.latest_journal_ms.saturating_add(wait_ms))
    }

    pub(crate) fn time_of(self, due: Due) -> Time {
        match due {
            Due::After(wait) if Failpoint::TimerByWallClock.is_active() => {
                Time::new(Clock::Wall, self.wall_at(self.after(wait)).as_millis())
            }
            Due::After(wait) if !wait.is_zero() => {
                Time { set_after: Some(self.applied), ..self.after(wait) }
            }
            Due::At(time) if time > self.wall || !self.is_wall_confirmed => {
                Time::new(Clock::Wall, time.as_millis())
            }
            _ => self.ready(),
        }
    }

    pub(crate) fn has_reached(self, time: Time) -> bool {
        match time.clock() {
            Clock::Ready => true,
            Clock::Journal => time.ms <= self.journal_ms,
            Clock::Wall => self.is_wall_confirmed && time.ms <= self.wall.as_millis(),
        }
    }

    /// How long to sleep before `time` is checked again.
    pub(crate) fn sleep_before(self, time: Time) -> Duration {
        let remaining = Duration::from_millis(time.ms.saturating_sub(self.ms_on(time.clock())));
        match time.clock() {
            Clock::Ready => Duration::ZERO,
            Clock::Journal => remaining,
            Clock::Wall => remaining.min(WALL_CHECK_INTERVAL),
        }
    }

    pub(crate) fn since(self, time: Time) -> Duration {
        Duration::from_millis(self.ms_on(time.clock()).saturating_sub(time.ms))
    }

    /// The wall time at which `time` is due, assuming no downtime until then.
    pub(crate) fn wall_at(self, time: Time) -> Timestamp {
        let sum = self.wall.as_millis().saturating_add(time.ms);
        let sum = sum.saturating_sub(time.below_zero_ms);
        Timestamp::from_millis(sum.saturating_sub(self.ms_on(time.clock())))
    }

    fn ms_on(self, clock: Clock) -> u64 {
        if clock == Clock::Wall { self.wall.as_millis() } else { self.journal_ms }
    }
}
