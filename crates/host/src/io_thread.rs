use std::io;
use std::time::Duration;

use tokio::runtime::{Builder, EnterGuard, Runtime};
use tokio::task::JoinHandle;
use tokio::task::coop::unconstrained;
use tokio::time::{Sleep, sleep};

/// The threads on which the sockets and timers of a client library run, so that its callers may use any executor.
/// Its tasks end when it is dropped.
#[derive(Debug)]
pub struct IoThread {
    /// None once this is dropped.
    runtime: Option<Runtime>,
}

impl IoThread {
    /// Starts that many `threads`, each with this `name`.
    ///
    /// # Errors
    /// When the process has no file descriptor left.
    ///
    /// # Panics
    /// If `threads` is zero.
    pub fn start(name: &str, threads: usize) -> io::Result<Self> {
        let mut builder = Builder::new_multi_thread();
        let runtime = builder.worker_threads(threads).thread_name(name).enable_all().build()?;
        Ok(Self { runtime: Some(runtime) })
    }

    /// Starts `task`. Dropping the handle does not stop it.
    pub fn spawn<F>(&self, task: F) -> JoinHandle<F::Output>
    where
        F: Future<Output: Send + 'static> + Send + 'static,
    {
        self.runtime().spawn(task)
    }

    /// Makes these threads the current runtime, for a constructor that needs one.
    pub fn enter(&self) -> EnterGuard<'_> {
        self.runtime().enter()
    }

    /// Returns a timer that any executor can poll, as long as this exists.
    pub fn sleep(&self, duration: Duration) -> Sleep {
        let _context = self.enter();
        sleep(duration)
    }

    /// Returns None unless `future` is ready `within` that time.
    pub async fn timeout<T>(&self, within: Duration, future: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            output = future => Some(output),
            // In a block, so that a future that is ready needs no timer. That future may use up the task's budget.
            () = unconstrained(async { self.sleep(within).await }) => None,
        }
    }

    fn runtime(&self) -> &Runtime {
        self.runtime.as_ref().expect("the runtime is only taken in `drop`")
    }
}

impl Drop for IoThread {
    fn drop(&mut self) {
        // Unlike a drop, this is allowed on the threads of a runtime.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
