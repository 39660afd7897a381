//! Makes one attempt to deliver an event: runs the subscriber, and commits the writes that it has staged in its `Tx`.
//!
//! The staged writes and the new cursor are one effect, so the writes for an event are never recorded twice. If the
//! effect conflicts with a command, the subscriber runs again. All these runs count as one attempt.

use std::time::Duration;

use catga_vocabulary::{Condition, FaultKind, Offset, RecordedEvent};

use super::outcome::{DeliveryOutcome, StopReason};
use super::owner::Owner;
use super::ownership_epoch::OwnershipEpoch;
use super::run::{Rerun, Staged, permanent};
use super::target::{DeliveryError, SubscriptionTarget};
use crate::base::work_error::WorkError;
use crate::command::read_models::{CONTENTION_REMEDY, Contest, Guards, Turn};
use crate::subscribers::bridges::inbox::subscriber::retry_failed_message;
use crate::subscribers::cursors::progress::SubscriberProgress;

impl OwnershipEpoch<'_> {
    /// Makes attempt number `attempt` at `event`, counted from 1. If it succeeds, `next` becomes the subscriber's
    /// progress (its cursor and its queue of failed events).
    pub(super) async fn attempt(
        &mut self,
        event: &RecordedEvent,
        attempt: u32,
        next: &SubscriberProgress,
    ) -> Result<DeliveryOutcome, StopReason> {
        let owner @ Owner { subscription, commands, work, .. } = self.owner;
        if let Err(error) = subscription.check_taken(event) {
            return Ok(DeliveryOutcome::Failed(error));
        }

        // A bridge has no subscriber to run: an outbox publishes the event, and an inbox retries the failed message
        // that the event records.
        let recorder = &mut self.recorder;
        if let Some(publishing) = &mut self.publishing {
            return Box::pin(publishing.publish_one(recorder, event, next.clone())).await;
        }
        if let SubscriptionTarget::Inbox(inbox) = &subscription.target {
            return Box::pin(retry_failed_message(recorder, inbox, event, next.clone())).await;
        }

        let mut rerun = Rerun::default();
        let was_outage = recorder.progress.queue().is_outage();
        // While the subscriber runs again after a conflict, the events of other streams wait. So after a time limit,
        // the reruns move to a separate task. For a first attempt, the clock starts at its first conflict. For a retry
        // it starts now, since this event has blocked the other streams before.
        let retry_began = (attempt > 1).then(|| owner.host().now());

        // Each round is one run of the subscriber. Only a conflict leads to another round, and `break` is a success.
        loop {
            let staged = match self.retries.run(owner, event, attempt, rerun).await? {
                None => return Ok(DeliveryOutcome::Running),
                Some(Err(error)) => return failed_unless_draining(owner, error),
                Some(Ok(staged)) => staged,
            };

            // This success shows that the systems which the subscriber calls are up. If they seemed to be down, each
            // event that failed meanwhile gets a full set of attempts again.
            let new_attempts =
                if was_outage { subscription.attempts_max(&commands.node) } else { 0 };
            let mut next = next.clone();
            next.end_doubts(new_attempts);

            let Some(Staged { writes, tenant, cause, has_tags, guards, rerun: earlier }) = staged
            else {
                // Nothing is staged, so the cursor can be recorded later.
                recorder.advance(next);
                break;
            };

            let contest =
                guards.as_deref().and_then(|guards| contest_of(guards, &writes.conditions));
            let own_shield = earlier.turn.as_deref().map(Turn::shield);
            if let Some(delay) =
                commands.committer.shields.wait(&writes.events, own_shield, Duration::MAX)
            {
                delay.await;
            }

            // Never date the effect before the event that caused it. The event may come from a node whose clock is
            // ahead.
            let at = owner.wall_time().max(event.meta.at);
            let mut context = event.meta.context();
            context.tenant = tenant;
            let conflict = match recorder.commit(writes, at, &context, cause, next).await {
                Ok(None) => break,
                Ok(Some(conflict)) => conflict,
                Err(StopReason::Failed(fault)) if fault.kind() == FaultKind::TooLarge => {
                    return failed_unless_draining(owner, DeliveryError::Permanent(fault.into()));
                }
                Err(reason) => return Err(reason),
            };
            let may_have_lagged =
                has_tags || guards.as_ref().is_some_and(|it| it.read_upto < conflict);
            match plan_rerun(owner, earlier, conflict, may_have_lagged, retry_began) {
                Ok(planned) => rerun = Rerun { had_tags: has_tags, guards, contest, ..planned },
                Err(error) => return failed_unless_draining(owner, error),
            }
        }

        if was_outage {
            self.end_outage();
        }
        work.advanced();
        Ok(DeliveryOutcome::Delivered)
    }

    /// Retries the events that have failed during an outage, since a delivery has succeeded again.
    fn end_outage(&mut self) {
        tracing::info!(
            subscriber = self.owner.subscription.name,
            "the outage is over: retrying its events"
        );
        self.retries.hasten_all();
    }
}

/// Reports `error` as the outcome of the attempt. During a shutdown or an operator's pause, this returns `Draining`
/// instead: stopping may have caused the error, so the attempt must not count.
fn failed_unless_draining(
    owner: &Owner,
    error: DeliveryError,
) -> Result<DeliveryOutcome, StopReason> {
    owner.check_not_draining()?;
    Ok(DeliveryOutcome::Failed(error))
}

/// What a run with these `guards` and `conditions` needs for a turn after a conflict; `None` if it has no guard.
fn contest_of(guards: &Guards, conditions: &[Condition]) -> Option<Box<Contest>> {
    if guards.added.is_empty() {
        return None;
    }
    // The guards on views come last, and fail most often.
    Some(Box::new(Contest { conditions: conditions.to_vec(), failed: guards.added.end - 1 }))
}

/// Decides whether the subscriber runs again, after its writes have conflicted with the effect at `conflict`. `earlier`
/// describes the attempt's previous conflicts. `may_have_lagged` is true if the run may have read a view without that
/// effect.
///
/// # Errors
/// If another run would conflict in the same way, or if the attempt has used up `limits.reruns`.
fn plan_rerun(
    owner: &Owner,
    earlier: Rerun,
    conflict: Offset,
    may_have_lagged: bool,
    retry_began: Option<Duration>,
) -> Result<Rerun, DeliveryError> {
    // The same effect has caused two conflicts in a row, although this run could see that effect. So the cause is not
    // stale data: the subscriber tries to create a stream that already exists.
    if earlier.last_conflict == Some(conflict) && !may_have_lagged {
        return Err(permanent(format!(
            "it emits to a stream that exists since offset {conflict}; load it and decide, or record \
             an event that continues it"
        )));
    }

    let runs = earlier.conflicts + 1;
    if earlier.conflicts >= owner.commands.node.limits.reruns {
        let mut why = format!("it conflicted with other commands {runs} times in a row");
        if earlier.guards.is_some() {
            why = format!("{why}. {CONTENTION_REMEDY}");
        }
        return Err(DeliveryError::Failed(WorkError::plain(why)));
    }

    let blocking_since = earlier.blocking_since.or(retry_began);
    Ok(Rerun {
        conflicts: runs,
        last_conflict: Some(conflict),
        blocking_since: blocking_since.or_else(|| Some(owner.host().now())),
        ..earlier
    })
}
