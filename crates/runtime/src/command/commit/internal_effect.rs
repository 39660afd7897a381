use catga_core::{Condition, Context, Fault, MessageId, NewEvent, Timestamp};
use catga_engine::{Directive, Effect, InvalidEffect, RecordWrite, Verdict};

use super::Committer;
use crate::command::admission::call_context::metadata;
use crate::command::faults::in_doubt;
use crate::command::ids::SessionGuard;
use crate::command::sends::{Cause, PassedCause};

/// An effect that comes from this node and not from a command: the events of a subscriber, the move of
/// its cursor, or a directive to the engine.
#[derive(Debug)]
pub(crate) struct InternalEffect<'a> {
    pub(crate) at: Timestamp,
    pub(crate) context: &'a Context,
    pub(crate) events: Vec<NewEvent>,
    pub(crate) records: Vec<RecordWrite>,
    pub(crate) conditions: Vec<Condition>,
    pub(crate) directive: Option<Directive>,
    /// What the subscribers of its events get as their cause.
    pub(crate) cause: Option<Cause>,
}

impl Committer {
    /// Commits the effect under a new id within the default deadline of a command.
    ///
    /// It needs no permit, since each subscriber and each running job has at most one effect in flight. After a fault
    /// the effect may still be recorded, unless the fault says `NotExecuted`.
    pub(crate) async fn commit_internal(
        &self,
        internal: InternalEffect<'_>,
    ) -> (MessageId, Result<Verdict, Fault>) {
        if let Err(fault) = self.ids.check_session() {
            return (MessageId::default(), Err(fault));
        }
        // The id is never retried, so it must not displace the ids in doubt that callers may retry.
        let session_guard = self.ids.take(None);
        let id = session_guard.id;
        let effect = self.internal_effect(internal, &session_guard);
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
        if matches!(verdict, Ok(Verdict::Invalid(InvalidEffect::Expired))) {
            self.ids.note_unknown(id);
        }
        (id, verdict)
    }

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
        (effect.low_water, effect.kept) = (acks.low_water, acks.kept);
        (effect.at, effect.events) = (at, events);
        (effect.records, effect.conditions) = (records, conditions);
        effect.directive = directive;
        effect.answer = cause.as_ref().map(PassedCause::answer).unwrap_or_default();
        effect.metadata = metadata(context);
        self.node.check_metadata(&effect);
        effect
    }
}
