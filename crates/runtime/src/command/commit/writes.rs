//! Effects of the scheduler: alone, or joined to the effect of a command.

use bytes::Bytes;
use catga_core::saga::StepResult;
use catga_core::{Condition, Context, Fault, FaultCode, NewEvent, Offset, StreamName, Timestamp};
use catga_engine::{Effect, RecordWrite, RecordedAnswer, Verdict};
use catga_journal::RecordedOutcome;

use super::{Committer, InternalEffect};
use crate::command::admission::AdmittedCommand;
use crate::command::faults::invalid_effect;
use crate::command::sends::Cause;

/// The events, records and conditions of an effect.
#[derive(Clone, Debug, Default)]
pub(crate) struct Writes {
    pub(crate) events: Vec<NewEvent>,
    pub(crate) records: Vec<RecordWrite>,
    pub(crate) conditions: Vec<Condition>,
}

impl Writes {
    pub(crate) fn put(&mut self, key: StreamName, value: Bytes) {
        self.records.push(RecordWrite { key, value: Some(value) });
    }

    pub(crate) fn delete(&mut self, key: StreamName) {
        self.records.push(RecordWrite { key, value: None });
    }

    /// Adds the condition that the record `key` was last written at `offset`, or does not exist.
    pub(crate) fn require(&mut self, key: StreamName, offset: Option<Offset>) {
        self.conditions.push(Condition::RecordAt { key, offset });
    }

    pub(crate) fn append(&mut self, other: Self) {
        self.events.extend(other.events);
        self.records.extend(other.records);
        self.conditions.extend(other.conditions);
    }

    /// Merges these writes into a handler's effect. The handler's records win, and its conditions keep their indexes.
    pub(crate) fn join(self, effect: &mut Effect) {
        effect.events.extend(self.events);
        effect.records.splice(0..0, self.records);
        effect.conditions.extend(self.conditions);
    }
}

/// The send or the step of a saga that runs a command.
pub(crate) struct JoinedJob<'a> {
    /// The seed for the ids of the command's sends.
    pub(crate) origin: &'a str,
    /// The cause of the command's sends; none if the command itself is.
    pub(crate) cause: Option<&'a Cause>,
    /// Returns the job's writes for the effect. It is called for each attempt, with the answer.
    pub(crate) writes: &'a (dyn Fn(StepResult) -> Result<Writes, Fault> + Sync),
}

catga_core::format_by!(Debug for JoinedJob<'_>, |it, f| f.debug_tuple("JoinedJob").field(&it.origin).finish());

impl Committer {
    /// Commits `writes` as the owner of a job. Returns the offset; none if a condition does not hold.
    ///
    /// An outdated node commits nothing, not even a failed attempt: its job may have missed an event.
    pub(crate) async fn commit_writes(
        &self,
        writes: Writes,
        context: &Context,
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
        let (id, verdict) = self.commit_internal(effect).await;
        match verdict? {
            Verdict::Counted { offset } | Verdict::Duplicate { of: offset } => Ok(Some(offset)),
            Verdict::Conflict { .. } => Ok(None),
            Verdict::Invalid(rejection) => Err(invalid_effect(id, None, rejection)),
        }
    }

    /// Commits `writes` from any node, and returns the offset. The fault is `Contention` if a condition does not hold.
    pub(crate) async fn append_writes(
        &self,
        call: &mut AdmittedCommand<'_>,
        writes: Writes,
        context: &Context,
    ) -> Result<Offset, Fault> {
        let Writes { events, records, conditions } = writes;
        let mut effect = self.effect(call, context, RecordedAnswer::None, events, conditions);
        effect.records = records;
        self.append(call, effect).await
    }

    /// Records `answer`, with the `code` of a rejection, under the key of `call` from any node, unless that key has an effect.
    pub(crate) async fn append_answer(
        &self,
        call: &mut AdmittedCommand<'_>,
        (answer, code): (RecordedAnswer, Option<&str>),
        context: &Context,
    ) -> Result<(), Fault> {
        let mut effect = self.effect(call, context, answer, Vec::new(), Vec::new());
        effect.records.extend(code.map(RecordedOutcome::code_write));
        self.append(call, effect).await.map(drop)
    }

    async fn append(
        &self,
        call: &mut AdmittedCommand<'_>,
        effect: Effect,
    ) -> Result<Offset, Fault> {
        let appended = if self.node.peers.is_some() {
            Box::pin(self.append_at_leader(call, effect)).await
        } else {
            self.append_locally(call, effect).await
        };
        appended.inspect_err(|fault| self.ids.check_expired(call.id, fault))
    }
}

/// The fault of writes whose conditions do not hold.
#[cold]
pub(crate) fn changed_meanwhile() -> Fault {
    Fault::new(
        FaultCode::Contention,
        "the send, saga or inbox offset was changed concurrently; read its current state and try again",
    )
}
