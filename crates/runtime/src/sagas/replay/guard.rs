//! Supervises the replays that only inspect a job. They run the program's code, which must not end the process at each
//! start.

use catga_core::sorted::VecMap;
use parking_lot::Mutex;

use crate::base::supervisor::{Interrupted, Work, WorkKind};
use crate::scheduler::Scheduler;

/// The name under which the supervisor counts the attempts.
const WORK: &str = "catga.rehearsal";

/// The jobs at which former processes have ended. The supervisor rejects each only once.
#[derive(Default)]
pub(crate) struct CrashedReplays(Mutex<VecMap<(WorkKind, String), Interrupted>>);

pub(crate) struct ReplayGuard<'a> {
    crashed: &'a CrashedReplays,
    sends: Work,
    sagas: Work,
}

impl<'a> ReplayGuard<'a> {
    pub(crate) fn new(scheduler: &'a Scheduler) -> Self {
        let work = |kind| scheduler.node.supervisor.work(kind, WORK);
        let crashed = &scheduler.crashed_replays;
        Self { crashed, sends: work(WorkKind::Send), sagas: work(WorkKind::Saga) }
    }

    /// Runs `replay`, unless the job `name` has ended the process several times.
    pub(crate) fn run<T>(
        &self,
        kind: WorkKind,
        name: &str,
        replay: impl FnOnce() -> T,
    ) -> Result<T, String> {
        let (job, mut crashed) = ((kind, name.to_owned()), self.crashed.0.lock());
        if let Some(why) = crashed.get(&job) {
            return Err(why.to_string());
        }
        let work = if kind == WorkKind::Send { &self.sends } else { &self.sagas };
        let _attempt =
            work.begin(name).map_err(|why| crashed.entry(job).or_insert(why).to_string())?;
        drop(crashed);
        Ok(replay())
    }
}
