use std::future::pending;
use std::sync::Arc;

use catga_host::{BoxFuture, Host};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::task::AbortHandle;

/// The tasks of one node, which can be aborted together.
///
/// Tasks spawned through [`Rt`](crate::Rt) within a [`scope`](Self::scope) belong to the group, and
/// so do the tasks that they spawn. No task of the node outlives [`abort`](Self::abort).
///
/// The tasks [of a host](Self::of) run on its machine, which can stop or suspend them.
#[derive(Clone, Debug, Default)]
pub struct Tasks(Arc<TaskGroup>);

#[derive(Debug, Default)]
struct TaskGroup {
    host: Option<Arc<dyn Host>>,
    /// Locked to add a task or to abort all.
    running: Mutex<Running>,
}

#[derive(Debug, Default)]
struct Running {
    tasks: Vec<AbortHandle>,
    /// Finished tasks are removed at this length. It is then set to twice the number that still
    /// run, which keeps the cost per task constant.
    prune_at: usize,
    aborted: bool,
}

tokio::task_local! {
    static CURRENT: Tasks;
}

impl Tasks {
    /// A group of tasks that run on `host`.
    pub fn of(host: &Arc<dyn Host>) -> Self {
        Self(Arc::new(TaskGroup { host: Some(Arc::clone(host)), running: Mutex::default() }))
    }

    /// Runs `future` in this group.
    pub async fn scope<F: Future>(&self, future: F) -> F::Output {
        CURRENT.scope(self.clone(), future).await
    }

    /// Aborts every task at its next await, and every later one at once.
    pub fn abort(&self) {
        let tasks = {
            let mut running = self.0.running.lock();
            running.aborted = true;
            std::mem::take(&mut running.tasks)
        };
        tasks.iter().for_each(AbortHandle::abort);
    }

    /// Adds `future` to the group; it must be spawned at once.
    ///
    /// Returns the output of `future`. If the host stops it, the process counts as crashed, and all
    /// tasks of the group are aborted.
    pub(crate) fn enter<T: Send + 'static>(
        &self,
        future: BoxFuture<'static, T>,
    ) -> BoxFuture<'static, T> {
        let tasks = self.clone();
        let future = async move { tasks.scope(future).await };
        let Some(host) = &self.0.host else { return Box::pin(future) };
        let (output, mut outcome) = oneshot::channel();
        // The host adopts the task before it is spawned, so that a crash in between stops it too.
        // The waiting task may have been aborted.
        let task = host.adopt(Box::pin(async move { drop(output.send(future.await)) }));
        let tasks = self.clone();
        Box::pin(async move {
            task.await;
            if let Ok(output) = outcome.try_recv() {
                return output;
            }
            tasks.abort();
            pending().await
        })
    }

    /// The group of the current task.
    pub(crate) fn current() -> Option<Self> {
        CURRENT.try_with(Self::clone).ok()
    }

    pub(crate) fn add(&self, task: AbortHandle) {
        let mut running = self.0.running.lock();
        if running.aborted {
            return task.abort();
        }
        if running.tasks.len() >= running.prune_at {
            running.tasks.retain(|task| !task.is_finished());
            running.prune_at = (running.tasks.len() * 2).max(32);
        }
        running.tasks.push(task);
    }
}

#[cfg(test)]
#[expect(clippy::async_yields_async, reason = "tasks are looked at, not waited for")]
mod tests {
    use std::future::pending;

    use catga_host::TokioHost;
    use catga_virtual_host::VirtualHost;
    use openraft_rt::AsyncRuntime;

    use super::*;
    use crate::Rt;

    #[tokio::test]
    async fn abort_stops_nested_and_later_tasks() {
        let host: Arc<dyn Host> = Arc::new(TokioHost::current());
        for tasks in [Tasks::default(), Tasks::of(&host)] {
            let innermost = tasks.scope(spawn_within_a_task()).await;
            tasks.abort();
            assert!(innermost.await.expect_err("it never ends").is_cancelled());
            let late = tasks.scope(spawn_within_a_task()).await;
            assert!(late.await.expect_err("it never ends").is_cancelled());
        }
    }

    /// A task that never ends, spawned by a finished task; or by the test itself if the group was
    /// aborted.
    async fn spawn_within_a_task() -> tokio::task::JoinHandle<()> {
        Rt::seeded(1, async {
            let inner = Rt::spawn(async { Rt::spawn(pending::<()>()) });
            inner.await.unwrap_or_else(|_| Rt::spawn(pending::<()>()))
        })
        .await
    }

    #[tokio::test]
    async fn host_task_returns_its_output_or_panic() {
        let host: Arc<dyn Host> = Arc::new(TokioHost::current());
        let tasks = Tasks::of(&host);
        let spawned = tasks.scope(Rt::seeded(1, async {
            (Rt::spawn(async { 7 }), Rt::spawn(async { panic!("oh") }))
        }));
        let (answers, panics): (_, tokio::task::JoinHandle<()>) = spawned.await;
        assert_eq!(answers.await.expect("it ends"), 7);
        let error = panics.await.expect_err("it panics");
        assert!(Rt::is_panic(&error), "{error}");
    }

    #[test]
    fn machine_crash_cancels_tasks() {
        catga_virtual_host::run(1, async |machine| {
            let host: Arc<dyn Host> = machine.clone();
            let tasks = Tasks::of(&host);
            let innermost = tasks.scope(spawn_within_a_task()).await;
            machine.crash().await;
            assert!(innermost.await.expect_err("it never ends").is_cancelled());
            // A dead process spawns nothing.
            let late = tasks.scope(spawn_within_a_task()).await;
            assert!(late.await.expect_err("it never ends").is_cancelled());
        });
    }

    #[test]
    fn crash_between_spawn_and_start_cancels_task() {
        catga_virtual_host::run(1, async |machine: Arc<VirtualHost>| {
            let host: Arc<dyn Host> = machine.clone();
            let tasks = Tasks::of(&host);
            let held = Arc::new(());
            let holds = Arc::clone(&held);
            let spawned = tasks.scope(Rt::seeded(1, async {
                Rt::spawn(async move {
                    let _holds = holds;
                    pending::<()>().await;
                })
            }));
            let spawned = spawned.await;
            machine.crash().await;
            assert_eq!(Arc::strong_count(&held), 1, "what it held is dropped");
            assert!(spawned.await.expect_err("it never ends").is_cancelled());
        });
    }
}
