use std::pin::Pin;
use std::task::{Context, Poll};

/// A running task. Awaiting it returns how it ended; dropping it does not stop it.
pub struct Task(Box<dyn TaskHandle>);

/// Aborts a [`Task`] when it is dropped.
///
/// ```
/// # fn example(host: &dyn catga_host::Host) {
/// let _task = catga_host::AbortOnDrop(host.spawn("idle", Box::pin(std::future::pending::<()>())));
/// # }
/// ```
#[derive(Debug)]
pub struct AbortOnDrop(pub Task);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// The part of a [`Task`] that a host implements.
pub trait TaskHandle: Send + Unpin {
    /// Stops the task at its next await.
    fn abort(&self);

    /// Ready when the task has ended.
    fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<TaskEnd>;
}

/// How a task ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TaskEnd {
    /// It finished.
    Finished,
    /// It was aborted, or its host was dropped.
    Aborted,
    /// It panicked, with this message.
    Panicked(String),
}

impl Task {
    /// Wraps a host's task handle.
    pub fn new(handle: impl TaskHandle + 'static) -> Self {
        Self(Box::new(handle))
    }

    /// Stops the task at its next await.
    pub fn abort(&self) {
        self.0.abort();
    }
}

impl Future for Task {
    type Output = TaskEnd;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<TaskEnd> {
        self.0.poll_end(cx)
    }
}

crate::debug_fields!(Task { .. });
