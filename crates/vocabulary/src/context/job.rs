//! The delivery, send or step whose attempt this thread is polling. Only the runtime knows what it contains.

use std::any::Any;
use std::cell::RefCell;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

thread_local! {
    static RUNNING: RefCell<JobHandle> = const { RefCell::new(JobHandle::NONE) };
}

/// Refers to a job, or to none. All handles are equal, so that contexts compare by what a program can set.
#[derive(Clone, Default)]
pub struct JobHandle(Option<Arc<dyn Any + Send + Sync>>);

impl JobHandle {
    /// No job.
    pub const NONE: Self = Self(None);

    /// Refers to `job`.
    pub fn new(job: Arc<dyn Any + Send + Sync>) -> Self {
        Self(Some(job))
    }

    /// The job that this thread is polling.
    pub fn running() -> Self {
        // A destructor of another thread-local value may log, and so ask for the context.
        RUNNING.try_with(|running| running.borrow().clone()).unwrap_or_default()
    }

    /// True if it refers to no job.
    pub const fn is_none(&self) -> bool {
        self.0.is_none()
    }

    /// This job, or else `other`.
    #[must_use]
    pub fn or(self, other: &Self) -> Self {
        if self.is_none() { other.clone() } else { self }
    }

    /// The job, if it has the type `T`.
    pub fn downcast<T: Any + Send + Sync>(self) -> Option<Arc<T>> {
        self.0?.downcast().ok()
    }

    /// Runs `work` as a part of this job.
    pub fn enter<R>(&mut self, work: impl FnOnce() -> R) -> R {
        self.swap();
        let _entered = JobGuard(self);
        work()
    }

    /// Polls `future` as a part of this job.
    pub fn scope<F: Future>(self, future: F) -> impl Future<Output = F::Output> {
        JobScope { job: self, future }
    }

    fn swap(&mut self) {
        RUNNING.with_borrow_mut(|running| std::mem::swap(running, self));
    }
}

/// Restores the outer job, also after a panic.
struct JobGuard<'a>(&'a mut JobHandle);

impl Drop for JobGuard<'_> {
    fn drop(&mut self) {
        self.0.swap();
    }
}

pin_project_lite::pin_project! {
    struct JobScope<F> {
        job: JobHandle,
        #[pin]
        future: F,
    }
}

impl<F: Future> Future for JobScope<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        this.job.enter(|| this.future.poll(cx))
    }
}

impl PartialEq for JobHandle {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for JobHandle {}

// A `Context` has these traits, and no code of a program runs while a job changes.
impl UnwindSafe for JobHandle {}
impl RefUnwindSafe for JobHandle {}

crate::format_by!(Debug for JobHandle, |it, f| f.write_str(if it.is_none() { "None" } else { "Some(..)" }));
