//! One attempt at a command: runs its handler, proposes the effect, and turns the verdict into an answer or a conflict.

mod proposal;
mod sends;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;

use catga_core::secret_fields::with_blank_passwords;
use catga_core::{Fault, HandlerScope, Offset, Slot, Source, Tx};
use catga_engine::{InvalidEffect, Verdict};
use catga_journal::failpoints::Failpoint;
use smallvec::SmallVec;

use self::sends::Sends;
use super::conflict::{Conflict, Subject};
use super::run::{Execution, Run};
use super::stream_reader::StreamReader;
use super::typed_call::Handled;
use crate::base::telemetry::Stage;
use crate::command::commit::changed_meanwhile;
use crate::command::faults::{invalid_effect, too_late};
use crate::command::streams::boundaries::check_begun;
use crate::command::streams::queues::EffectDecision;
use crate::command::views::{Guard, GuardedViews};

/// One run of a handler, and what decides about its effect.
pub(super) struct Attempt<'r, 'a> {
    run: &'r mut Run<'a>,
    reader: Arc<StreamReader>,
    /// The order of the lists in the message, which the digest of the effect includes.
    order: u64,
    guard: Guard,
    scope: HandlerScope,
    /// The subjects of the conditions of the handler, in order. Joined conditions follow them.
    subjects: SmallVec<[Subject; 1]>,
    /// True if its tags must be unused, since the handler has read an incomplete view.
    distrusts_views: bool,
}

/// Why an attempt has no answer.
pub(super) enum Unanswered {
    Conflict(Box<Conflict>),
    Failed(Fault),
}

impl From<Fault> for Unanswered {
    fn from(fault: Fault) -> Self {
        Self::Failed(fault)
    }
}

impl<'r, 'a> Attempt<'r, 'a> {
    pub(super) fn begin(run: &'r mut Run<'a>, reader: Arc<StreamReader>) -> Self {
        let commands = &*run.path.commands;
        run.call.enter(Stage::Handler);
        let has_digest = run.call.joined.is_none() && commands.committer.records_digests();
        Self {
            order: if has_digest { with_blank_passwords(|| run.typed.order()).0 } else { 0 },
            guard: run.path.views.guarded.begin(commands.node.journal.applied().get()),
            scope: HandlerScope::default(),
            subjects: SmallVec::new(),
            distrusts_views: false,
            run,
            reader,
        }
    }

    /// Runs the handler once and commits its effect.
    pub(super) async fn execute(&mut self) -> Result<Execution, Unanswered> {
        let mut tx = self.transaction();
        let answer = self.handle(&mut tx).await?;
        self.admit(&tx, answer.is_ok()).await?;
        let sends = Sends::prepare(self, &tx, answer.is_ok()).await?;
        // Not async, so that the large effect is not stored in this future.
        let (pending, decision) = match self.propose(&answer, tx, &sends) {
            Ok(Some(proposed)) => proposed,
            Ok(None) => return self.unrecorded(Ok(answer)).await,
            Err(Unanswered::Failed(fault)) => return self.unrecorded(Err(fault)).await,
            Err(queued) => return Err(queued),
        };
        let committer = &self.run.path.commands.committer;
        let verdict =
            committer.wait_for_verdict(&mut self.run.call, pending).await.map(|it| it.verdict);
        if let Some(decision) = decision {
            self.announce(decision, verdict.as_ref().ok());
        }
        match verdict? {
            Verdict::Counted { offset } => Ok(Execution::Completed(answer, Some(offset))),
            Verdict::Duplicate { of } => Ok(self.run.recorded(of).await?),
            Verdict::Conflict { at, condition } => {
                Err(self.failed_condition(condition as usize, at))
            }
            Verdict::Invalid(InvalidEffect::PayloadMismatch) => match self.run.same_command().await
            {
                Ok(of) => Ok(self.run.recorded(of).await?),
                Err(fault) => Err(Box::pin(self.run.check_mismatch(fault)).await.into()),
            },
            Verdict::Invalid(invalid) => {
                Err(invalid_effect(self.run.call.id, self.run.call.key.as_ref(), invalid).into())
            }
        }
    }

    fn transaction(&self) -> Tx {
        let call = &self.run.call;
        let context = self.run.context.clone();
        let source: Arc<dyn Source> = self.reader.clone();
        let incarnation = self.run.path.commands.node.journal.incarnation();
        Tx::new(call.id, incarnation, call.at, self.guard.offset, context, source)
            .with_id_key(Some(call.id_key))
    }

    /// Runs the handler inside its layers, and drops it at the deadline.
    async fn handle(&mut self, tx: &mut Tx) -> Result<Handled, Fault> {
        let path = self.run.path;
        let context = self.run.context;
        let until = self.run.call.until;
        let mut unstarted = Some((&mut *self.run.typed, tx));
        let scope = &mut self.scope;
        let mut slot = pin!(Slot::new());
        let handled = poll_fn(move |cx| {
            scope.poll(path.name, || match unstarted.take() {
                Some((typed, tx)) => typed.start(context, tx, slot.as_mut(), cx),
                None => slot.as_mut().poll(cx).expect("a pending handler is in its slot"),
            })
        });
        let node = &*path.commands.node;
        let handled = node.supervisor.profiler.timed("command", path.name, handled);
        node.deadlines.by(until, handled).await.map_err(|_| too_late())
    }

    /// Checks that this node may record what the handler has staged.
    async fn admit(&self, tx: &Tx, is_reply: bool) -> Result<(), Fault> {
        let commands = &*self.run.path.commands;
        let call = &self.run.call;
        if let continued @ [_, ..] = &tx.take_continued_streams()[..]
            && is_reply
        {
            let node = &commands.node;
            let begun = node.deadlines.by(call.until, check_begun(&*node.journal, continued));
            Box::pin(begun).await.map_err(|_| too_late())??;
        }
        if self.run.context.tenant.is_some() && is_reply {
            Box::pin(commands.streams.tenants.admit_appends(tx)).await?;
        }
        commands.gate.admit_tx(call, tx, is_reply).await
    }

    /// No condition guards an unrecorded `result`, so the effects from which it started must have been recorded.
    async fn unrecorded(&self, result: Result<Handled, Fault>) -> Result<Execution, Unanswered> {
        if !self.reader.start_counted().await {
            return Err(self.conflict(Conflict::RAN_AHEAD));
        }
        Ok(Execution::Completed(result?, None))
    }

    /// Tells the commands that have started from the effect whether it has counted.
    fn announce(&self, decision: EffectDecision, verdict: Option<&Verdict>) {
        let commands = &*self.run.path.commands;
        // Cache only applied states: a follower may get the verdict before it applies the effect.
        let applied = commands.node.journal.applied().get();
        let has_counted = matches!(verdict, Some(Verdict::Counted { offset }) if *offset <= applied)
            || Failpoint::UncountedStateCached.is_active();
        for (stream, state) in decision.decided(has_counted) {
            commands.streams.cache_state(&stream, state);
        }
    }

    /// The result of an attempt whose condition `index` does not hold since the effect `at`.
    fn failed_condition(&self, index: usize, at: Offset) -> Unanswered {
        match self.subjects.get(index) {
            None => changed_meanwhile().into(),
            Some(Subject::Tag(_)) if self.distrusts_views => GuardedViews::incomplete_view().into(),
            Some(_) => {
                self.conflict(Conflict::on(&self.subjects, index, at, self.reader.ran_ahead()))
            }
        }
    }

    fn conflict(&self, conflict: Conflict) -> Unanswered {
        Unanswered::Conflict(Box::new(conflict.after_calls(self.scope.has_unkeyed_call())))
    }
}
