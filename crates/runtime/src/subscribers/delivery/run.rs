//! One attempt to deliver an event: runs the subscriber, and commits what it has staged.

use std::sync::Arc;
use std::time::Duration;

use catga_core::{Fault, FaultKind, Offset, RecordedEvent, Source, Tx, ViewSet};

use super::outcome::{DeliveryOutcome, StopReason};
use super::owner::Owner;
use super::ownership_epoch::OwnershipEpoch;
use super::target::{DeliveryError, DeliveryTarget, SubscriptionTarget};
use crate::base::context::Feature;
use crate::command::commit::Writes;
use crate::command::indexes::Indexes;
use crate::command::people::keys::people_added;
use crate::command::sends::names::check_replaced;
use crate::command::sends::{Cause, SendOrigin};
use crate::command::streams::boundaries::check_begun;
use crate::command::streams::{boundary_writes, not_ended};
use crate::command::views::{Decider, GuardedViews};
use crate::history::events::DELIVERY_WITH_TX;
use crate::subscribers::bridges::inbox::subscriber::retry_failed_message;
use crate::subscribers::cursors::progress::SubscriberProgress;

const LOG_TARGET: &str = "catga_runtime::read::subscription::delivery";

/// What a run of the subscriber has staged; none if there is nothing to commit.
pub(crate) type Handled = Result<Option<Staged>, Unhandled>;

pub(crate) enum Unhandled {
    Failed(DeliveryError),
    Stopped(StopReason),
}

pub(crate) struct Staged {
    writes: Writes,
    /// What the subscribers of its events get as their cause.
    cause: Option<Cause>,
    /// True if its conditions cover views.
    has_tags: bool,
    /// What the run began with.
    rerun: Rerun,
}

/// The conflicts of an attempt so far.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rerun {
    conflicts: u32,
    last_conflict: Option<Offset>,
    had_tags: bool,
    /// Since when other streams wait for its conflicts.
    pub(crate) since: Option<Duration>,
}

impl OwnershipEpoch<'_> {
    /// Makes one attempt at `event`, and adopts `next` as the progress if it succeeds. Runs the subscriber again after a
    /// conflict.
    pub(crate) async fn attempt(
        &mut self,
        event: &RecordedEvent,
        attempt: u32,
        next: &SubscriberProgress,
    ) -> Result<DeliveryOutcome, StopReason> {
        let owner @ Owner { subscription, commands, work, .. } = self.owner;
        if let Err(why) = subscription.check_taken(event) {
            return Ok(DeliveryOutcome::Failed(permanent(why)));
        }
        let recorder = &mut self.recorder;
        if let Some(publishing) = &mut self.publishing {
            return Box::pin(publishing.publish_one(recorder, event, next.clone())).await;
        } else if let SubscriptionTarget::Inbox(it) = &subscription.target {
            return Box::pin(retry_failed_message(recorder, it, event, next.clone())).await;
        }
        let mut rerun = Rerun::default();
        let is_outage = recorder.progress.queue().is_outage();
        // An event that has failed before has had its rerun in line.
        let began = (attempt > 1).then(|| commands.node.host.now());
        loop {
            let staged = match self.retries.run(owner, (event, attempt), rerun).await? {
                None => return Ok(DeliveryOutcome::Running),
                Some(Err(Unhandled::Stopped(reason))) => return Err(reason),
                Some(Err(Unhandled::Failed(error))) => {
                    // The drain may be the cause, so the attempt does not count.
                    owner.check_not_draining()?;
                    return Ok(DeliveryOutcome::Failed(error));
                }
                Some(Ok(staged)) => staged,
            };
            let mut next = next.clone();
            next.end_doubts(if is_outage { commands.node.limits.delivery_attempts } else { 0 });
            let Some(Staged { writes, cause, has_tags, rerun: before }) = staged else {
                recorder.advance(next);
                break;
            };
            // Never before its cause, whose node may have a faster clock.
            let at = owner.wall_time().max(event.meta.at);
            let error = match recorder
                .commit(writes, (at, &event.meta.context(), cause), next)
                .await
            {
                Ok(None) => break,
                Ok(Some(at)) if before.last_conflict == Some(at) && !has_tags => {
                    permanent(format!(
                        "it emits to a stream that exists since offset {at}; load it and decide, or record \
                         an event that continues it"
                    ))
                }
                Ok(Some(_)) if before.conflicts >= commands.node.limits.reruns => {
                    let runs = before.conflicts + 1;
                    failed(format!("it conflicted with other commands {runs} times in a row"))
                }
                Ok(last_conflict) => {
                    rerun = Rerun {
                        conflicts: before.conflicts + 1,
                        last_conflict,
                        had_tags: has_tags,
                        since: before.since.or(began).or_else(|| Some(commands.node.host.now())),
                    };
                    continue;
                }
                Err(StopReason::Failed(fault)) if fault.kind() == FaultKind::TooLarge => {
                    permanent(fault)
                }
                Err(reason) => return Err(reason),
            };
            owner.check_not_draining()?;
            return Ok(DeliveryOutcome::Failed(error));
        }
        if is_outage {
            tracing::info!(target: LOG_TARGET,
                subscriber = subscription.name,
                "the outage is over: retrying its events"
            );
            self.retries.hasten_all();
        }
        work.advanced();
        Ok(DeliveryOutcome::Delivered)
    }
}

