//! Runs a subscriber with `each = "cluster"` while this node owns it.

use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use catga_core::sorted::VecMap;
use catga_core::{Offset, RecordedEvent, Timestamp};
use catga_host::{Host, timeout};
use catga_journal::{Journal, Watermark};
use parking_lot::Mutex;

use super::outcome::StopReason;
use super::ownership_epoch::OwnershipEpoch;
use super::pause::resting;
use super::target::SubscriptionTarget;
use crate::SubscriberState;
use crate::base::context::Feature;
use crate::base::race::race;
use crate::base::supervisor::Work;
use crate::command::Commands;
use crate::command::balance::Workload;
use crate::subscribers::bridges::inbox::subscriber::beside_intake;
use crate::subscribers::cursors::beginning;
use crate::subscribers::renames::former_names::FormerNames;
use crate::subscribers::{DRAINING, SIGNALLED, Subscription};

/// A subscriber on this node, until the next change of ownership.
#[derive(Clone)]
pub(crate) struct Owner {
    pub(crate) subscription: Arc<Subscription>,
    pub(crate) commands: Arc<Commands>,
    pub(crate) work: Work,
    /// Of its name and its past names, as of the last handover. Attempts that run in tasks share them.
    pub(crate) former_names: Arc<Mutex<VecMap<&'static str, FormerNames>>>,
    /// The number of ownership changes so far.
    changes: Offset,
    /// The interruption that ends the epoch.
    ends_at: Offset,
}

impl Owner {
    /// Delivers events while this node owns the subscriber. `now` is the head of the journal when the node started.
    pub(crate) async fn run(subscription: Arc<Subscription>, commands: Arc<Commands>, now: Offset) {
        let work = subscription.work(&commands);
        let (former_names, changes, ends_at) = Default::default();
        let mut owner = Self { subscription, commands, work, former_names, changes, ends_at };
        let mut follows_fault = false;
        loop {
            // Read before the role, so that no change in between is missed.
            owner.changes = owner.commands.balancer.ownership_changes().get();
            owner.ends_at = owner.subscription.interruptions.get().next().min(DRAINING);
            let reason =
                if owner.commands.balancer.owns(Workload::Subscriber(owner.subscription.name)) {
                    let settled = &Watermark::default();
                    let epoch = Box::pin(OwnershipEpoch::run(&owner, now, follows_fault, settled));
                    match &owner.subscription.target {
                        SubscriptionTarget::Inbox(target) => {
                            Box::pin(beside_intake(&owner, target, settled, epoch)).await
                        }
                        _ => epoch.await,
                    }
                } else {
                    let Err(reason) = owner.stand_by(now).await;
                    reason
                };
            follows_fault = matches!(reason, StopReason::Failed(_));
            let error = match reason {
                StopReason::Draining if owner.subscription.interruptions.get() < DRAINING => {
                    owner.idle(SubscriberState::Idle);
                    continue;
                }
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
            let _ = timeout(owner.host(), wait, owner.stopped()).await;
        }
    }

    /// Waits until this node may own the subscriber.
    async fn stand_by(&self, now: Offset) -> Result<Infallible, StopReason> {
        self.idle(SubscriberState::Idle);
        let recorded = race(self.stopped(), Box::pin(beginning::record(self, now))).await?;
        if !recorded.as_ref().is_err_and(|fault| fault.is_retryable()) {
            self.subscription.cursor_recorded.advance(SIGNALLED);
        }
        recorded?;
        race(self.stopped(), resting(&self.work, pending())).await
    }

    /// The name and the incarnation from which the keys of the deliveries of `event` derive.
    pub(crate) fn origin(&self, event: &RecordedEvent) -> (&'static str, u64) {
        let name = self.subscription.past_name_of(event).unwrap_or(self.subscription.name);
        let former = self.former_names.lock().get(&name).and_then(|it| it.name_of(event));
        (former.unwrap_or(name), self.subscription.origin(event))
    }

    fn idle(&self, state: SubscriberState) {
        if let Some(monitor) = self.subscription.target.monitor() {
            monitor.clear();
        }
        let mut status = self.subscription.status.lock();
        (status.is_owner, status.state) = (false, state);
    }

    /// # Errors
    /// When the epoch must end.
    pub(crate) fn check_active(&self) -> Result<(), StopReason> {
        self.check_not_draining()?;
        if self.commands.balancer.ownership_changes().get() > self.changes {
            return Err(StopReason::LeadershipChanged);
        }
        Ok(())
    }

    pub(crate) fn check_not_draining(&self) -> Result<(), StopReason> {
        if self.subscription.interruptions.get() >= self.ends_at {
            return Err(StopReason::Draining);
        }
        Ok(())
    }

    /// Ready when the node drains, an operator interrupts, or ownership changes.
    pub(crate) async fn stopped(&self) -> StopReason {
        let changed = self.commands.balancer.ownership_changes().reach(self.changes.next());
        match race(self.subscription.interruptions.reach(self.ends_at), changed).await {
            Err(_) => StopReason::Draining,
            Ok(true) => StopReason::LeadershipChanged,
            Ok(false) => StopReason::JournalClosed,
        }
    }

    pub(crate) fn journal(&self) -> &dyn Journal {
        &*self.commands.node.journal
    }

    pub(crate) fn host(&self) -> &dyn Host {
        &*self.commands.node.host
    }

    /// Waits for `feature`. An active feature is no error while the node drains, so that a delivery can complete.
    pub(super) async fn activated(&self, feature: Feature) -> Result<(), StopReason> {
        match self.commands.node.has(feature) {
            true => Ok(()),
            false => race(self.stopped(), self.commands.node.activated(feature)).await,
        }
    }

    pub(crate) async fn sleep(&self, time: Duration) -> Result<(), StopReason> {
        let sleep = race(self.subscription.woken(), self.host().sleep(time));
        race(self.stopped(), sleep).await.map(drop)
    }

    pub(crate) fn wall_time(&self) -> Timestamp {
        Timestamp::from_millis(self.commands.node.host.wall_ms())
    }
}
