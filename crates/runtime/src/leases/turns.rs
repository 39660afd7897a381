//! Lets processes take turns at a lease that several of them keep asking for.
//!
//! The leader sees each release before the other nodes do, so without these rules it would win the lease every time:
//! - A process may release and reacquire a lease freely for [`TURN_TIME`], its *turn*. At the first release after that,
//!   it pauses before it asks again.
//! - A process that has waited for another holder asks only after a short random delay, so the waiters have equal
//!   chances.
//!
//! Each process applies the rules on its own. Nothing about turns is recorded.
//!
//! A queue in the journal would be fairer, but each waiter would have to renew its place.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use catga_host::Host;

/// How long a process may acquire one lease again and again without a pause. It is also the longest pause.
const TURN_TIME: Duration = Duration::from_secs(1);

/// The shortest pause after a turn.
const PAUSE_MIN: Duration = Duration::from_millis(100);

/// The longest random delay of a process that has waited for another holder.
const DELAY_MAX: Duration = Duration::from_millis(40);

/// This process's turn for each lease that it has used lately, by lease name.
#[derive(Default)]
pub(super) struct Turns(BTreeMap<Arc<str>, LeaseTurn>);

/// This process's turn for one lease. All times are readings of the monotonic clock.
#[derive(Default)]
struct LeaseTurn {
    /// When the turn began: the first time that this process acquired the lease after its last pause, or after another
    /// process held it. `None` between turns.
    began_at: Option<Duration>,
    /// This process does not ask for the lease before this time.
    not_before: Duration,
    /// True if this process has seen another holder of the lease, and has not drawn its random delay yet.
    has_waited: bool,
    /// When this process last held or wanted the lease.
    used_at: Duration,
}

impl Turns {
    /// Marks the leases `in_use` as used now, and removes stale entries. An entry is stale once its pause is over and
    /// its lease has been unused for [`PAUSE_MIN`].
    pub(super) fn retain<'a>(&mut self, in_use: impl Iterator<Item = &'a Arc<str>>, now: Duration) {
        for name in in_use {
            self.turn_at(name).used_at = now;
        }
        self.0.retain(|_, turn| now < turn.not_before.max(turn.used_at + PAUSE_MIN));
    }

    /// Notes that this process has acquired the lease `name`. That begins a turn, unless one is running.
    pub(super) fn note_granted(&mut self, name: &Arc<str>, now: Duration) {
        self.turn_at(name).began_at.get_or_insert(now);
    }

    /// Notes that this process has released the lease `name`, by an effect that took `commit_time` to commit. If the
    /// turn has lasted for [`TURN_TIME`], it ends and a pause begins.
    pub(super) fn note_released(&mut self, name: &Arc<str>, commit_time: Duration, now: Duration) {
        let turn = self.turn_at(name);
        turn.used_at = now;

        let is_turn_over = turn.began_at.is_some_and(|began_at| now >= began_at + TURN_TIME);
        if is_turn_over {
            turn.began_at = None;
            // If the journal is slow, the other processes need a longer pause to commit their effects.
            let pause = PAUSE_MIN.max(commit_time * 2).min(TURN_TIME);
            turn.not_before = now + pause;
        }
    }

    /// Notes that another process holds the lease `name`, which ends the turn of this process.
    pub(super) fn note_held_by_other(&mut self, name: &Arc<str>) {
        let turn = self.turn_at(name);
        turn.began_at = None;
        turn.has_waited = true;
    }

    /// Returns when this process may ask for the lease `name`, which is free. If another process has held the lease
    /// since the last call, this adds a new random delay.
    pub(super) fn next_try(&mut self, name: &Arc<str>, host: &dyn Host) -> Duration {
        let turn = self.turn_at(name);
        if std::mem::take(&mut turn.has_waited) {
            let delay = Duration::from_micros(host.random() % DELAY_MAX.as_micros() as u64);
            turn.not_before = turn.not_before.max(host.now() + delay);
        }
        turn.not_before
    }

    fn turn_at(&mut self, name: &Arc<str>) -> &mut LeaseTurn {
        self.0.entry(name.clone()).or_default()
    }
}
