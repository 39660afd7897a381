//! Commits the effects that the node makes for itself, such as those of subscribers and of the scheduler.
//!
//! Such an effect has no caller. So it passes no admission, and gets a new id each time.

use std::time::Duration;

use catga_engine::{Directive, Effect, IdempotencyKey, InvalidEffect, RecordWrite, Verdict};
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{Condition, Context, Fault, MessageId, NewEvent, Offset, Timestamp};

use super::Committer;
use super::writes::Writes;
use crate::command::admission::PayloadHashes;
use crate::command::admission::call_context::metadata;
use crate::command::faults::{in_doubt, invalid_effect};
use crate::command::ids::SessionGuard;
use crate::command::jobs::{Cause, PassedCause};

/// An effect that comes from this node and not from a command. Examples are the events of a subscriber, the move of a
/// subscriber's cursor, and a directive to the engine.
#[derive(Debug)]
pub(crate) struct InternalEffect<'a> {
    /// The wall time of the effect and of its events.
    pub(crate) at: Timestamp,
    /// Supplies the metadata of the events, such as their tenant.
    pub(crate) context: &'a Context,
    pub(crate) events: Vec<NewEvent>,
    pub(crate) records: Vec<RecordWrite>,
    pub(crate) conditions: Vec<Condition>,
    pub(crate) directive: Option<Directive>,
    /// The event or command that has led to this effect. It is passed on to the subscribers of the effect's events.
    pub(crate) cause: Option<Cause>,
}

impl Committer {
    /// Commits the `writes` of a work item, or of other background work. Returns the offset of the effect; `None` if a
    /// condition does not hold.
    ///
    /// A node whose release is too old to read all events commits nothing, not even the record of a failed attempt,
    /// since its item may have missed an event.
    pub(crate) fn commit_writes(
        &self,
        writes: Writes,
        context: &Context,
    ) -> impl Future<Output = Result<Option<Offset>, Fault>> {
        self.commit_writes_with(writes, context, None)
    }

    /// As [`commit_writes`](Self::commit_writes). If the writes begin a saga with the idempotency key `saga_key`, they
    /// also fail if another effect has that key.
    pub(crate) async fn commit_writes_with(
        &self,
        writes: Writes,
        context: &Context,
        saga_key: Option<&IdempotencyKey>,
    ) -> Result<Option<Offset>, Fault> {
        if self.releases.may_be_outdated() {
            Box::pin(self.releases.confirm_release()).await?;
        }

        let Writes { events, records, conditions } = writes;
        let at = Timestamp::from_millis(self.node.host.wall_ms());
        let effect = InternalEffect {
            at,
            context,
            events,
            records,
            conditions,
            directive: None,
            cause: None,
        };
        let (id, verdict) = self.commit_with_key(effect, saga_key).await;
        match verdict? {
            Verdict::Counted { offset } | Verdict::Duplicate { of: offset } => Ok(Some(offset)),
            Verdict::Conflict { .. } | Verdict::Invalid(InvalidEffect::PayloadMismatch) => Ok(None),
            Verdict::Invalid(rejection) => Err(invalid_effect(id, None, rejection)),
        }
    }

    /// Commits `internal` under a new id, within the default deadline of a command. Returns that id and the verdict.
    ///
    /// The effect does not count against `limits.in_flight`, since each subscriber and each running work item has at
    /// most one effect in flight. After a fault the effect may still be recorded, unless the fault says `NotExecuted`.
    pub(crate) fn commit_internal(
        &self,
        internal: InternalEffect<'_>,
    ) -> impl Future<Output = (MessageId, Result<Verdict, Fault>)> {
        self.commit_with_key(internal, None)
    }

