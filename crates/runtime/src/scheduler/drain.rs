//! Stops the scheduler at shutdown without cutting an attempt short. This is called a *drain*.
//!
//! An *attempt* is one try at a subscriber's delivery, a job or a saga's step. A draining node begins no new attempt,
//! with one exception. A running attempt may have called a work item, such as a saga, and be waiting for the answer.
//! Without that answer, the attempt would have to be repeated. So the [kinds of work that can be
//! awaited](super::scheduled_work::Queue::is_awaited) keep running while such a call waits.
//!
//! A drain is a sequence of signals:
//!
//! | signal | is given | effect |
//! |---|---|---|
//! | `callers_released` | when the drain begins, or on request | callers other than attempts stop waiting for items |
//! | `begun` | when the drain begins | items begin no new attempts, with the exception above |
//! | `delivered` | when the deliveries have ended, or at half time | the scheduler waits for its last workers |
//! | `attempts_released` | at half time, or after `stopped` | attempts stop waiting for items too |
//! | `stopped` | when the task of the scheduler has ended | [`Scheduler::stop`] returns |
//!
//! Half time is when half of `limits.drain_wait` has passed.

use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};

use catga_host::timeout;
use catga_journal::Watermark;
use catga_vocabulary::{CallSite, Fault};
use tokio::sync::Notify;

use super::{SIGNALLED, Scheduler};

/// The state of a drain: the signals of the table above, and a count of the attempts that wait for a work item.
#[derive(Default)]
pub(super) struct Drain {
    callers_released: Watermark,
    attempts_released: Watermark,
    begun: Watermark,
    /// Signalled when no delivery needs a work item any more.
    pub(super) delivered: Watermark,
    pub(super) stopped: Watermark,
    /// The number of calls in which an attempt waits for the answer of a work item.
    calls: AtomicUsize,
    /// Notified when `calls` leaves zero, and when it returns to zero.
    pub(super) calls_changed: Notify,
}

/// While this guard lives, an attempt waits for the answer of a work item, and so awaited items go on during a drain.
pub(crate) struct AwaitedCall<'a>(&'a Drain);

impl Drain {
    pub(super) fn has_begun(&self) -> bool {
        self.begun.get() >= SIGNALLED
    }
}

impl Scheduler {
    /// Drains the scheduler. Returns once `deliveries` has ended, and the results of all running attempts are recorded.
    ///
    /// `deliveries` is the future that stops the subscribers, whose deliveries may wait for work items.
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
        // Let attempts wait for work items for only half of `drain_wait`. That leaves the other half for the saga steps
        // that are running by then to finish.
        let has_ended = timeout(&*node.host, node.limits.drain_wait / 2, &mut ended).await.is_ok();
        drain.attempts_released.advance(SIGNALLED);
        drain.delivered.advance(SIGNALLED);
        if !has_ended {
            ended.await;
        }
    }

    /// Admits a caller that is about to start a work item and wait for its answer.
    ///
    /// If the caller is an attempt, it is admitted even during a drain, until `attempts_released` is signalled. It gets
    /// a guard, which it must keep while it waits. Any other caller gets no guard.
    ///
    /// # Errors
    /// When the node is stopping, and the caller is not an attempt that can still be admitted.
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

    /// Makes all callers other than attempts stop waiting for the answers of work items.
    pub(crate) fn release_callers(&self) {
        self.drain.callers_released.advance(SIGNALLED);
    }

    /// Ready once the calling code must stop waiting for the answers of work items. An attempt may wait until
    /// `attempts_released`, and any other caller only until `callers_released`.
    pub(crate) async fn callers_released(&self) {
        self.drain.callers_released.reach(SIGNALLED).await;
        if CallSite::current() == CallSite::Attempt {
            self.drain.attempts_released.reach(SIGNALLED).await;
        }
    }

    /// True if even the awaited kinds of work must begin nothing more: the node drains, and no attempt waits for a work
    /// item.
    pub(crate) fn is_draining(&self) -> bool {
        self.drain.has_begun() && self.drain.calls.load(Ordering::SeqCst) == 0
    }

    /// Ready once the drain has begun, even if attempts still wait for work items.
    pub(crate) async fn draining(&self) {
        self.drain.begun.reach(SIGNALLED).await;
    }
}

impl Drop for AwaitedCall<'_> {
    fn drop(&mut self) {
        let Self(drain) = self;
        if drain.calls.fetch_sub(1, Ordering::SeqCst) == 1 {
            drain.calls_changed.notify_one();
        }
    }
}
