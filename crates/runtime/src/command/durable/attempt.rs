//! One attempt at a command: runs its handler, proposes the effect, and turns the verdict into a result or a conflict.

use std::sync::Arc;

use catga_core::saga::StepResult;
use catga_core::{
    Answer, CallSite, CatchPanic, Context, DomainError, Durable, EncodedRejection, Fault,
    FaultCode, Handle, Layer, Offset, Request, Service, Source, Tx, UnkeyedCalls, ViewSet,
    handler_panicked,
};
use catga_engine::{InvalidEffect, RecordedAnswer, Verdict};
use catga_journal::RecordedOutcome;
use catga_journal::failpoints::Failpoint;
use smallvec::SmallVec;

use super::calls::HandlerCall;
use super::conflict::{Conflict, Subject};
use super::encoding::recorded;
use super::stream_reader::StreamReader;
use super::{DurableDispatch, Execution};
use crate::base::telemetry::Stage;
use crate::command::admission::job_keys::is_job;
use crate::command::admission::with_order;
use crate::command::admission::{AdmittedCommand, InspectPayload};
use crate::command::commit::{Proposal, changed_meanwhile};
use crate::command::faults::{invalid_effect, too_late};
use crate::command::payload_order::list_order;
use crate::command::people::keys::people_added;
use crate::command::sends::ids::{OF_MESSAGE, check_unused};
use crate::command::sends::names::{Replaced, check_replaced};
use crate::command::sends::{Cause, CurrentJob, PassedCause, SendOrigin, cause_of_call};
use crate::command::streams::boundaries::check_begun;
use crate::command::streams::queues::EffectDecision;
use crate::command::streams::{boundary_writes, not_ended};
use crate::command::views::{Decider, Guard, GuardedViews};

/// Why an attempt proposes no effect.
enum Unproposed {
    /// This kind of answer is not recorded.
    Unrecorded,
    /// Other commands wait for one of its tags.
    Queued(Box<Conflict>),
    Failed(Fault),
}

impl From<Fault> for Unproposed {
    fn from(fault: Fault) -> Self {
        Self::Failed(fault)
    }
}

/// A proposed effect.
struct ProposedEffect {
    pending: Proposal,
    /// The subjects of the conditions of the handler, in order. Joined conditions follow them.
    conditions: SmallVec<[Subject; 1]>,
    decision: Option<EffectDecision>,
    /// True if its tags must be unused, since the handler has read an incomplete view.
    distrusts_views: bool,
}

