//! The task of a subscriber with `each = "cluster"`. It runs on every node, but only the owner delivers events.
//!
//! The owner is the leader. With balanced execution, where any node runs handlers, it is the node that the balancer
//! selects.
//!
//! The task runs in rounds. On the owner, a round is one [epoch](super::ownership_epoch) of delivering events. On any
//! other node, a round only waits. A [`StopReason`] ends the round:
//!
//! | reason                                | what follows                    |
//! |---------------------------------------|---------------------------------|
//! | `LeadershipChanged`, `BegunElsewhere` | the next round, at once         |
//! | `Draining`, for an operator's pause   | the next round, at once         |
//! | `Fenced`, `Failed`                    | the next round, after a backoff |
//! | `Draining`, for a shutdown            | the task ends                   |
//! | `JournalClosed`                       | the task ends                   |

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use catga_host::{Host, timeout};
use catga_journal::{Journal, Watermark};
use catga_vocabulary::{Offset, RecordedEvent, Timestamp};
use parking_lot::Mutex;

use super::outcome::StopReason;
use super::ownership_epoch::OwnershipEpoch;
use super::pause::resting;
use super::target::{DeliveryOrigin, SubscriptionTarget};
use crate::SubscriberState;
use crate::base::race::race;
use crate::base::supervisor::Work;
use crate::command::Commands;
use crate::command::balance::Workload;
use crate::subscribers::bridges::inbox::subscriber::run_with_intake;
use crate::subscribers::cursors::beginning;
use crate::subscribers::renames::former_names::FormerNames;
use crate::subscribers::{DRAINING, SIGNALLED, Subscription};

/// The shared context of a cluster-wide subscriber's deliveries, and the signals that end the current round.
///
/// An attempt that runs in a separate task gets a clone of this.
#[derive(Clone)]
pub(crate) struct Owner {
    pub(crate) subscription: Arc<Subscription>,
    pub(crate) commands: Arc<Commands>,
    pub(crate) work: Work,
    /// If the subscriber was renamed, this says which events were first attempted under an earlier name. There is an
    /// entry for the current name and for each `past_name`. The map is shared with the attempts that run in tasks.
    pub(crate) former_names: Arc<Mutex<BTreeMap<&'static str, FormerNames>>>,
    /// The number of ownership changes before this round. The next change ends the round.
    ownership_changes: Offset,
    /// The round also ends when [`Subscription::interruptions`] reaches this value. An operator's pause or a shutdown
    /// advances that watermark.
    ending_interruption: Offset,
}

impl Owner {
    /// Delivers events whenever this node owns the subscriber, until the node drains or the journal closes.
    /// `head_at_start` is the head of the journal when the node started.
    pub(crate) async fn run(
        subscription: Arc<Subscription>,
        commands: Arc<Commands>,
        head_at_start: Offset,
    ) {
        let mut owner = Self {
            work: subscription.work(&commands.node),
            subscription,
            commands,
            former_names: Arc::default(),
            ownership_changes: Offset::ZERO,
            ending_interruption: Offset::ZERO,
        };
        let mut follows_fault = false;

        loop {
            // Both counters are read before the check of ownership, so that no change in between is missed.
            owner.ownership_changes = owner.commands.balancer.ownership_changes().get();
            owner.ending_interruption = owner.subscription.interruptions.get().next().min(DRAINING);

            let workload = Workload::Subscriber(owner.subscription.name);
            let reason = if owner.commands.balancer.owns(workload) {
                let settled = &Watermark::default();
                let epoch =
                    Box::pin(OwnershipEpoch::run(&owner, head_at_start, follows_fault, settled));
                match &owner.subscription.target {
                    // For an inbox, the epoch only manages the dead letters. The broker's messages are consumed by the
                    // inbox's intake, which runs beside the epoch.
                    SubscriptionTarget::Inbox(target) => {
                        Box::pin(run_with_intake(&owner, target, settled, epoch)).await
                    }
                    _ => epoch.await,
                }
            } else {
                let Err(reason) = owner.stand_by(head_at_start).await;
                reason
            };
            follows_fault = matches!(reason, StopReason::Failed(_));

            let error = match reason {
                // This is no shutdown: an operator has paused or resumed the subscriber.
                StopReason::Draining if owner.subscription.interruptions.get() < DRAINING => {
                    owner.report_not_owning(SubscriberState::Idle);
                    continue;
                }
                StopReason::Draining | StopReason::JournalClosed => {
                    owner.report_not_owning(SubscriberState::Idle);
                    return;
                }
                StopReason::LeadershipChanged | StopReason::BegunElsewhere => continue,
                StopReason::Fenced => "the cursor changed after this owner read it".to_owned(),
                StopReason::Failed(fault) => fault.to_string(),
            };

            // A shutdown or a change of ownership cuts the backoff short.
            let backoff = owner.work.failed(&error);
            let attempts = owner.work.outage().map_or(1, |outage| outage.failures);
            owner.report_not_owning(SubscriberState::Retrying { attempts, error });
            let _ = timeout(owner.host(), backoff, owner.stopped()).await;
        }
    }

