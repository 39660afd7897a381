//! Completes the effect of a command, and proposes it. This adds the answer, and the cause (the event or command that
//! has led to this command).

use std::mem::take;
use std::sync::Arc;

use catga_engine::{Effect, RecordedAnswer};
use catga_journal::RecordedOutcome;
use catga_vocabulary::saga::StepResult;
use catga_vocabulary::{Context, EncodedRejection, Failure, Fault};

use super::author::{CommandAuthor, Unproposed};
use crate::command::admission::work_keys::is_remote_work;
use crate::command::commit::{JoinedWork, Proposal, Writes, add_receipt};
use crate::command::durable::run::Run;
use crate::command::effect::Draft;
use crate::command::jobs::PassedCause;
use crate::command::streams::queues::EffectDecision;

/// An effect that waits for its verdict.
pub(super) struct Proposed {
    pub(super) pending: Proposal,
    /// Passes the verdict on to the commands that are queued for the changed streams. `None` if this attempt held the
    /// permit (the right to run next) of none of those streams.
    pub(super) decision: Option<EffectDecision>,
}

impl CommandAuthor<'_, '_, '_> {
    /// Builds the effect from `draft` and proposes it. The next commands on its streams may then run on the resulting
    /// state, without waiting for the verdict.
    ///
    /// `context` is that of the transaction, with the tenant for which it has acted.
    ///
    /// Not async, so that the large effect is not stored in the future of the command.
    pub(super) fn propose(
        &mut self,
        draft: Draft,
        context: &Context,
    ) -> Result<Proposed, Unproposed> {
        let run = &mut *self.attempt.run;
        let path = run.path;
        let commands = &*path.commands;

        let Writes { events, records, conditions } = draft.writes;
        let answer = take(&mut self.recorded);
        let mut effect = commands.committer.effect(&run.call, context, answer, events, conditions);
        effect.records = records;
        add_receipt(run.context, &mut effect);
        path.handled.add_to(&commands.node, path.name, &mut effect);

        // If the command is a job or a saga step of another application, record its cause for the subscribers of the
        // events.
        if let Some(cause) = &self.cause
            && is_remote_work(run.context)
            && !effect.events.is_empty()
        {
            effect.records.extend(PassedCause::annotation(cause));
        }

        let rejection = self.answer.as_ref().err().and_then(Failure::rejection);
        let code = rejection.map(|rejection| rejection.code);
        let catalog = &commands.releases.catalog;
        match code {
            Some(code) => catalog.admit_rejection(path.name, code, effect.answer.bytes()),
            None => catalog.admit_reply(path.name),
        }
        match run.call.joined {
            Some(work) => answer_work(work, code, &mut effect)?,
            None => answer_caller(run, code, &mut effect),
        }

        let attempt_id = effect.attempt;
        let pending = commands.committer.propose(&mut run.call, effect)?;
        let changed = take(&mut self.changed);
        let decision = self.attempt.reader.pass_on(attempt_id, changed, draft.states);
        Ok(Proposed { pending, decision })
    }
}

/// Adds to `effect` what is needed in case the caller retries. `code` is the code of a rejection.
fn answer_caller(run: &Run<'_>, code: Option<&'static str>, effect: &mut Effect) {
    if let Some(code) = code {
        effect.records.push(RecordedOutcome::code_write(code));
    }
    // The digest of an HTTP request is the same in each shape.
    if run.call.key.is_some() && !run.call.hashes.is_of_request() {
        run.path.versions.shape.add_to(&*run.path.commands.node.journal, effect);
    }
    if let Some(version) = run.path.versions.of_answer(&run.call) {
        effect.records.push(version.to_write());
    }
    if let Some(key) = &run.call.key {
        run.path.commands.admission.saga_keys.guard(key, effect);
    }
}

/// Moves the answer from `effect` into the writes of `work`, since no caller can ask for it.
fn answer_work(
    work: &JoinedWork<'_>,
    code: Option<&str>,
    effect: &mut Effect,
) -> Result<(), Fault> {
    let answer = match take(&mut effect.answer) {
        RecordedAnswer::Reply(reply) => StepResult::Reply(reply),
        RecordedAnswer::Rejection(payload) => {
            StepResult::Rejection(EncodedRejection { payload, code: code.map(Arc::from) })
        }
        RecordedAnswer::None => return Err(Fault::internal("a command has no answer")),
    };

    // `effect.answer` is now unused, so it carries the work item's cause to the subscribers of the events.
    if let Some(cause) = work.cause
        && (cause.is_event() || cause.follows_failure)
        && !effect.events.is_empty()
    {
        effect.answer = PassedCause::answer(cause);
    }
    (work.writes)(answer)?.join(effect);
    Ok(())
}