    async fn commit_with_key(
        &self,
        internal: InternalEffect<'_>,
        saga_key: Option<&IdempotencyKey>,
    ) -> (MessageId, Result<Verdict, Fault>) {
        if let Err(fault) = self.ids.check_session() {
            return (MessageId::default(), Err(fault));
        }

        // Take a new id. Unlike a command's id, it is not kept for a retry if the outcome stays unknown. This effect is
        // never retried under that id, and the session's limited room for kept ids is needed for commands.
        let session_guard = self.ids.take(None);
        let id = session_guard.id;
        let mut effect = self.internal_effect(internal, &session_guard);
        if let Some(key) = saga_key {
            let hashes = PayloadHashes::of_saga(id);
            effect.key = Some(key.clone());
            effect.payload_hash = hashes.exact;
            effect.digest = hashes.digest;
        }

        let until = self.node.host.now().saturating_add(self.node.limits.deadline);
        let verdict =
            if self.forwarder.balancer.is_balanced_follower() && effect.directive.is_none() {
                Box::pin(self.forwarder.order_internal(effect, until)).await
            } else {
                match self.node.deadlines.by(until, self.node.journal.commit(effect)).await {
                    Ok(Ok(committed)) => Ok(committed.verdict),
                    Ok(Err(fault)) => Err(fault),
                    Err(_) => Err(in_doubt("the journal did not answer in time")),
                }
            };

        // `Expired` means that the journal has closed this node's session. The node then needs a new one.
        if matches!(verdict, Ok(Verdict::Invalid(InvalidEffect::Expired))) {
            self.ids.note_unknown(id);
        }
        (id, verdict)
    }

    /// Builds the engine's effect from `internal`, under the id of `session_guard`.
    pub(super) fn internal_effect(
        &self,
        internal: InternalEffect<'_>,
        session_guard: &SessionGuard<'_>,
    ) -> Effect {
        let InternalEffect { at, context, events, records, conditions, directive, cause } =
            internal;
        let id = session_guard.id;
        let mut effect = Effect::new(id, self.next_attempt(id));
        let acks = session_guard.acks();
        effect.low_water = acks.low_water;
        effect.kept = acks.kept;

        effect.at = at;
        effect.events = events;
        effect.records = records;
        effect.conditions = conditions;
        effect.directive = directive;
        // No caller can ask for the answer of this effect, so that field carries the cause.
        effect.answer = cause.as_ref().map(PassedCause::answer).unwrap_or_default();
        effect.metadata = metadata(context);
        self.releases.catalog.complete(&mut effect);
        effect
    }

    /// Commits `effects` in order, on the leader. Returns false if one of them has conflicted. It proposes all
    /// before it waits for a verdict, so that they share the syncs of the log.
    ///
    /// Each effect must have events. If the last event of one effect goes to stream S, the next effect counts only if
    /// that event is still the newest in S.
    pub(crate) async fn commit_chain(
        &self,
        effects: Vec<InternalEffect<'_>>,
    ) -> Result<bool, Fault> {
        let delay = effects
            .iter()
            .find_map(|effect| self.shields.wait(&effect.events, None, Duration::MAX));
        if let Some(delay) = delay {
            delay.await;
        }
        self.ids.check_session()?;

        let mut after_previous = None;
        let mut proposed = Vec::new();
        for internal in effects {
            let session_guard = self.ids.take(None);
            let mut effect = self.internal_effect(internal, &session_guard);
            let stream = effect.events.last().expect("each effect has events").stream.clone();
            let after_this = Condition::WrittenBy { stream, attempt: effect.attempt };
            if let Some(condition) = after_previous.replace(after_this) {
                effect.conditions.push(condition);
            }
            if Failpoint::CopyWithoutCondition.is_active() {
                effect.conditions.clear();
            }
            proposed.push((session_guard, self.node.journal.commit(effect)));
        }

        let until = self.node.host.now().saturating_add(self.node.limits.deadline);
        for (session_guard, pending) in proposed {
            let committed = match self.node.deadlines.by(until, pending).await {
                Ok(answer) => answer?,
                Err(_) => return Err(in_doubt("the journal did not answer in time")),
            };
            match committed.verdict {
                Verdict::Counted { .. } | Verdict::Duplicate { .. } => {}
                // The remaining effects depend on this one, so none of them can count.
                Verdict::Conflict { .. } => return Ok(false),
                Verdict::Invalid(why) => {
                    // The journal has closed this node's session, so the node needs a new one.
                    if why == InvalidEffect::Expired {
                        self.ids.note_unknown(session_guard.id);
                    }
                    return Err(invalid_effect(session_guard.id, None, why));
                }
            }
        }
        Ok(true)
    }
}
