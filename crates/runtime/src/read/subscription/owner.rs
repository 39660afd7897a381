//! Runs a subscriber with `each = "cluster"` while this node owns it.

use std::convert::Infallible;
use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use catga_core::{Offset, RecordedEvent, Timestamp};
use catga_host::timeout;
use catga_journal::Watermark;
use parking_lot::Mutex;

use super::delivery_target::SubscriptionTarget;
use super::former_names::FormerNames;
use super::inbox::beside_intake;
use super::outcome::StopReason;
use super::ownership_epoch::OwnershipEpoch;
use super::pause::resting;
use super::{SIGNALLED, Subscription, beginning};
use crate::SubscriberState;
use crate::base::context::Feature;
use crate::base::supervisor::Work;
use crate::command::Commands;
use crate::command::balance::Workload;

/// A subscriber on this node, until the next change of ownership.
#[derive(Clone)]
pub(super) struct Owner {
    pub(super) subscription: Arc<Subscription>,
    pub(super) commands: Arc<Commands>,
    pub(super) work: Work,
    /// As of the last handover. Attempts that run in tasks share them.
    pub(super) former_names: Arc<Mutex<FormerNames>>,
    /// The number of ownership changes so far.
    changes: Offset,
}

impl Owner {
    /// Delivers events while this node owns the subscriber. `now` is the head of the journal when the node started.
    pub(super) async fn run(subscription: Arc<Subscription>, commands: Arc<Commands>, now: Offset) {
        let work = subscription.work(&commands);
        let mut owner = Self {
            subscription,
            commands,
            work,
            former_names: Arc::default(),
            changes: Offset::ZERO,
        };
        let mut follows_fault = false;
        loop {
            // Read before the role, so that no change in between is missed.
            owner.changes = owner.commands.balancer.ownership_changes().get();
            let reason =
                if owner.commands.balancer.owns(Workload::Subscriber(owner.subscription.name)) {
                    let settled = &Watermark::default();
                    let epoch = Box::pin(OwnershipEpoch::run(&owner, now, follows_fault, settled));
                    match &owner.subscription.target {
                        SubscriptionTarget::Inbox(target) => {
                            Box::pin(beside_intake(&owner.subscription, target, settled, epoch))
                                .await
                        }
                        _ => epoch.await,
                    }
                } else {
                    let Err(reason) = owner.stand_by(now).await;
                    reason
                };
            follows_fault = matches!(reason, StopReason::Failed(_));
            let error = match reason {
                StopReason::Draining | StopReason::JournalClosed => {
                    return owner.idle(SubscriberState::Idle);
                }
                StopReason::LeadershipChanged | StopReason::BegunElsewhere => continue,
                StopReason::Fenced => "the cursor changed after this owner read it".to_owned(),
                StopReason::Failed(fault) => fault.to_string(),
            };
            let wait = owner.work.failed(&error);
            let attempts = owner.work.outage().map_or(1, |(failures, _)| failures);
            owner.idle(SubscriberState::Retrying { attempts, error });
            let _ =
                timeout(&*owner.commands.node.host, wait, owner.unless_stopped(pending::<()>()))
                    .await;
        }
    }

    /// Waits until this node may own the subscriber.
    async fn stand_by(&self, now: Offset) -> Result<Infallible, StopReason> {
        self.idle(SubscriberState::Idle);
        let recorded = self.unless_stopped(Box::pin(beginning::record(self, now))).await?;
        if !recorded.as_ref().is_err_and(|fault| fault.is_retryable()) {
            self.subscription.cursor_recorded.advance(SIGNALLED);
        }
        recorded?;
        self.unless_stopped(resting(&self.work, pending())).await
    }

    /// The name and the incarnation from which the keys of the deliveries of `event` derive.
    pub(super) fn origin(&self, event: &RecordedEvent) -> (&'static str, u64) {
        let name = self.former_names.lock().name_of(event).unwrap_or(self.subscription.name);
        (name, self.subscription.origin(event))
    }

    fn idle(&self, state: SubscriberState) {
        if let Some(monitor) = self.subscription.target.monitor() {
            monitor.clear();
        }
        self.subscription.set(|status| {
            status.is_owner = false;
            status.state = state;
        });
    }

    /// # Errors
    /// When the epoch must end.
    pub(super) fn check_active(&self) -> Result<(), StopReason> {
        self.check_not_draining()?;
        if self.commands.balancer.ownership_changes().get() > self.changes {
            return Err(StopReason::LeadershipChanged);
        }
        Ok(())
    }

    pub(super) fn check_not_draining(&self) -> Result<(), StopReason> {
        if self.subscription.draining.get() >= SIGNALLED {
            return Err(StopReason::Draining);
        }
        Ok(())
    }

    /// Runs `future` until the node drains or ownership changes.
    pub(super) async fn unless_stopped<T>(
        &self,
        future: impl Future<Output = T>,
    ) -> Result<T, StopReason> {
        let mut future = pin!(future);
        let mut draining = pin!(self.subscription.draining.reach(SIGNALLED));
        let mut changed =
            pin!(self.commands.balancer.ownership_changes().reach(self.changes.next()));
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

    /// Waits for `feature`. An active feature is no error while the node drains, so that a delivery can complete.
    pub(super) async fn activated(&self, feature: Feature) -> Result<(), StopReason> {
        match self.commands.node.has(feature) {
            true => Ok(()),
            false => self.unless_stopped(self.commands.node.activated(feature)).await,
        }
    }

    pub(super) async fn sleep(&self, time: Duration) -> Result<(), StopReason> {
        self.unless_stopped(self.commands.node.host.sleep(time)).await
    }

    pub(super) fn wall_time(&self) -> Timestamp {
        Timestamp::from_millis(self.commands.node.host.wall_ms())
    }
}
