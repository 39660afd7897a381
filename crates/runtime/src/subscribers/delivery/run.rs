//! Runs a cluster-wide subscriber once for one event, and returns the writes that it has staged in its `Tx`.
//!
//! A run commits nothing, so it can happen in a task beside other deliveries. The owner (the node that delivers the
//! subscriber's events) commits the result in [`processing`](super::processing).
//!
//! A subscriber's `Tx` passes the same rules as the `Tx` of a command, in [`effect::from_tx`]. [`DeliveryAuthor`]
//! supplies the steps in which a delivery differs.

use std::sync::Arc;
use std::time::Duration;

use catga_vocabulary::{CurrentCall, Fault, Offset, RecordedEvent, Source, Tx, TxReads};
use futures_util::TryFutureExt;

use super::author::DeliveryAuthor;
use super::owner::Owner;
use super::target::{DeliveryError, DeliveryTarget};
use crate::base::reads::Reads;
use crate::base::work_error::WorkError;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::effect::{self, Draft, HandlerRun};
use crate::command::jobs::Cause;
use crate::command::read_models::{Contest, Guards, Turn};

/// The result of one run of the subscriber. `Ok(None)` is a success with nothing to commit.
pub(crate) type Handled = Result<Option<Staged>, DeliveryError>;

/// What one run of a subscriber has staged. The owner commits it together with the cursor.
pub(crate) struct Staged {
    pub(super) writes: Writes,
    /// The tenant for which the subscriber has acted.
    pub(super) tenant: Option<Arc<str>>,
    /// Says which event has led to the staged events, and is passed on to their subscribers. `None` if no event is
    /// staged.
    pub(super) cause: Option<Cause>,
    /// True if the subscriber has called `tx.require(tag)`.
    pub(super) has_tags: bool,
    /// `None` if the subscriber has read nothing outside of its `Tx`.
    pub(super) guards: Option<Arc<Guards>>,
    /// The conflicts before this run.
    pub(super) rerun: Rerun,
}

/// The conflicts that an attempt has had so far. The default is for its first run.
#[derive(Debug, Default)]
pub(crate) struct Rerun {
    pub(super) conflicts: u32,
    /// The offset of the effect with which the previous run conflicted.
    pub(super) last_conflict: Option<Offset>,
    /// True if the previous run has called `tx.require(tag)`.
    pub(super) had_tags: bool,
    /// The guards of the previous run.
    pub(super) guards: Option<Arc<Guards>>,
    /// The conditions of the previous run, if it had guards. The next run then needs a turn.
    pub(super) contest: Option<Box<Contest>>,
    /// The turn of the attempt, which lasts until its effect counts.
    pub(super) turn: Option<Box<Turn>>,
    /// Since when this attempt's reruns have kept the events of other streams waiting.
    pub(crate) blocking_since: Option<Duration>,
}

impl Rerun {
    /// Waits for the turn of the attempt, or keeps it for another run.
    async fn take_turn(&mut self, commands: &Commands, contest: &Contest) {
        match &self.turn {
            Some(kept) => kept.renew(contest),
            None => {
                let until = commands.node.host.now().saturating_add(commands.node.limits.deadline);
                self.turn = Some(Box::new(Turn::wait(commands, contest, until).await));
            }
        }
    }
}

/// Runs the subscriber once. This changes none of the owner's state, so it may run beside other deliveries.
pub(crate) fn handle(
    owner: &Owner,
    event: &RecordedEvent,
    attempt: u32,
    rerun: Rerun,
) -> impl Future<Output = Handled> {
    run(owner, event, attempt, rerun).map_err(|error| match error {
        // The event is not at fault. If it were set aside, the events of other streams would overtake it.
        DeliveryError::Failed(error) if error.hints.is_storage_outage() => {
            DeliveryError::Postponed { wait: owner.work.failed(&error), error, has_called: false }
        }
        error => error,
    })
}

async fn run(owner: &Owner, event: &RecordedEvent, attempt: u32, rerun: Rerun) -> Handled {
    let Owner { subscription, commands, work, .. } = owner;
    let Some(target) = subscription.target_of(event)? else { return Ok(None) };
    let event = &*commands.streams.tenants.with_owner(event).await.map_err(transient)?;

    // Enforce the subscriber's `concurrency` here, where every run passes. So it also limits retries, and events that
    // have waited behind a failed one.
    let _permit = match &subscription.concurrency {
        Some(concurrency) => concurrency.permits.acquire().await.ok(),
        None => None,
    };

    if target.records() {
        return handle_with_tx(owner, target, event, attempt, rerun).await;
    }
    if subscription.views.must_catch_up(&commands.node) {
        Box::pin(subscription.views.catch_up(&commands.node)).await.map_err(|fault| {
            // Postponed, since the next event would wait for the same leader and views.
            let error = WorkError::from(fault);
            DeliveryError::Postponed { wait: work.failed(&error), error, has_called: false }
        })?;
    }
    let delivery = target.deliver(&commands.node, event, owner.origin(event), attempt, None);
    subscription.attempt(commands, work, event, attempt, delivery).await?;
    Ok(None)
}