/// Runs the subscriber once. This changes nothing in the owner, so it may run beside other deliveries.
pub(crate) async fn handle(
    owner: &Owner,
    event: &RecordedEvent,
    attempt: u32,
    rerun: Rerun,
) -> Handled {
    let Owner { subscription, commands, work, .. } = owner;
    let Some(target) = subscription.target_of(event)? else { return Ok(None) };
    let _permit = match &subscription.concurrency {
        Some(concurrency) => concurrency.permits.acquire().await.ok(),
        None => None,
    };
    if target.records() {
        return handle_with_tx(owner, target, (event, attempt), rerun).await;
    }
    let delivery = target.deliver(event, owner.origin(event), attempt, None);
    Ok(subscription.attempt((commands, work), (event, attempt), delivery).await.map(|()| None)?)
}

async fn handle_with_tx(
    owner: &Owner,
    target: &dyn DeliveryTarget,
    (event, attempt): (&RecordedEvent, u32),
    rerun: Rerun,
) -> Handled {
    let Owner { subscription, commands, work, .. } = owner;
    let wanted = event.meta.position.offset.max(rerun.last_conflict.unwrap_or_default());
    subscription.catch_up((commands, work), wanted, rerun.had_tags).await?;
    let id_key = commands.secrets.for_delivery(event.meta.position.offset).await?;
    let guard = subscription.views.guarded.begin(commands.node.journal.applied().get());
    let source: Arc<dyn Source> = commands.streams.clone();
    let mut original = event.meta.clone();
    let (name, incarnation) = owner.origin(event);
    original.position.incarnation = incarnation;
    let mut tx = Tx::for_delivery(name, &original, guard.offset, source).with_id_key(id_key);
    let delivery = target.deliver(event, (name, incarnation), attempt, Some(&mut tx));
    let delivery = subscription.attempt((commands, work), (event, attempt), delivery);
    let (delivered, read) = ViewSet::read_by(DELIVERY_WITH_TX.scope((), delivery)).await;
    delivered?;
    check_begun(&*commands.node.journal, &tx.take_continued_streams()).await?;
    commands.streams.tenants.admit_appends(&tx).await?;
    let mut staged = tx.finish()?;
    let has_tags =
        subscription.views.guarded.finish((guard, read), &mut staged.conditions).map_err(failed)?;
    let decider = Decider::delivery(subscription.name, event.meta.message_id);
    if has_tags {
        subscription.views.guarded.check_tags(&commands.node, (decider, read), &mut staged);
        if subscription.views.guarded.distrust_incomplete(read, &mut staged) {
            return Err(failed(GuardedViews::incomplete_view()).into());
        }
    }
    subscription.views.guarded.check_caused(&commands.node, decider, &staged);
    let (added, mut records) = people_added(&staged.people);
    if !staged.indexes.is_empty() {
        records.extend(Indexes::records_for(&staged.indexes));
    }
    let context = &event.meta.context();
    let has_events = !staged.events.is_empty();
    let mut cause = None;
    if has_events || !staged.sends.is_empty() {
        let delivered = &event.into();
        let found = Cause::of_delivery(owner.journal(), subscription.name, delivered).await;
        cause = Some(found.map_err(failed)?);
    }
    if !staged.sends.is_empty() {
        // Wait instead of failing: a rolling upgrade must not cause dead letters.
        owner.activated(Feature::Jobs).await.map_err(Unhandled::Stopped)?;
        let meta = &event.meta;
        let origin = format!("{name}/{}/{}/{}", meta.stream, meta.version, meta.at);
        let replaced = check_replaced(&commands.node, context, &staged.sends, None, false).await;
        let id = meta.message_id;
        let cause = cause.as_ref();
        let replaced = Some(&replaced);
        let sender = SendOrigin { context, origin, id, is_job: false, cause, replaced };
        records.extend(commands.send_writes(&staged.sends, &sender)?.records);
    }
    if !staged.boundaries.is_empty() {
        owner.activated(Feature::Forgetting).await.map_err(Unhandled::Stopped)?;
        records.extend(boundary_writes(commands, &staged.boundaries)?.records);
    }
    if rerun.last_conflict.is_some() {
        for event in &staged.events {
            commands.streams.check_not_ended(&event.stream).await?;
        }
    }
    let appended = staged.appended_streams();
    staged.conditions.extend(appended.iter().map(not_ended));
    if staged.events.is_empty() && records.is_empty() && !has_tags {
        // Nothing is written, and no view that lags can be the reason.
        return Ok(None);
    }
    let limit = commands.node.limits.answer_bytes;
    let largest = staged.events.iter().map(|event| event.payload.len()).max();
    if let Some(bytes) = largest.filter(|bytes| *bytes > limit) {
        let why = format!(
            "it emitted an event of {bytes} bytes; the limit is {limit} \
                     (`limits.answer_bytes`)"
        );
        return Err(permanent(why).into());
    }
    staged.events.extend(added);
    let writes = Writes { events: staged.events, records, conditions: staged.conditions };
    Ok(Some(Staged { writes, cause: cause.filter(|_| has_events), has_tags, rerun }))
}

/// The error of a transaction that cannot be recorded.
impl From<Fault> for Unhandled {
    fn from(fault: Fault) -> Self {
        Self::Failed(if fault.is_permanent() { permanent(fault) } else { failed(fault) })
    }
}

impl From<DeliveryError> for Unhandled {
    fn from(error: DeliveryError) -> Self {
        Self::Failed(error)
    }
}

pub(crate) fn permanent(why: impl std::fmt::Display) -> DeliveryError {
    DeliveryError::Permanent(why.to_string())
}

pub(crate) fn failed(why: impl std::fmt::Display) -> DeliveryError {
    DeliveryError::Failed(why.to_string())
}
