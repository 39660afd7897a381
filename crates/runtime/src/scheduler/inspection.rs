//! Protects a node against crash loops in checks that only inspect a work item. An example is the rehearsal, which
//! replays the open sagas to find those that this build could not continue.
//!
//! Such a check runs the program's code. If that code crashes the process, for example by a stack overflow, it must not
//! do so again at each start. So the supervisor counts each inspection as an attempt, and rejects an item whose
//! attempts keep crashing the process.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::Scheduler;
use crate::base::supervisor::{Interrupted, Work, WorkKind};

/// The name under which the supervisor counts the attempts.
const WORK: &str = "catga.rehearsal";

/// The work items whose inspection has crashed the process in earlier runs, by kind and name.
///
/// The supervisor rejects such an item only once, and would allow the next attempt. This map remembers each rejection,
/// so that this process never inspects the item again.
#[derive(Default)]
pub(super) struct CrashedInspections(Mutex<BTreeMap<(WorkKind, String), Interrupted>>);

/// Runs inspections of the work items of one kind.
pub(crate) struct Inspector<'a> {
    crashed: &'a CrashedInspections,
    kind: WorkKind,
    /// The supervisor's handle for the inspections.
    work: Work,
}

impl<'a> Inspector<'a> {
    pub(crate) fn new(scheduler: &'a Scheduler, kind: WorkKind) -> Self {
        let work = scheduler.node.supervisor.work(kind, WORK);
        Self { crashed: &scheduler.crashed_inspections, kind, work }
    }

    /// Runs `inspect` for the work item `name`.
    ///
    /// # Errors
    /// The reason why `inspect` was not run: inspections of this item have crashed the process several times.
    pub(crate) fn run<T>(&self, name: &str, inspect: impl FnOnce() -> T) -> Result<T, String> {
        let item = (self.kind, name.to_owned());
        let mut crashed = self.crashed.0.lock();
        if let Some(why) = crashed.get(&item) {
            return Err(why.to_string());
        }
        // The attempt lasts until this function returns. If the process dies before that, the supervisor suspects this
        // work item of the crash at the next start.
        let _attempt = match self.work.begin(name) {
            Ok(attempt) => attempt,
            Err(why) => return Err(crashed.entry(item).or_insert(why).to_string()),
        };
        drop(crashed);

        Ok(inspect())
    }
}
