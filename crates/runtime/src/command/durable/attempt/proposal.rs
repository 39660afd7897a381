//! Completes the effect of a command with its answer, its digest and its cause, and proposes it.

use std::mem::take;
use std::sync::Arc;

use catga_core::saga::StepResult;
use catga_core::{EncodedRejection, Failure, Fault};
use catga_engine::{Effect, RecordedAnswer};
use catga_journal::RecordedOutcome;

use super::author::{CommandAuthor, Unproposed};
use crate::command::admission::job_keys::is_job;
use crate::command::admission::with_order;
use crate::command::commit::{JoinedJob, Proposal, Writes};
use crate::command::durable::run::Run;
use crate::command::effect::Draft;
use crate::command::sends::PassedCause;
use crate::command::streams::queues::EffectDecision;

/// An effect that waits for its verdict.
pub(super) struct Proposed {
    pub(super) pending: Proposal,
    /// Passes the verdict on to the next commands on the changed streams. None if the attempt held the permit of no
    /// changed stream.
    pub(super) decision: Option<EffectDecision>,
}

impl CommandAuthor<'_, '_, '_> {
    /// Proposes the effect that has the writes of `draft`, and lets the next commands on its streams start from it.
    ///
    /// Not async, so that the large effect is not stored in the future of the command.
    pub(super) fn propose(&mut self, draft: Draft) -> Result<Proposed, Unproposed> {
        let run = &mut *self.attempt.run;
        let path = run.path;
        let commands = &*path.commands;

        let Writes { events, records, conditions } = draft.writes;
        let answer = take(&mut self.recorded);
        let mut effect =
            commands.committer.effect(&run.call, run.context, answer, events, conditions);
        effect.records = records;
        path.handled.add_to(&commands.node, path.name, &mut effect);
        effect.digest = with_order(effect.digest, self.attempt.order);

        // The job of another application passes its cause on to the subscribers of the events.
        if let Some(cause) = &self.cause
            && is_job(run.context)
            && !effect.events.is_empty()
        {
            effect.records.extend(PassedCause::annotation(cause));
        }

        let rejection = self.answer.as_ref().err().and_then(Failure::rejection);
        let code = rejection.map(|rejection| rejection.code);
        match run.call.joined {
            Some(job) => answer_job(job, code, &mut effect)?,
            None => answer_caller(run, code, &mut effect),
        }

        let attempt_id = effect.attempt;
        let pending = commands.committer.propose(&mut run.call, effect)?;
        let changed = take(&mut self.changed);
        let decision = self.attempt.reader.pass_on(attempt_id, changed, draft.states);
        Ok(Proposed { pending, decision })
    }
}

/// Adds to `effect` what a retry of the caller needs. `code` is the code of a rejection.
fn answer_caller(run: &Run<'_>, code: Option<&'static str>, effect: &mut Effect) {
    if let Some(code) = code {
        effect.records.push(RecordedOutcome::code_write(code));
    }
    if let Some(version) = run.path.versions.of_answer(&run.call) {
        effect.records.push(version.to_write());
    }
    if let Some(key) = &run.call.key {
        run.path.commands.admission.saga_keys.guard(key, effect);
    }
}

/// Moves the answer from `effect` into the writes of `job`, since no caller can ask for it.
fn answer_job(job: &JoinedJob<'_>, code: Option<&str>, effect: &mut Effect) -> Result<(), Fault> {
    let answer = match take(&mut effect.answer) {
        RecordedAnswer::Reply(reply) => StepResult::Reply(reply),
        RecordedAnswer::Rejection(payload) => {
            StepResult::Rejection(EncodedRejection { payload, code: code.map(Arc::from) })
        }
        RecordedAnswer::None => return Err(Fault::internal("a command has no answer")),
    };

    // The field of the answer is free, so it carries the job's cause to the subscribers of the events.
    if let Some(cause) = job.cause
        && cause.is_event()
        && !effect.events.is_empty()
    {
        effect.answer = PassedCause::answer(cause);
    }
    (job.writes)(answer)?.join(effect);
    Ok(())
}
