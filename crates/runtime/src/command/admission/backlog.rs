//! Counts the commands that wait or run on this node, and predicts which would miss their deadlines.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::Duration;

use catga_host::Host;
use parking_lot::Mutex;

use super::overload_detector::{CommandCounts, OverloadDetector};
use super::pace::{Sample, ThroughputMeter};
use crate::command::admission::in_flight::{CommandIdentity, InFlightCommands};

/// A command needs a deadline of this many times its estimated wait. The estimate uses the best pace. Without a
/// margin, a slightly slower node would reach each command just after its deadline, and complete none.
const MARGIN: u32 = 2;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);

const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// The commands of this node, from their arrival to their end.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// Up to this many commands, none is rejected early.
    free: usize,
    commands: AtomicUsize,
    /// The commands among them that wait for a permit.
    waiting: AtomicUsize,
    /// The number of calls per identity. Only calls that arrived at a saturated node are tracked.
    identities: Mutex<HashMap<Arc<CommandIdentity>, usize>>,
    /// As in [`CommandCounts`].
    finished: AtomicU64,
    late: AtomicU64,
    rejected: AtomicU64,
    /// The time to the deadline, in microseconds, of the last command that arrived at a saturated node.
    last_remaining: AtomicU64,
    /// In microseconds on the host's clock, like `next_warning`.
    next_sample: AtomicU64,
    next_warning: AtomicU64,
    meters: Mutex<(ThroughputMeter, OverloadDetector)>,
    /// The best pace in commands per second, as `f64` bits; zero unless the node is overloaded and knows its capacity.
    pace: AtomicU64,
}

/// Why a command is rejected at once.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Overload {
    pub(super) commands: usize,
    /// The estimated time to finish these commands.
    pub(super) wait: Duration,
    /// The time until the deadline of the command.
    remaining: Duration,
}

/// Counts a command until it is dropped.
#[derive(Debug)]
pub(super) struct BacklogEntry<'a> {
    backlog: &'a Backlog,
    host: &'a dyn Host,
    /// The deadline; zero until the command has its permit.
    until: Duration,
    identity: Option<Arc<CommandIdentity>>,
    /// True for a retry of a command that is already counted.
    is_repeat: bool,
}

/// Counts a command that waits for a permit until it is dropped.
pub(super) struct WaitingGuard<'a>(&'a Backlog);

impl Backlog {
    /// A `free_backlog` of zero disables overload detection.
    pub(super) fn new(free_backlog: usize) -> Self {
        let free = if free_backlog == 0 { usize::MAX } else { free_backlog };
        Self { free, ..Self::default() }
    }

    /// The threshold is below `free`, since rejections may keep the backlog at that level.
    fn is_saturated(&self) -> bool {
        self.commands.load(Relaxed) > self.free / 2
    }

