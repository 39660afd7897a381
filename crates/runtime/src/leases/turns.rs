//! Spreads a lease that several processes keep asking for. The leader sees a release first, and would win each time.
//!
//! So a process that has used a name for a while pauses before it asks again, and the others ask after random delays.

use std::sync::Arc;
use std::time::Duration;

use catga_core::sorted::VecMap;
use catga_host::Host;

/// How long a process may take one lease again and again without a pause.
const TURN: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(100);

/// The longest delay of a process that has waited for another one.
const DELAY_MAX: Duration = Duration::from_millis(40);

/// The names that this process has used lately.
#[derive(Default)]
pub(super) struct Turns(VecMap<Arc<str>, Turn>);

#[derive(Default)]
struct Turn {
    /// The first grant since the last pause.
    began: Option<Duration>,
    not_before: Duration,
    /// True if another process held the lease at the last look.
    has_waited: bool,
    used_at: Duration,
}

impl Turns {
    /// Forgets all names that are not `used`, once their pause is over.
    pub(super) fn keep<'a>(&mut self, used: impl Iterator<Item = &'a Arc<str>>, now: Duration) {
        used.for_each(|name| self.of(name).used_at = now);
        self.0.retain(|_, turn| now < turn.not_before.max(turn.used_at + PAUSE));
    }

    pub(super) fn granted(&mut self, name: &Arc<str>, now: Duration) {
        self.of(name).began.get_or_insert(now);
    }

    /// The others need longer for their effects if the release `took` long.
    pub(super) fn released(&mut self, name: &Arc<str>, took: Duration, now: Duration) {
        let turn = self.of(name);
        turn.used_at = now;
        if turn.began.take_if(|began| now >= *began + TURN).is_some() {
            turn.not_before = now + PAUSE.max(took * 2).min(TURN);
        }
    }

    pub(super) fn held_by_other(&mut self, name: &Arc<str>) {
        let turn = self.of(name);
        (turn.began, turn.has_waited) = (None, true);
    }

    /// When this process may ask for the lease `name`, which is free.
    pub(super) fn next_try(&mut self, name: &Arc<str>, host: &dyn Host) -> Duration {
        let turn = self.of(name);
        if std::mem::take(&mut turn.has_waited) {
            let delay = Duration::from_micros(host.random() % DELAY_MAX.as_micros() as u64);
            turn.not_before = turn.not_before.max(host.now() + delay);
        }
        turn.not_before
    }

    fn of(&mut self, name: &Arc<str>) -> &mut Turn {
        self.0.entry(name.clone()).or_default()
    }
}