/// Runs a subscriber that takes a `Tx`, and turns the transaction into writes.
pub(super) async fn handle_with_tx(
    owner: &Owner,
    target: &dyn DeliveryTarget,
    event: &RecordedEvent,
    attempt: u32,
    mut rerun: Rerun,
) -> Handled {
    let Owner { subscription, commands, work, .. } = owner;

    // After a conflict, also wait until the views include the conflicting effect. Otherwise this run would hit the same
    // conflict.
    let mut wanted = event.meta.position.offset.max(rerun.last_conflict.unwrap_or_default());
    if let Some(contest) = rerun.contest.take() {
        Box::pin(rerun.take_turn(commands, &contest)).await;
        // The earlier turns have recorded events too.
        wanted = wanted.max(commands.node.journal.applied().get());
    }
    subscription.catch_up(&commands.node, work, wanted, &rerun).await?;

    let id_key = commands.secrets.for_delivery(event.meta.position.offset).await?;
    let id_check = commands.node.ids_of_delivery(event.meta.position.offset).await?;
    let views = subscription.views.slowest(commands.node.journal.applied().get());
    let source: Arc<dyn Source> = commands.streams.clone();
    // Give the `Tx` the subscriber name and the journal incarnation that the event's first attempt had. It derives its
    // ids from them, so the ids stay the same after a rename or a restore.
    let mut original = event.meta.clone();
    let origin = owner.origin(event);
    original.position.incarnation = origin.incarnation;
    let mut tx = Tx::for_delivery(origin.name, &original, views, source)
        .with_id_key(id_key)
        .with_id_check(id_check);

    let delivery = target.deliver(&commands.node, event, origin, attempt, Some(&mut tx));
    // The conditions of the commit cover its reads.
    let delivery = Reads::confirmed_on(&commands.node).scope(delivery);
    let delivery = subscription.attempt(commands, work, event, attempt, delivery);
    // In a call of its own, so that `tx.for_tenant` has a current call to change.
    let current =
        if commands.node.has_tenants() { CurrentCall::nested() } else { CurrentCall::NONE };
    let delivery = current.scope(delivery);
    let (delivered, reads) = TxReads::of(delivery).await;
    delivered?;

    let context = &event.meta.context();
    let run = HandlerRun {
        commands,
        command: None,
        until: None,
        has_succeeded: true,
        reads: reads.as_slice(),
    };
    let mut author = DeliveryAuthor::new(owner, event, context, origin.name);
    author.is_follow_up = target.is_follow_up();
    let Draft { writes, requires_tag, .. } = effect::from_tx(&tx, &run, &mut author).await?;

    // After a conflict, fail if the subscriber appends to a stream that has ended. Every further run would conflict
    // with that end too.
    if rerun.last_conflict.is_some() {
        for staged_event in &writes.events {
            commands.streams.check_not_ended(&staged_event.stream).await?;
        }
    }

    // A run that writes nothing needs no effect, unless the reason may be a view that lacked the delivered event.
    // Committing the empty effect then checks the conditions, and forces a rerun if so.
    let guards = author.guards.take();
    let delivered_at = event.meta.position.offset;
    let may_have_lagged =
        requires_tag || guards.as_ref().is_some_and(|guards| guards.read_upto < delivered_at);
    if writes.events.is_empty() && writes.records.is_empty() && !may_have_lagged {
        return Ok(None);
    }
    let cause = author.into_cause_of_events();
    let tenant = tx.context().tenant.clone();
    Ok(Some(Staged { writes, tenant, cause, has_tags: requires_tag, guards, rerun }))
}

/// Classifies the fault of a transaction that cannot be recorded.
impl From<Fault> for DeliveryError {
    fn from(fault: Fault) -> Self {
        if fault.is_permanent() {
            return Self::Permanent(fault.into());
        }
        transient(fault)
    }
}

/// A failure that the runtime itself has found, and that no retry can change.
pub(crate) fn permanent(why: impl Into<String>) -> DeliveryError {
    DeliveryError::Permanent(WorkError::plain(why))
}

/// A failure that is retried, whatever the code of `fault` is.
pub(super) fn transient(fault: Fault) -> DeliveryError {
    DeliveryError::Failed(fault.into())
}