    /// Adds a command. Calls `identity` only if the node is saturated.
    pub(super) fn enter<'a>(
        &'a self,
        host: &'a dyn Host,
        remaining: Duration,
        in_flight: &InFlightCommands,
        identity: impl FnOnce() -> Option<CommandIdentity>,
    ) -> BacklogEntry<'a> {
        let is_saturated = self.is_saturated();
        let identity = is_saturated.then(identity).flatten().map(Arc::new);
        let is_repeat = identity.as_ref().is_some_and(|identity| {
            let calls = *self
                .identities
                .lock()
                .entry(identity.clone())
                .and_modify(|calls| *calls += 1)
                .or_insert(1);
            calls > 1 || in_flight.contains(identity)
        });
        if !is_repeat {
            self.commands.fetch_add(1, Relaxed);
            if is_saturated {
                self.last_remaining.store(micros(remaining), Relaxed);
            }
        }
        BacklogEntry { backlog: self, host, until: Duration::ZERO, identity, is_repeat }
    }

    /// True if a call with this identity has arrived at a saturated node, and has not ended.
    pub(super) fn contains(&self, identity: &CommandIdentity) -> bool {
        self.identities.lock().contains_key(identity)
    }

    /// Updates the pace, if that is due. `term` returns the term of the leader, and none without a leader.
    pub(super) fn sample(&self, now: Duration, term: impl FnOnce() -> Option<u64>) {
        if !is_due(&self.next_sample, now, SAMPLE_INTERVAL) {
            return;
        }
        let saturated_in = self.is_saturated().then(term).flatten();
        let (meter, detector) = &mut *self.meters.lock();
        let [finished, late, rejected] =
            [&self.finished, &self.late, &self.rejected].map(|count| count.load(Relaxed));
        meter.add(Sample { at: now, finished, saturated_in });
        let is_overloaded =
            detector.add(now, CommandCounts { finished, late, rejected }, saturated_in.is_some());
        let pace = meter.best().filter(|_| is_overloaded);
        self.pace.store(pace.unwrap_or(0.0).to_bits(), Relaxed);
    }

    /// Some if the node is overloaded, and a command that arrives now would not end within `remaining`, or get no
    /// permit within `queue_wait`.
    pub(super) fn overload(&self, remaining: Duration, queue_wait: Duration) -> Option<Overload> {
        let commands = self.commands.load(Relaxed);
        if commands <= self.free {
            return None;
        }
        let pace = Some(f64::from_bits(self.pace.load(Relaxed))).filter(|pace| *pace > 0.0)?;
        let time_of = |commands: usize| Duration::from_secs_f64(commands as f64 / pace);
        let wait = time_of(commands);
        let is_late =
            wait > remaining / MARGIN || time_of(self.waiting.load(Relaxed)) > queue_wait / MARGIN;
        is_late.then_some(Overload { commands, wait, remaining })
    }

    /// Counts a rejection, unless its deadline is far shorter than the deadlines in the backlog. Such commands are
    /// always rejected, so counting them would keep the node overloaded forever.
    pub(super) fn count_rejection(&self, overload: Overload) {
        if micros(overload.remaining) >= self.last_remaining.load(Relaxed) / 2 {
            self.rejected.fetch_add(1, Relaxed);
        }
    }

    /// True once in each [`WARNING_INTERVAL`].
    pub(super) fn is_warning_due(&self, now: Duration) -> bool {
        is_due(&self.next_warning, now, WARNING_INTERVAL)
    }
}

impl<'a> BacklogEntry<'a> {
    pub(super) fn wait(&self) -> Option<WaitingGuard<'a>> {
        (!self.is_repeat).then(|| {
            self.backlog.waiting.fetch_add(1, Relaxed);
            WaitingGuard(self.backlog)
        })
    }

    pub(super) fn got_no_permit(&self) {
        self.backlog.late.fetch_add(u64::from(!self.is_repeat), Relaxed);
    }

    pub(super) fn admitted(mut self, until: Duration) -> Self {
        self.until = until;
        self
    }
}

impl Drop for BacklogEntry<'_> {
    fn drop(&mut self) {
        let backlog = self.backlog;
        if let Some(identity) = &self.identity {
            let mut identities = backlog.identities.lock();
            match identities.get_mut(identity) {
                Some(calls) if *calls > 1 => *calls -= 1,
                _ => drop(identities.remove(identity)),
            }
        }
        if self.is_repeat {
            return;
        }
        if !self.until.is_zero() {
            // Only a saturated node reads the clock.
            let is_late = backlog.is_saturated() && self.host.now() >= self.until;
            let count = if is_late { &backlog.late } else { &backlog.finished };
            count.fetch_add(1, Relaxed);
        }
        backlog.commands.fetch_sub(1, Relaxed);
    }
}

impl Drop for WaitingGuard<'_> {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Relaxed);
    }
}

/// True for one caller in each `interval`.
fn is_due(next: &AtomicU64, now: Duration, interval: Duration) -> bool {
    let advance = |next| (micros(now) >= next).then(|| micros(now + interval));
    next.fetch_update(Relaxed, Relaxed, advance).is_ok()
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}
