//! Makes an effect of the answer and the transaction of an attempt, and proposes it.

use std::mem::take;
use std::sync::Arc;

use catga_core::saga::StepResult;
use catga_core::{EncodedRejection, Failure, Fault, FaultCode, Offset, RejectionKind, Staged, Tx};
use catga_engine::{Effect, RecordedAnswer};
use catga_journal::RecordedOutcome;

use super::sends::Sends;
use super::{Attempt, Unanswered};
use crate::command::admission::with_order;
use crate::command::commit::{JoinedJob, Proposal};
use crate::command::durable::conflict::{Conflict, Subject};
use crate::command::durable::outcome::unreadable_answer;
use crate::command::durable::typed_call::Handled;
use crate::command::indexes::Indexes;
use crate::command::people::keys::people_added;
use crate::command::sends::PassedCause;
use crate::command::streams::queues::EffectDecision;
use crate::command::streams::{boundary_writes, not_ended};
use crate::command::views::Decider;

impl Attempt<'_, '_> {
    /// Proposes the effect; none if this kind of answer is not recorded. It conflicts at once if other commands wait
    /// for one of its tags.
    pub(super) fn propose(
        &mut self,
        answer: &Handled,
        tx: Tx,
        sends: &Sends,
    ) -> Result<Option<(Proposal, Option<EffectDecision>)>, Unanswered> {
        let path = self.run.path;
        let commands = &*self.run.path.commands;
        let Some(recorded) = self.recorded_answer(answer)? else { return Ok(None) };
        let mut staged = tx.finish_in_place()?;
        let requires_tag = self.apply_guard(&mut staged, answer.is_ok())?;
        self.check_sizes(&recorded, &staged)?;
        if let RecordedAnswer::Reply(reply) = &recorded {
            path.versions.check_reply_to(&self.run.call, reply)?;
        }
        if let Some(forwarded) = &mut self.run.call.forwarded {
            forwarded.proposed = recorded.clone();
        }
        let changed = self.reader.changed(&staged);
        let appended = staged.appended_streams();
        let subjects = staged.conditions.iter().map(Subject::of);
        self.subjects.extend(subjects.chain(appended.iter().cloned().map(Subject::Stream)));
        if requires_tag && let Some(index) = self.reader.must_queue(&staged) {
            return Err(self.conflict(Conflict::on(&self.subjects, index, Offset::ZERO, true)));
        }
        staged.conditions.extend(appended.iter().map(not_ended));
        // New keys are recorded even for a rejection, which may contain personal data.
        let (added, records) = people_added(&staged.people);
        staged.events.extend(added);
        let call = &self.run.call;
        let context = self.run.context;
        let events = take(&mut staged.events);
        let conditions = take(&mut staged.conditions);
        let mut effect = commands.committer.effect(call, context, recorded, events, conditions);
        effect.records = records;
        if !staged.indexes.is_empty() && answer.is_ok() {
            effect.records.extend(Indexes::records_for(&staged.indexes));
        }
        path.handled.add_to(&commands.node, path.name, &mut effect);
        effect.digest = with_order(effect.digest, self.order);
        if !staged.boundaries.is_empty() {
            boundary_writes(commands, &staged.boundaries)?.join(&mut effect);
        }
        sends.join(self.run, &staged.sends, &mut effect)?;
        let code = answer.as_ref().err().and_then(Failure::rejection).map(|it| it.code);
        match call.joined {
            Some(job) => answer_job(job, code, &mut effect)?,
            None => self.answer_caller(code, &mut effect),
        }
        let attempt = effect.attempt;
        let pending = commands.committer.propose(&mut self.run.call, effect)?;
        Ok(Some((pending, self.reader.pass_on(attempt, changed, take(&mut staged.states)))))
    }

    /// The answer as it is recorded; none for a fault or a transient rejection.
    ///
    /// A `Forbidden` rejection depends on the grants of the caller, which may change. So it is recorded only for a send
    /// or a step. These have no grants, and would retry an unrecorded answer.
    ///
    /// # Errors
    /// When the recorded answer could not be decoded for a retry.
    fn recorded_answer(&self, answer: &Handled) -> Result<Option<RecordedAnswer>, Fault> {
        let run = &*self.run;
        let encoded =
            || run.typed.encode_answer().map_err(|it| unreadable_answer(run.path.name, &it));
        Ok(match answer {
            Ok(()) => Some(RecordedAnswer::Reply(encoded()?)),
            Err(Failure::Domain(it))
                if it.kind == RejectionKind::Forbidden && run.call.joined.is_none() =>
            {
                None
            }
            Err(Failure::Domain(it)) if !it.is_transient => {
                Some(RecordedAnswer::Rejection(encoded()?))
            }
            Err(_) => None,
        })
    }

    /// Fits the conditions to the views that the handler has read. True if one of them is on a tag.
    fn apply_guard(&mut self, staged: &mut Staged, is_reply: bool) -> Result<bool, Fault> {
        let path = self.run.path;
        let read = self.scope.views();
        let node = &*path.commands.node;
        let guarded = &*path.views.guarded;
        let requires_tag = guarded.finish((self.guard, read), &mut staged.conditions)?;
        let decider = Decider::command(path.name, self.run.call.id, self.run.context.causation);
        if requires_tag {
            guarded.check_tags(node, (decider, read), staged);
        }
        if !is_reply {
            // A rejection records no events and sends, but its conditions must hold.
            staged.events.clear();
            staged.sends.clear();
            staged.boundaries.clear();
        }
        self.distrusts_views = requires_tag && guarded.distrust_incomplete(read, staged);
        guarded.check_caused(node, decider, staged);
        Ok(requires_tag)
    }

    fn check_sizes(&self, answer: &RecordedAnswer, staged: &Staged) -> Result<(), Fault> {
        let limit = self.run.path.commands.node.limits.answer_bytes;
        let events = staged.events.iter().map(|event| event.payload.len());
        let largest = events.fold(answer.bytes().len(), usize::max);
        if largest <= limit {
            return Ok(());
        }
        let message = format!(
            "the handler of `{}` returned an answer or an event of {largest} bytes; the \
             limit is {limit} (`limits.answer_bytes`)",
            self.run.path.name
        );
        Err(Fault::new(FaultCode::AnswerTooLarge, message))
    }

    /// Adds what a retry needs. `code` is that of a rejection.
    fn answer_caller(&self, code: Option<&'static str>, effect: &mut Effect) {
        let path = self.run.path;
        let call = &self.run.call;
        if let Some(code) = code {
            effect.records.push(RecordedOutcome::code_write(code));
        }
        if let Some(version) = path.versions.of_answer(call) {
            effect.records.push(version.to_write());
        }
        if let Some(key) = &call.key {
            path.commands.admission.saga_keys.guard(key, effect);
        }
    }
}

/// Moves the answer into the writes of `job`, since no caller can ask for it.
fn answer_job(job: &JoinedJob<'_>, code: Option<&str>, effect: &mut Effect) -> Result<(), Fault> {
    let answer = match take(&mut effect.answer) {
        RecordedAnswer::Reply(reply) => StepResult::Reply(reply),
        RecordedAnswer::Rejection(payload) => {
            StepResult::Rejection(EncodedRejection { payload, code: code.map(Arc::from) })
        }
        RecordedAnswer::None => return Err(Fault::internal("a command has no answer")),
    };
    if let Some(cause) = job.cause.filter(|it| it.is_event() && !effect.events.is_empty()) {
        effect.answer = PassedCause::answer(cause);
    }
    (job.writes)(answer)?.join(effect);
    Ok(())
}
