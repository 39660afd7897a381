//! Watches all background work of a node: subscribers, inboxes, outboxes, tables, projections, jobs, schedules and
//! sagas.
//!
//! A *piece of work* is, for example, one subscriber or all jobs of one command. Its *owner*, the runtime code that
//! drives it, holds a [`Work`]. Through that handle the owner runs the program's code, and reports whether there is
//! anything to do, whether the work advances, and when it cannot reach something such as the journal or a broker. The
//! supervisor enforces the time limit of an attempt, computes the backoff, detects crash loops, and provides findings
//! (health warnings) for `/health` and metrics.
//!
//! An *item* is one unit of a piece of work, such as an event for a subscriber. The supervisor does not decide what
//! becomes of an item that fails. The owner does that, for example by recording a dead letter.
//!
//! - [`work`] has the handle, and [`kind`] lists the kinds of work.
//! - [`attempt`] runs one attempt at an item.
//! - [`progress`] measures how long work has been *due* (has had something to do) without advancing, and [`ages`] finds
//!   its oldest attempt.
//! - [`suspects`] finds an item that crashes the process after every start.
//! - [`streaks`] finds a job or a step that never succeeds.
//! - [`safe_mode`] lets an operator start a node without its subscribers, bridges and scheduled work.
//! - [`metrics`] exports how long each piece of work has not advanced, and the number of findings.

mod ages;
mod attempt;
mod kind;
mod metrics;
mod progress;
mod safe_mode;
mod streaks;
mod suspects;
#[cfg(test)]
mod tests;
mod work;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use catga_host::{Backoff, Host};
use parking_lot::Mutex;

pub(crate) use self::attempt::{Attempt, Interrupted};
pub(crate) use self::kind::WorkKind;
pub(crate) use self::metrics::WorkMetrics;
pub(crate) use self::safe_mode::is_safe_mode_requested;
use self::streaks::Streaks;
pub(crate) use self::streaks::{Setback, Subject};
use self::suspects::Suspects;
pub(crate) use self::work::Work;
use self::work::WorkState;
use crate::Finding;
use crate::base::telemetry::Profiler;

/// The delays between the attempts at one item, such as an event, a job or a step.
pub(crate) const BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(100), Duration::from_secs(60));

/// The supervisor of one node.
#[derive(Debug)]
pub(crate) struct Supervisor {
    pub(crate) streaks: Streaks,
    pub(crate) profiler: Arc<Profiler>,
    host: Arc<dyn Host>,
    /// `limits.stall_wait`: work has stalled once it has been due for this long without advancing.
    stall_wait: Duration,
    /// True if an operator has started the node in [`safe_mode`].
    is_in_safe_mode: bool,
    suspects: Suspects,
    /// Each piece of work by its kind and name. The references are weak, so dropped work is not reported as stalled. An
    /// owner drops its work when the work moves to another node, for example.
    works: Mutex<BTreeMap<(WorkKind, String), Weak<WorkState>>>,
}

impl Supervisor {
    /// Creates the supervisor of a node. The node must have locked `data_dir`, since this writes a file there. Without
    /// a directory, the supervisor cannot detect crash loops.
    pub(crate) fn start(
        host: Arc<dyn Host>,
        data_dir: Option<&Path>,
        stall_wait: Duration,
        is_in_safe_mode: bool,
        profiler: Arc<Profiler>,
    ) -> Arc<Self> {
        let suspects = Suspects::open(host.files(), data_dir);
        Arc::new(Self {
            streaks: Streaks::default(),
            profiler,
            host,
            stall_wait,
            is_in_safe_mode,
            suspects,
            works: Mutex::default(),
        })
    }

    /// Returns the handle of a piece of work. All handles with the same kind and name share one state, which is watched
    /// until the last of them is dropped.
    pub(crate) fn work(self: &Arc<Self>, kind: WorkKind, name: &str) -> Work {
        let mut works = self.works.lock();
        let known = works.entry((kind, name.to_owned())).or_default();
        let state = known.upgrade().unwrap_or_else(|| WorkState::new(self, kind, name));
        *known = Arc::downgrade(&state);
        Work(state)
    }

    /// True in safe mode, in which no subscriber, bridge or scheduled work begins an attempt in this process.
    pub(crate) fn is_in_safe_mode(&self) -> bool {
        self.is_in_safe_mode
    }

    /// The findings about safe mode, and about work that fails or has stalled.
    pub(crate) fn findings(&self) -> Vec<Finding> {
        let mut found = Vec::new();
        if self.is_in_safe_mode {
            found.push(safe_mode::finding());
        }
        for work in &self.all() {
            found.extend(work.finding());
        }
        found.extend(self.streaks.findings(self.host.now()));
        found
    }

    /// Notes that the node shuts down in an orderly way, so that the next start does not look for an item that has
    /// crashed the process.
    pub(crate) fn stop(&self) {
        self.suspects.close();
    }

    /// Returns each piece of work for which a handle still exists, and removes the other entries from `works`.
    fn all(&self) -> Vec<Work> {
        let mut works = self.works.lock();
        works.retain(|_, state| state.strong_count() > 0);
        works.values().filter_map(Weak::upgrade).map(Work).collect()
    }
}
