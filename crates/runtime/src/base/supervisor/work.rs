//! [`Work`], the handle through which a piece of background work, such as a subscriber, reports to the supervisor.
//!
//! The code that drives the work reports whether items (such as events) are waiting, when the work advances, and when
//! it cannot reach what it needs. From these reports, this file derives the findings `work-stalled` and `work-failing`.
//! The methods that run the program's code are in [`attempt`](super::attempt).
//!
//! Work is *due* while it has something to do. The "clock" below measures how long it has been due without advancing.
//!
//! | state | event | next state |
//! |---|---|---|
//! | idle | an item waits, or an attempt begins | due; the clock starts |
//! | due or stalled | the work advances | due; the clock starts again |
//! | due | the clock or the age of an attempt reaches `limits.stall_wait` | stalled |
//! | due or stalled | no item waits, and no attempt runs | idle |
//! | any | [`Work::failed`] | in an outage, which counts as due |
//! | in an outage | the work advances, or [`Work::recovered`] | due or idle |

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::Duration;

use catga_host::Backoff;
use parking_lot::Mutex;

use super::progress::{Progress, WorkOutage};
use super::suspects::PROBATION_ATTEMPTS;
use super::{Supervisor, WorkKind};
use crate::base::telemetry::Timed;
use crate::{Finding, FindingCode};

/// The delays between the tries during an outage. They stay short, because all items of the work wait meanwhile.
const OUTAGE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));

/// The number of failures between two log lines for the same outage. With the longest delay, that is about a minute.
const LOG_INTERVAL: u32 = 16;

/// The handle of one piece of background work, such as one subscriber or all jobs of one command.
#[derive(Clone, Debug)]
pub(crate) struct Work(pub(super) Arc<WorkState>);

/// The state that all handles of one piece of work share.
#[derive(Debug)]
pub(super) struct WorkState {
    pub(super) supervisor: Arc<Supervisor>,
    pub(super) kind: WorkKind,
    pub(super) name: String,
    /// After a crash: how many more attempts are noted in a file before they begin, to find an item that crashes the
    /// process. See [`PROBATION_ATTEMPTS`].
    pub(super) probation: AtomicU32,
    progress: Mutex<Progress>,
}

impl WorkState {
    pub(super) fn new(supervisor: &Arc<Supervisor>, kind: WorkKind, name: &str) -> Arc<Self> {
        let supervisor = Arc::clone(supervisor);
        let name = name.to_owned();
        let probation = AtomicU32::new(PROBATION_ATTEMPTS);
        Arc::new(Self { supervisor, kind, name, probation, progress: Mutex::default() })
    }
}

impl Work {
    /// Sets whether items are waiting. Even without such items, the work is due while an attempt runs or an outage
    /// lasts.
    pub(crate) fn set_waiting(&self, is_waiting: bool) {
        self.change(|progress| progress.is_waiting = is_waiting);
    }

    /// Notes progress, which also ends an outage.
    pub(crate) fn advanced(&self) {
        self.advance(|_| {});
    }

    /// Like [`advanced`](Self::advanced), and also applies `change` under the same lock.
    pub(super) fn advance(&self, change: impl FnOnce(&mut Progress)) {
        let now = self.0.supervisor.host.now();
        let mut progress = self.0.progress.lock();
        progress.since = now;
        change(&mut progress);
        if progress.outage.is_some() {
            // `recovered` takes the lock itself.
            drop(progress);
            self.recovered();
        }
    }

    /// Notes that the work cannot reach what it needs, such as the journal, a broker or a database. Returns the wait
    /// before the next try.
    pub(crate) fn failed(&self, error: &dyn fmt::Display) -> Duration {
        let error = error.to_string();
        let earlier_failures = self.change(|progress| {
            let failures = progress.outage.as_ref().map_or(0, |outage| outage.failures);
            progress.outage = Some(WorkOutage {
                failures: failures.saturating_add(1),
                last_error: error.clone(),
            });
            failures
        });

        if earlier_failures.is_multiple_of(LOG_INTERVAL) {
            tracing::warn!(error, "{self} cannot continue; trying again");
        }
        OUTAGE_BACKOFF.delay(earlier_failures, self.0.supervisor.host.random())
    }

    /// Ends an outage although the work has not advanced, such as when no item waits any more.
    pub(crate) fn recovered(&self) {
        if self.0.progress.lock().outage.take().is_some() {
            tracing::info!("{self} continues");
        }
    }

    /// The current outage, if there is one.
    pub(crate) fn outage(&self) -> Option<WorkOutage> {
        self.0.progress.lock().outage.clone()
    }

    /// Wraps `code`, so that the profiler, if it is on, attributes the time of each poll to this work.
    pub(crate) fn timed<F>(&self, code: F) -> Timed<F> {
        self.0.supervisor.profiler.timed(self.0.kind.word(), &self.0.name, code)
    }

    /// Runs `fold`, and lets the profiler, if it is on, attribute the time to this work.
    pub(crate) fn time<T>(&self, fold: impl FnOnce() -> T) -> T {
        self.0.supervisor.profiler.time(self.0.kind.word(), &self.0.name, fold)
    }

    /// True if this work must not run, because an operator has started the node with `CATGA_HOLD_JOBS=true`.
    pub(super) fn is_in_safe_mode(&self) -> bool {
        self.0.supervisor.is_in_safe_mode && self.0.kind.stops_in_safe_mode()
    }

    /// Applies `change`. If that turns idle work into due work, the clock starts now.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut Progress) -> T) -> T {
        let mut progress = self.0.progress.lock();
        let was_due = progress.is_due();
        let changed = change(&mut progress);
        if !was_due && progress.is_due() {
            progress.since = self.0.supervisor.host.now();
        }
        changed
    }

    /// How long the work, or one of its attempts, has been due without progress.
    pub(super) fn waited(&self) -> Duration {
        let now = self.0.supervisor.host.now();
        let mut progress = self.0.progress.lock();
        progress.waited(now)
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.waited() >= self.0.supervisor.stall_wait
    }

    /// The labels of this work in metrics.
    pub(super) fn labels(&self) -> [(&'static str, &str); 2] {
        [("kind", self.0.kind.word()), ("name", &self.0.name)]
    }

    /// The finding about an outage or a stall of this work, if it has one.
    pub(super) fn finding(&self) -> Option<Finding> {
        let finding = match self.outage() {
            // A single failure is not reported, unless the work has stalled. One failure happens, for example, when a
            // server closes an idle connection.
            Some(WorkOutage { failures, last_error: error })
                if failures > 1 || self.is_stalled() =>
            {
                FindingCode::WorkFailing.finding(format!("{self} cannot continue: {error}"))
            }
            // Do not report a stall in safe mode: it is expected, and safe mode has its own finding.
            _ if self.is_stalled() && !self.is_in_safe_mode() => {
                let cause = match self.0.progress.lock().attempts_running {
                    0 => "see its status and the log",
                    _ => "an attempt has not returned; check what it calls",
                };
                let waited = self.waited().as_secs();
                let message =
                    format!("{self} has work that has not advanced for {waited} s: {cause}");
                FindingCode::WorkStalled.finding(message)
            }
            _ => return None,
        };
        Some(finding.with("kind", self.0.kind.word()).with("name", &self.0.name))
    }
}

impl fmt::Display for Work {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} `{}`", self.0.kind.word(), self.0.name)
    }
}
