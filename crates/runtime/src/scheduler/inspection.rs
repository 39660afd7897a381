//! Supervises the checks that only inspect a job, such as the replay of a saga in a rehearsal.
//!
//! Such a check runs the program's code. If that code ends the process, it must not do so again at each start.

use catga_core::sorted::VecMap;
use parking_lot::Mutex;

use super::Scheduler;
use crate::base::supervisor::{Interrupted, Work, WorkKind};

/// The name under which the supervisor counts the attempts.
const WORK: &str = "catga.rehearsal";

/// The jobs whose inspection has ended former processes. The supervisor rejects each only once, so they are kept here.
#[derive(Default)]
pub(super) struct CrashedInspections(Mutex<VecMap<(WorkKind, String), Interrupted>>);

/// Runs inspections of the jobs of one kind.
pub(crate) struct Inspector<'a> {
    crashed: &'a CrashedInspections,
    kind: WorkKind,
    work: Work,
}

impl<'a> Inspector<'a> {
    pub(crate) fn new(scheduler: &'a Scheduler, kind: WorkKind) -> Self {
        let work = scheduler.node.supervisor.work(kind, WORK);
        Self { crashed: &scheduler.crashed_inspections, kind, work }
    }

    /// Runs `inspect`, unless the job `name` has ended the process several times.
    pub(crate) fn run<T>(&self, name: &str, inspect: impl FnOnce() -> T) -> Result<T, String> {
        let job = (self.kind, name.to_owned());
        let mut crashed = self.crashed.0.lock();
        if let Some(why) = crashed.get(&job) {
            return Err(why.to_string());
        }
        let begun = self.work.begin(name);
        let _attempt = begun.map_err(|why| crashed.entry(job).or_insert(why).to_string())?;
        drop(crashed);

        Ok(inspect())
    }
}
