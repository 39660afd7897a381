use catga_core::{Condition, Context, Fault, MessageId, NewEvent, Timestamp};
use catga_engine::{Directive, Effect, InvalidEffect, RecordWrite, Verdict};

use super::{Committer, SessionGuard};
use crate::command::admission::call_context::metadata;
use crate::command::faults::in_doubt;
use crate::command::sends::Cause;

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
        let InternalEffect { at, context, events, records, conditions, directive, cause } =
            internal;
        if let Err(fault) = self.check_session() {
            return (MessageId::default(), Err(fault));
        }
        let id = self.session.next_id();
        // The id is never retried, so it must not displace the ids in doubt that callers may retry.
        let _session_guard = SessionGuard { committer: self, id, is_local: true, in_doubt: false };
        let mut effect = Effect::new(id, self.next_attempt(id));
        let acks = self.own_acks(id);
        (effect.low_water, effect.kept) = (acks.low_water, acks.kept);
        (effect.at, effect.events) = (at, events);
        (effect.records, effect.conditions) = (records, conditions);
        effect.directive = directive;
        effect.answer = cause.as_ref().map(Cause::to_answer).unwrap_or_default();
        effect.metadata = metadata(context);
        let until = self.host.now().saturating_add(self.limits.deadline);
        let verdict = if self.is_balanced_follower() && effect.directive.is_none() {
            Box::pin(self.order_internal(effect, until)).await
        } else {
            match self.deadlines.by(until, self.journal.commit(effect)).await {
                Ok(Ok(committed)) => Ok(committed.verdict),
                Ok(Err(fault)) => Err(fault),
                Err(_) => Err(in_doubt("the journal did not answer in time")),
            }
        };
        if matches!(verdict, Ok(Verdict::Invalid(InvalidEffect::Expired))) {
            self.session.id_unknown(id);
        }
        (id, verdict)
    }
}
