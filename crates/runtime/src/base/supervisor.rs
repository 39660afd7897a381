//! Watches all background work of a node: subscribers, inboxes, outboxes, tables, projections, sends, schedules and
//! sagas.
//!
//! Each of them holds a [`Work`]. It runs the program's code through that handle, and reports whether work is due,
//! whether it advances, and what it cannot reach. Out come the time limit of an attempt, the backoff, the detection of
//! crash loops, the findings of `/health` and the metrics. What an item that fails becomes, such as a dead letter, is
//! decided by the work's owner.

mod ages;
mod attempt;
mod hold;
mod metrics;
mod streaks;
mod suspects;
#[cfg(test)]
mod tests;
mod work;

use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use catga_core::sorted::VecMap;
use catga_host::{Backoff, Host};
use parking_lot::Mutex;

pub(crate) use self::attempt::{Attempt, Interrupted};
pub(crate) use self::hold::is_hold_requested;
pub(crate) use self::metrics::WorkMetrics;
use self::streaks::Streaks;
pub(crate) use self::streaks::{Setback, Subject};
use self::suspects::Suspects;
use self::work::WorkState;
pub(crate) use self::work::{Work, WorkKind};
use crate::Finding;
use crate::base::telemetry::Profiler;

/// The delays between the attempts at one item, such as an event, a send or a step.
pub(crate) const BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(100), Duration::from_secs(60));

/// The supervisor of one node.
#[derive(Debug)]
pub(crate) struct Supervisor {
    pub(crate) streaks: Streaks,
    pub(crate) profiler: Arc<Profiler>,
    host: Arc<dyn Host>,
    stall_wait: Duration,
    is_held: bool,
    suspects: Suspects,
    works: Mutex<VecMap<(WorkKind, String), Weak<WorkState>>>,
}

impl Supervisor {
    /// Creates the supervisor of a node that has locked `data_dir`. Without a directory it cannot detect crash loops.
    pub(crate) fn start(
        host: Arc<dyn Host>,
        data_dir: Option<&Path>,
        stall_wait: Duration,
        is_held: bool,
        profiler: Arc<Profiler>,
    ) -> Arc<Self> {
        let suspects = Suspects::open(host.files(), data_dir);
        let (streaks, works) = Default::default();
        Arc::new(Self { streaks, profiler, host, stall_wait, is_held, suspects, works })
    }

    /// Returns the handle of a piece of work. It is watched until the last clone is dropped.
    pub(crate) fn work(self: &Arc<Self>, kind: WorkKind, name: &str) -> Work {
        let mut works = self.works.lock();
        let known = works.entry((kind, name.to_owned())).or_default();
        let state = known.upgrade().unwrap_or_else(|| WorkState::new(self, kind, name));
        *known = Arc::downgrade(&state);
        Work(state)
    }

    /// True if no job begins an attempt in this process.
    pub(crate) fn is_held(&self) -> bool {
        self.is_held
    }

    /// The work that fails or stalls.
    pub(crate) fn findings(&self) -> Vec<Finding> {
        let mut found = Vec::from_iter(self.is_held.then(hold::finding));
        self.all().iter().for_each(|work| found.extend(work.finding()));
        found.extend(self.streaks.findings(self.host.now()));
        found
    }

    /// Notes that the node stops in order, so that the next start suspects no attempt.
    pub(crate) fn stop(&self) {
        self.suspects.close();
    }

    fn all(&self) -> Vec<Work> {
        let mut works = self.works.lock();
        works.retain(|_, state| state.strong_count() > 0);
        works.values().filter_map(Weak::upgrade).map(Work).collect()
    }
}