    /// The round of a node that is not the owner. It records the first cursor of a new subscriber, and then only waits.
    async fn stand_by(&self, head_at_start: Offset) -> Result<Infallible, StopReason> {
        self.report_not_owning(SubscriberState::Idle);

        let record = Box::pin(beginning::record(self, head_at_start));
        let recorded = race(self.stopped(), record).await?;
        // The node's start waits for this signal. Send it even after a failure, unless a retry may still record the
        // cursor.
        let may_succeed_later = recorded.as_ref().is_err_and(|fault| fault.is_retryable());
        if !may_succeed_later {
            self.subscription.cursor_recorded.advance(SIGNALLED);
        }
        recorded?;

        race(self.stopped(), resting(&self.work, pending())).await
    }

    /// The two inputs that the idempotency key for `event` needs besides the event: the subscriber's name, and the
    /// journal's incarnation, which changes with each restore.
    ///
    /// Both keep the values that they had at the event's first attempt, so that a rename or a restore does not change
    /// the key.
    pub(crate) fn origin(&self, event: &RecordedEvent) -> DeliveryOrigin {
        let name = self.subscription.past_name_of(event).unwrap_or(self.subscription.name);
        let former = self.former_names.lock().get(&name).and_then(|names| names.name_of(event));
        DeliveryOrigin {
            name: former.unwrap_or(name),
            incarnation: self.subscription.origin(event),
        }
    }

    /// Sets the status to `state`, and marks this node as not delivering the events at the moment.
    fn report_not_owning(&self, state: SubscriberState) {
        if let Some(monitor) = self.subscription.target.monitor() {
            monitor.clear();
        }
        let mut status = self.subscription.status.lock();
        status.is_owner = false;
        status.state = state;
    }

    /// Fails if the epoch must end: the node drains, an operator has paused the subscriber, or ownership has changed.
    pub(crate) fn check_active(&self) -> Result<(), StopReason> {
        self.check_not_draining()?;
        if self.commands.balancer.ownership_changes().get() > self.ownership_changes {
            return Err(StopReason::LeadershipChanged);
        }
        Ok(())
    }

    /// Fails if the node drains, or if an operator has paused the subscriber during this round.
    pub(crate) fn check_not_draining(&self) -> Result<(), StopReason> {
        if self.subscription.interruptions.get() >= self.ending_interruption {
            return Err(StopReason::Draining);
        }
        Ok(())
    }

    /// Waits until the round must end, and returns the reason.
    pub(crate) async fn stopped(&self) -> StopReason {
        let changes = self.commands.balancer.ownership_changes();
        let changed = changes.reach(self.ownership_changes.next());
        let interrupted = self.subscription.interruptions.reach(self.ending_interruption);
        match race(interrupted, changed).await {
            Err(_) => StopReason::Draining,
            Ok(true) => StopReason::LeadershipChanged,
            // `reach` returns false if its watermark is closed.
            Ok(false) => StopReason::JournalClosed,
        }
    }

    pub(crate) fn journal(&self) -> &dyn Journal {
        &*self.commands.node.journal
    }

    pub(crate) fn host(&self) -> &dyn Host {
        &*self.commands.node.host
    }

    /// Sleeps for `time`, or until an operator asks to retry at once. Fails if the epoch ends first.
    pub(crate) async fn sleep(&self, time: Duration) -> Result<(), StopReason> {
        let sleep = race(self.subscription.woken(), self.host().sleep(time));
        race(self.stopped(), sleep).await.map(drop)
    }

    pub(crate) fn wall_time(&self) -> Timestamp {
        Timestamp::from_millis(self.commands.node.host.wall_ms())
    }
}