impl<S, E, H> DurableDispatch<S, E, H> {
    /// Runs the handler once and commits its effect.
    ///
    /// # Errors
    /// When the effect conflicts with another one.
    pub(super) async fn attempt<M>(
        &self,
        message: &mut Option<M>,
        context: &Context,
        call: &mut AdmittedCommand<'_>,
        reader: Arc<StreamReader>,
        inspect: InspectPayload<'_>,
    ) -> Result<Execution<M::Reply, M::Error>, Conflict>
    where
        M: Request,
        S: Service + Handle<M, Scope = Durable>,
        H: Layer,
    {
        let commands = &self.commands;
        call.enter(Stage::Handler);
        let has_digest = call.joined.is_none() && commands.committer.records_digests();
        let order = message.as_ref().filter(|_| has_digest).map_or(0, list_order);
        let guard = self.views.guarded.begin(commands.node.journal.applied().get());
        let source: Arc<dyn Source> = reader.clone();
        let incarnation = commands.node.journal.incarnation();
        let mut tx = Tx::new(call.id, incarnation, call.at, guard.offset, context.clone(), source);
        let handled = HandlerCall { service: &*self.service, message, context, tx: &mut tx };
        let handled = UnkeyedCalls::of(ViewSet::read_by(CatchPanic::new(
            CallSite::Transaction.scope(self.handlers.around(handled)),
        )));
        let handled = commands.node.supervisor.profiler.timed("command", M::NAME, handled);
        let (answer, read, has_called) = match commands.node.deadlines.by(call.until, handled).await
        {
            Ok(((Ok((answer, _)), read), has_called)) => (answer, read, has_called),
            Ok(((Err(panic), read), has_called)) => {
                (handler_panicked::<M, _, _>(&panic), read, has_called)
            }
            Err(_) => return Ok(Execution::Failed(too_late())),
        };
        if let continued @ [_, ..] = &tx.take_continued_streams()[..]
            && answer.is_ok()
        {
            let node = &commands.node;
            let begun = node.deadlines.by(call.until, check_begun(&*node.journal, continued));
            if let Err(fault) = Box::pin(begun).await.unwrap_or_else(|_| Err(too_late())) {
                return Ok(Execution::Failed(fault));
            }
        }
        if context.tenant.is_some()
            && answer.is_ok()
            && let Err(fault) = Box::pin(commands.streams.tenants.admit_appends(&tx)).await
        {
            return Ok(Execution::Failed(fault));
        }
        if let Err(fault) = commands.gate.admit_tx(call, &tx, answer.is_ok()).await {
            return Ok(Execution::Failed(fault));
        }
        // Boxed, so that other commands move and drop only a null pointer.
        let mut replaced = None;
        if answer.is_ok() && tx.has_named_sends() {
            let (sends, ran_ahead) = (tx.staged_sends(), reader.ran_ahead());
            let check =
                Box::pin(check_replaced(&commands.node, context, &sends, Some(M::NAME), ran_ahead));
            replaced = Some(Box::new(check.await));
        }
        let journal = &*commands.node.journal;
        if let Some(job) = call.joined
            && job.origin.starts_with(OF_MESSAGE)
            && answer.is_ok()
            && tx.has_sends()
            && let Err(fault) =
                Box::pin(check_unused(journal, context, job.origin, &tx.staged_sends())).await
        {
            return Ok(Execution::Failed(fault));
        }
        let job =
            CurrentJob::of_call(journal, context).filter(|_| tx.has_sends() || is_job(context));
        let cause = match cause_of_call(job, journal, (M::NAME, call.id)).await {
            Ok(cause) => cause,
            Err(fault) => return Ok(Execution::Failed(fault)),
        };
        // Not async, so that the large effect is not stored in this future.
        let proposed = match self.propose::<M>(
            &answer,
            (tx, (guard, read)),
            context,
            call,
            &reader,
            (order, cause, replaced.as_deref()),
        ) {
            Ok(proposed) => proposed,
            Err(Unproposed::Queued(conflict)) => return Err(conflict.after_calls(has_called)),
            Err(unrecorded) => {
                // No condition guards an unrecorded answer, so check that the effects it started from were recorded.
                if !reader.start_counted().await {
                    return Err(Conflict::RAN_AHEAD.after_calls(has_called));
                }
                return Ok(match unrecorded {
                    Unproposed::Failed(fault) => Execution::Failed(fault),
                    _ => Execution::Completed(answer, None),
                });
            }
        };
        let ProposedEffect { pending, conditions, decision, distrusts_views } = proposed;
        let verdict = commands
            .committer
            .wait_for_verdict(call, pending)
            .await
            .map(|committed| committed.verdict);
        if let Some(decision) = decision {
            // Cache only applied states: a follower may get the verdict before it applies the effect.
            let applied = commands.node.journal.applied().get();
            let has_counted = matches!(verdict, Ok(Verdict::Counted { offset }) if offset <= applied)
                || Failpoint::UncountedStateCached.is_active();
            for (stream, state) in decision.decided(has_counted) {
                commands.streams.cache_state(&stream, state);
            }
        }
        Ok(match verdict {
            Ok(Verdict::Counted { offset }) => Execution::Completed(answer, Some(offset)),
            Ok(Verdict::Duplicate { of }) => {
                Execution::recorded(commands, of).await.for_caller::<M>(commands, context)
            }
            Ok(Verdict::Conflict { condition, .. }) if condition as usize >= conditions.len() => {
                Execution::Failed(changed_meanwhile())
            }
            Ok(Verdict::Conflict { condition, .. })
                if distrusts_views && matches!(conditions[condition as usize], Subject::Tag(_)) =>
            {
                Execution::Failed(GuardedViews::incomplete_view())
            }
            Ok(Verdict::Conflict { at, condition }) => {
                let conflict =
                    Conflict::on(&conditions, condition as usize, at, reader.ran_ahead());
                return Err(conflict.after_calls(has_called));
            }
            Ok(Verdict::Invalid(InvalidEffect::PayloadMismatch)) => {
                match commands.admission.same_command(call, inspect).await {
                    Ok(of) => {
                        Execution::recorded(commands, of).await.for_caller::<M>(commands, context)
                    }
                    Err(fault) => Execution::Failed(
                        Box::pin(self.versions.check_mismatch::<M>(commands, call, fault)).await,
                    ),
                }
            }
            Ok(Verdict::Invalid(rejection)) => {
                Execution::Failed(invalid_effect(call.id, call.key.as_ref(), rejection))
            }
            Err(fault) => Execution::Failed(fault),
        })
    }

