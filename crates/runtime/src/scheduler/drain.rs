//! Stops the scheduler without cutting an attempt short.
//!
//! A draining node begins no attempt. But a running attempt, such as a delivery, may wait for the answer of a job, such
//! as a saga, and would be repeated without that answer. So the jobs of an [awaited](super::job::Queue::is_awaited)
//! kind go on while such a call waits.

use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};

use catga_core::{CallSite, Fault};
use catga_host::timeout;
use catga_journal::Watermark;
use tokio::sync::Notify;

use super::{SIGNALLED, Scheduler};

#[derive(Default)]
pub(super) struct Drain {
    callers_released: Watermark,
    attempts_released: Watermark,
    begun: Watermark,
    /// Signalled when no delivery needs a job any more.
    pub(super) delivered: Watermark,
    pub(super) stopped: Watermark,
    /// The calls of jobs that attempts wait for.
    calls: AtomicUsize,
    /// Notified when the first of these begins, and when the last ends.
    pub(super) calls_changed: Notify,
}

/// A call of a job by an attempt, until it is dropped.
pub(crate) struct AwaitedCall<'a>(&'a Drain);

impl Drain {
    pub(super) fn has_begun(&self) -> bool {
        self.begun.get() >= SIGNALLED
    }
}

impl Scheduler {
    /// Stops starting attempts, and waits for `deliveries` and until the results of running attempts are recorded.
    pub(crate) async fn stop(&self, deliveries: impl Future<Output = ()>) {
        let drain = &self.drain;
        let node = &self.node;
        self.release_callers();
        drain.begun.advance(SIGNALLED);
        let mut ended = pin!(async {
            deliveries.await;
            drain.delivered.advance(SIGNALLED);
            drain.stopped.reach(SIGNALLED).await;
        });
        // The other half is for the steps that have begun by then.
        let has_ended = timeout(&*node.host, node.limits.drain_wait / 2, &mut ended).await.is_ok();
        drain.attempts_released.advance(SIGNALLED);
        drain.delivered.advance(SIGNALLED);
        if !has_ended {
            ended.await;
        }
    }

    /// Fails unless the current code may call a job and wait for its answer.
    pub(crate) fn admit_caller(&self) -> Result<Option<AwaitedCall<'_>>, Fault> {
        let drain = &self.drain;
        if CallSite::current() != CallSite::Attempt || drain.attempts_released.get() >= SIGNALLED {
            return self.node.lifecycle.check().map(|()| None);
        }
        if drain.calls.fetch_add(1, Ordering::SeqCst) == 0 {
            drain.calls_changed.notify_one();
        }
        Ok(Some(AwaitedCall(drain)))
    }

    pub(crate) fn release_callers(&self) {
        self.drain.callers_released.advance(SIGNALLED);
    }

    /// Ready once the current code must stop waiting for the answers of jobs.
    pub(crate) async fn callers_released(&self) {
        self.drain.callers_released.reach(SIGNALLED).await;
        if CallSite::current() == CallSite::Attempt {
            self.drain.attempts_released.reach(SIGNALLED).await;
        }
    }

    /// True if even awaited jobs begin nothing more: the node drains, and no attempt waits for a job.
    pub(crate) fn is_draining(&self) -> bool {
        self.drain.has_begun() && self.drain.calls.load(Ordering::SeqCst) == 0
    }

    /// Ready once the node drains.
    pub(crate) async fn draining(&self) {
        self.drain.begun.reach(SIGNALLED).await;
    }
}

impl Drop for AwaitedCall<'_> {
    fn drop(&mut self) {
        if self.0.calls.fetch_sub(1, Ordering::SeqCst) == 1 {
            self.0.calls_changed.notify_one();
        }
    }
}
