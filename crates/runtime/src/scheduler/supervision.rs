//! Repeats the tasks, reads and commits of the scheduler after a fault or a panic, with a backoff.
//!
//! Repeated failures are reported to the node's supervisor as an *outage*, which appears in the health of the node.

use std::future::pending;
use std::time::Duration;

use catga_host::BoxFuture;
use catga_vocabulary::{CatchPanic, Fault};

use super::Scheduler;
use crate::base::race::unless;
use crate::base::supervisor::{BACKOFF, Work, WorkKind};

/// A time limit so long that it does not matter, for an attempt whose parts have time limits of their own.
pub(crate) const NO_TIME_LIMIT: Duration = Duration::from_hours(365 * 24);

/// The outage of a task is over once the task has run for this long without a fault.
const RECOVERY_TIME: Duration = Duration::from_secs(5);

/// Makes the future of a task. It is called again for each retry.
pub(super) type Task<'a> = Box<dyn Fn() -> BoxFuture<'a, Result<(), Fault>> + Send + Sync + 'a>;

impl Scheduler {
    /// Repeats `operation` until it succeeds, and returns its output. Returns `None` if the node drains first.
    ///
    /// From the second failure on, faults and panics are reported as an outage of `work`.
    pub(crate) async fn retrying<T, F: Future<Output = Result<T, Fault>>>(
        &self,
        work: &Work,
        mut operation: impl FnMut() -> F,
    ) -> Option<T> {
        let host = &self.node.host;
        let mut has_failed = false;
        loop {
            let error = match CatchPanic::new(operation()).await {
                Ok(Ok(output)) => {
                    if has_failed {
                        work.recovered();
                    }
                    return Some(output);
                }
                Ok(Err(fault)) => fault.to_string(),
                Err(panic) => format!("panicked: {panic}"),
            };

            // A single failure is no outage, since each change of the leader fails all effects that are in flight.
            let wait =
                if has_failed { work.failed(&error) } else { BACKOFF.delay(0, host.random()) };
            has_failed = true;
            unless(self.draining(), host.sleep(wait)).await?;
        }
    }

    /// As [`retrying`](Self::retrying), for a task that may run for ever. The supervisor reports the task under `kind`
    /// and `name`.
    pub(crate) fn supervise<'a, F: Future<Output = Result<(), Fault>> + Send + 'a>(
        &'a self,
        kind: WorkKind,
        name: &'a str,
        task: impl Fn() -> F + Send + Sync + 'a,
    ) -> BoxFuture<'a, Option<()>> {
        Box::pin(self.supervise_boxed(kind, name, Box::new(move || Box::pin(task()))))
    }

    /// The body of [`supervise`](Self::supervise). It is not generic, so that it is compiled only once.
    async fn supervise_boxed(&self, kind: WorkKind, name: &str, task: Task<'_>) -> Option<()> {
        let work = &self.node.supervisor.work(kind, name);
        let run_once = || {
            // An outage normally ends when the operation returns `Ok`, but this task may never return. So a timer
            // beside it ends the outage once the task has run for `RECOVERY_TIME`.
            let recovery = async move {
                if work.outage().is_some() {
                    self.node.host.sleep(RECOVERY_TIME).await;
                    work.recovered();
                }
                pending::<()>().await;
            };
            let task = unless(recovery, task());
            async move { task.await.expect("the recovery never ends") }
        };
        self.retrying(work, run_once).await
    }
}
