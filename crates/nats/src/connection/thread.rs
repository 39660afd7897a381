use std::time::Duration;

use catga_tape::StoreError;
use tokio::runtime::{Builder, Runtime};
use tokio::task::AbortHandle;
use tokio::time::{Sleep, sleep};

/// The thread on which the sockets and timers of a connection run. Its tasks end when this is dropped.
pub(crate) struct IoThread {
    /// None once this is dropped.
    runtime: Option<Runtime>,
}

/// Aborts a task when it is dropped.
struct AbortOnDrop(AbortHandle);

impl IoThread {
    pub(super) fn start() -> Result<Self, StoreError> {
        let mut builder = Builder::new_multi_thread();
        match builder.worker_threads(1).thread_name("nats").enable_all().build() {
            Ok(runtime) => Ok(Self { runtime: Some(runtime) }),
            Err(error) => {
                Err(StoreError::Unavailable(format!("cannot start a thread for NATS: {error}")))
            }
        }
    }

    /// Starts `task`. Dropping the future aborts it.
    pub(super) fn run<F>(
        &self,
        task: F,
    ) -> impl Future<Output = Result<F::Output, StoreError>> + Send + use<F>
    where
        F: Future<Output: Send + 'static> + Send + 'static,
    {
        let task = self.runtime().spawn(task);
        let abort = AbortOnDrop(task.abort_handle());
        async move {
            let _abort = abort;
            task.await.map_err(|error| {
                StoreError::Unavailable(format!("the NATS client failed: {error}"))
            })
        }
    }

    /// Starts `task`, which runs until it ends or is aborted.
    pub(crate) fn detach(&self, task: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        self.runtime().spawn(task).abort_handle()
    }

    /// A timer that any executor can poll, as long as this thread exists.
    pub(crate) fn sleep(&self, duration: Duration) -> Sleep {
        let _context = self.runtime().enter();
        sleep(duration)
    }

    /// Returns None unless `future` is ready `within` that time.
    pub(crate) async fn timeout<T>(
        &self,
        within: Duration,
        future: impl Future<Output = T>,
    ) -> Option<T> {
        tokio::select! {
            biased;
            output = future => Some(output),
            // In a block, so that a future that is ready needs no timer.
            () = async { self.sleep(within).await } => None,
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

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}
