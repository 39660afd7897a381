//! Runs a subscriber with `each = "cluster"` while this node owns it.

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use catga_core::Offset;
use catga_host::timeout;

use super::delivery_target::SubscriptionTarget;
use super::outcome::StopReason;
use super::ownership_epoch::OwnershipEpoch;
use super::pause::resting;
use super::{SIGNALLED, Subscription};
use crate::SubscriberState;
use crate::command::balance::Workload;
use crate::command::commit::Committer;

impl Subscription {
    /// Delivers events while this node owns the subscriber. `now` is the head of the journal when the node started.
    pub(super) async fn run_owned(self: Arc<Self>, committer: Arc<Committer>, now: Offset) {
        let _ended = EndedGuard(&self);
        let host = &committer.host;
        let (work, mut follows_fault) = (self.work(&committer), false);
        loop {
            // Read before the role, so that no change in between is missed.
            let changes = committer.ownership_changes().get();
            let reason = if committer.owns(Workload::Subscriber(self.name)) {
                let mut epoch = OwnershipEpoch::new(&self, &committer, changes);
                epoch.follows_fault = follows_fault;
                match &self.target {
                    SubscriptionTarget::Inbox(target) => {
                        Box::pin(epoch.run_with_intake(target, now)).await
                    }
                    _ => epoch.run(now).await,
                }
            } else {
                self.idle(SubscriberState::Idle);
                let idle = resting(&work, pending::<()>());
                match self.unless_stopped(&committer, changes, idle).await {
                    Ok(()) => continue,
                    Err(reason) => reason,
                }
            };
            follows_fault = matches!(reason, StopReason::Failed(_));
            let error = match reason {
                StopReason::Draining | StopReason::JournalClosed => {
                    return self.idle(SubscriberState::Idle);
                }
                StopReason::LeadershipChanged => continue,
                StopReason::Fenced => "the cursor changed after this owner read it".to_owned(),
                StopReason::Failed(fault) => fault.to_string(),
            };
            let wait = work.failed(&error);
            let attempts = work.outage().map_or(1, |(failures, _)| failures);
            self.idle(SubscriberState::Retrying { attempts, error });
            let stopped = self.unless_stopped(&committer, changes, pending::<()>());
            let _ = timeout(&**host, wait, stopped).await;
        }
    }

    fn idle(&self, state: SubscriberState) {
        if let Some(monitor) = self.target.monitor() {
            monitor.clear();
        }
        self.set(|status| {
            status.is_owner = false;
            status.state = state;
        });
    }

    /// Runs `future` until the node drains or ownership has changed more than `changes` times.
    pub(super) async fn unless_stopped<T>(
        &self,
        committer: &Committer,
        changes: Offset,
        future: impl Future<Output = T>,
    ) -> Result<T, StopReason> {
        let mut future = pin!(future);
        let mut draining = pin!(self.draining.reach(SIGNALLED));
        let mut changed = pin!(committer.ownership_changes().reach(changes.next()));
        poll_fn(|cx| {
            if draining.as_mut().poll(cx).is_ready() {
                return Poll::Ready(Err(StopReason::Draining));
            }
            if let Poll::Ready(is_open) = changed.as_mut().poll(cx) {
                return Poll::Ready(Err(match is_open {
                    true => StopReason::LeadershipChanged,
                    false => StopReason::JournalClosed,
                }));
            }
            future.as_mut().poll(cx).map(Ok)
        })
        .await
    }
}

/// Signals on drop that the subscription delivers no more events.
pub(super) struct EndedGuard<'a>(pub(super) &'a Subscription);

impl Drop for EndedGuard<'_> {
    fn drop(&mut self) {
        self.0.ended.advance(SIGNALLED);
    }
}
