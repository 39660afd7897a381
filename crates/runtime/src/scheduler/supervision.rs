//! Puts the tasks and the commits of the scheduler under the supervisor.

use std::future::pending;
use std::time::Duration;

use catga_core::{CatchPanic, Fault};
use catga_host::BoxFuture;

use super::Scheduler;
use crate::base::race::unless;
use crate::base::supervisor::{BACKOFF, Work, WorkKind};

/// The time limit of an attempt whose parts have their own limits.
pub(crate) const NO_TIME_LIMIT: Duration = Duration::from_hours(365 * 24);

/// The time without a fault after which the outage of a task is over.
const RECOVERED: Duration = Duration::from_secs(5);

/// Makes the future of a task, for each try.
pub(super) type Task<'a> = Box<dyn Fn() -> BoxFuture<'a, Result<(), Fault>> + Send + Sync + 'a>;

impl Scheduler {
    /// Repeats `operation` until it succeeds or the node drains. Its faults and panics are an outage of `work`.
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
            // One failure is no outage: each leader change fails all effects in flight.
            let wait = match std::mem::replace(&mut has_failed, true) {
                true => work.failed(&error),
                false => BACKOFF.delay(0, host.random()),
            };
            unless(self.draining(), host.sleep(wait)).await?;
        }
    }

    /// As [`retrying`](Self::retrying), for a task that may never end.
    pub(crate) fn supervise<'a, F: Future<Output = Result<(), Fault>> + Send + 'a>(
        &'a self,
        work: (WorkKind, &'a str),
        task: impl Fn() -> F + Send + Sync + 'a,
    ) -> BoxFuture<'a, Option<()>> {
        Box::pin(self.supervise_boxed(work, Box::new(move || Box::pin(task()))))
    }

    async fn supervise_boxed(&self, (kind, name): (WorkKind, &str), task: Task<'_>) -> Option<()> {
        let work = &self.node.supervisor.work(kind, name);
        let recovering = || {
            let recovery = async move {
                if work.outage().is_some() {
                    self.node.host.sleep(RECOVERED).await;
                    work.recovered();
                }
                pending::<()>().await;
            };
            let task = unless(recovery, task());
            async move { task.await.expect("the recovery never ends") }
        };
        self.retrying(work, recovering).await
    }
}