    /// Proposes the effect of an attempt.
    fn propose<M: Request>(
        &self,
        answer: &Answer<M::Reply, M::Error>,
        (tx, views): (Tx, (Guard, ViewSet)),
        context: &Context,
        call: &mut AdmittedCommand<'_>,
        reader: &StreamReader,
        (order, of_caller, replaced): (u64, Option<Box<Cause>>, Option<&Replaced>),
    ) -> Result<ProposedEffect, Unproposed> {
        let commands = &self.commands;
        let Some(recorded) = recorded::<M>(answer, call.joined.is_some())? else {
            return Err(Unproposed::Unrecorded);
        };
        let mut staged = tx.finish()?;
        let requires_tag = self.views.guarded.finish(views, &mut staged.conditions)?;
        let decider = Decider::command(M::NAME, call.id, context.causation);
        if requires_tag {
            self.views.guarded.check_tags(&commands.node, (decider, views.1), &mut staged);
        }
        if answer.is_err() {
            // A rejection records no events and sends, but its conditions must hold.
            staged.events.clear();
            staged.sends.clear();
            staged.boundaries.clear();
        }
        let distrusts_views =
            requires_tag && self.views.guarded.distrust_incomplete(views.1, &mut staged);
        self.views.guarded.check_caused(&commands.node, decider, &staged);
        let limit = commands.node.limits.answer_bytes;
        let events = staged.events.iter().map(|event| event.payload.len());
        let largest = events.fold(recorded.bytes().len(), usize::max);
        if largest > limit {
            return Err(Fault::new(
                FaultCode::AnswerTooLarge,
                format!(
                    "the handler of `{}` returned an answer or an event of {largest} bytes; the \
                     limit is {limit} (`limits.answer_bytes`)",
                    M::NAME
                ),
            )
            .into());
        }
        if let RecordedAnswer::Reply(reply) = &recorded {
            self.versions.check_reply_to::<M>(call, reply)?;
        }
        if let Some(forwarded) = &mut call.forwarded {
            forwarded.proposed = recorded.clone();
        }
        let changed = reader.changed(&staged);
        let conditions = staged.conditions.iter().map(Subject::of);
        let appended = staged.appended_streams();
        let conditions: SmallVec<_> =
            conditions.chain(appended.iter().cloned().map(Subject::Stream)).collect();
        if requires_tag && let Some(index) = reader.must_queue(&staged) {
            let conflict = Conflict::on(&conditions, index, Offset::ZERO, true);
            return Err(Unproposed::Queued(Box::new(conflict)));
        }
        staged.conditions.extend(appended.iter().map(not_ended));
        // New keys are recorded even for a rejection, which may contain personal data.
        let (added, records) = people_added(&staged.people);
        staged.events.extend(added);
        let mut effect =
            commands.committer.effect(call, context, recorded, staged.events, staged.conditions);
        effect.records = records;
        if !staged.indexes.is_empty() && answer.is_ok() {
            effect.records.extend(commands.indexes.records_for(&staged.indexes));
        }
        self.handled.add_to(&commands.node, M::NAME, &mut effect);
        effect.digest = with_order(effect.digest, order);
        if !staged.boundaries.is_empty() {
            boundary_writes(commands, &staged.boundaries)?.join(&mut effect);
        }
        if !staged.sends.is_empty() {
            let origin = match call.joined {
                Some(job) => job.origin.to_owned(),
                None => format!("{}/{}", commands.node.journal.incarnation(), call.id),
            };
            let is_job = call.joined.is_some();
            let cause = call.joined.map_or(of_caller.as_deref(), |job| job.cause);
            let sender = SendOrigin { context, origin, id: call.id, is_job, cause, replaced };
            commands.send_writes(&staged.sends, &sender)?.join(&mut effect);
        }
        if let Some(cause) = &of_caller
            && is_job(context)
            && !effect.events.is_empty()
        {
            effect.records.extend(PassedCause::annotation(cause));
        }
        let code = answer.as_ref().err().and_then(|it| it.rejection()).map(DomainError::code);
        if let Some(joined) = call.joined {
            // No caller can ask for the answer.
            let answer = match std::mem::take(&mut effect.answer) {
                RecordedAnswer::Reply(reply) => StepResult::Reply(reply),
                RecordedAnswer::Rejection(payload) => {
                    StepResult::Rejection(EncodedRejection { payload, code: code.map(Arc::from) })
                }
                RecordedAnswer::None => {
                    return Err(Fault::internal("a command has no answer").into());
                }
            };
            if let Some(cause) =
                joined.cause.filter(|it| it.is_event() && !effect.events.is_empty())
            {
                effect.answer = PassedCause::answer(cause);
            }
            (joined.writes)(answer)?.join(&mut effect);
        } else {
            if let Some(code) = code {
                effect.records.push(RecordedOutcome::code_write(code));
            }
            if let Some(version) = self.versions.of_answer::<M>(call) {
                effect.records.push(version.to_write());
            }
        }
        if let (Some(key), None) = (&call.key, call.joined) {
            commands.admission.saga_keys.guard(key, &mut effect);
        }
        let attempt = effect.attempt;
        let pending = commands.committer.propose(call, effect)?;
        let decision = reader.pass_on(attempt, changed, staged.states);
        Ok(ProposedEffect { pending, conditions, decision, distrusts_views })
    }
}
