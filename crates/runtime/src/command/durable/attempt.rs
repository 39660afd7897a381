//! One attempt at a command: runs its handler, proposes the effect, and turns the verdict into an answer or a conflict.
//!
//! [`effect::from_tx`] applies the rules that commands share with subscribers. The children add the rest:
//!
//! - [`author`] has the command-specific steps that `from_tx` calls, such as encoding the answer.
//! - [`proposal`] completes the effect, and proposes it.

mod author;
mod proposal;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;

use catga_engine::{InvalidEffect, Verdict};
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{Condition, Fault, HandlerScope, Offset, Slot, Source, Tx};
use smallvec::SmallVec;

use self::author::{CommandAuthor, Unproposed};
use self::proposal::Proposed;
use super::conflict::{Conflict, Subject};
use super::run::{Execution, Run};
use super::stream_reader::StreamReader;
use super::typed_call::UntypedAnswer;
use crate::base::telemetry::Stage;
use crate::command::commit::changed_meanwhile;
use crate::command::effect::{self, HandlerRun};
use crate::command::faults::{invalid_effect, too_late};
use crate::command::read_models::{Contest, Guards};
use crate::command::streams::queues::EffectDecision;

/// A command without guards takes a turn if a shield has delayed it, and it has had this many conflicts before. An
/// earlier turn would delay the next command on a hot stream, which would then take a turn too.
const CONFLICTS_BEFORE_TURN: u32 = 3;

/// One run of the handler of a command, with the state that is needed to commit the effect and to explain a conflict.
pub(super) struct CommandAttempt<'r, 'a> {
    run: &'r mut Run<'a>,
    reader: Arc<StreamReader>,
    /// How often the command has conflicted before this attempt.
    conflicts: u32,
    /// What the handler has read while it ran.
    scope: HandlerScope,
    /// The stream or tag of each condition of the transaction, by the index of the condition in the effect. Conditions
    /// that are added afterwards, for the work item that runs the command or for its idempotency key, have no entry.
    subjects: SmallVec<Subject, 1>,
    /// `None` if the handler has read nothing outside of its `Tx`.
    guards: Option<Arc<Guards>>,
    /// True if the shield of another handler has delayed the effect.
    was_delayed: bool,
    /// The conditions of the transaction. They are kept only if the command [may need a turn](Self::may_need_turn).
    conditions: Vec<Condition>,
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

impl<'r, 'a> CommandAttempt<'r, 'a> {
    pub(super) fn begin(run: &'r mut Run<'a>, reader: Arc<StreamReader>, conflicts: u32) -> Self {
        run.call.enter(Stage::Handler);
        Self {
            conflicts,
            scope: HandlerScope::default(),
            subjects: SmallVec::new(),
            guards: None,
            was_delayed: false,
            conditions: Vec::new(),
            run,
            reader,
        }
    }

    /// Runs the handler once and commits its effect.
    pub(super) async fn execute(&mut self) -> Result<Execution, Unanswered> {
        let mut tx = self.transaction();
        let answer = self.handle(&mut tx).await?;
        if self.run.path.commands.committer.shields.is_any() && answer.is_ok() {
            Box::pin(self.wait_for_shields(&tx)).await;
        }

        let Proposed { pending, decision } = match self.propose(tx, &answer).await {
            Ok(proposed) => proposed,
            Err(Unproposed::NotAdmitted(fault)) => return Err(fault.into()),
            Err(Unproposed::UnrecordedAnswer) => return self.unrecorded(Ok(answer)).await,
            Err(Unproposed::Failed(fault)) => return self.unrecorded(Err(fault)).await,
            Err(Unproposed::Queued(conflict)) => return Err(conflict),
        };

        let committer = &self.run.path.commands.committer;
        let verdict = committer
            .wait_for_verdict(&mut self.run.call, pending)
            .await
            .map(|committed| committed.verdict);
        if let Some(decision) = decision {
            self.announce(decision, verdict.as_ref().ok());
        }

        match verdict? {
            Verdict::Counted { offset } => Ok(Execution::Completed(answer, Some(offset))),
            Verdict::Duplicate { of } => Ok(self.run.recorded(of).await?),
            Verdict::Conflict { at, condition } => {
                Err(self.failed_condition(condition as usize, at))
            }
            // A retry may have another hash because another release has recorded the command.
            Verdict::Invalid(InvalidEffect::PayloadMismatch) => {
                let of = Box::pin(self.run.same_command()).await?;
                Ok(self.run.recorded(of).await?)
            }
            Verdict::Invalid(invalid) => {
                Err(invalid_effect(self.run.call.id, self.run.call.key.as_ref(), invalid).into())
            }
        }
    }

    fn transaction(&self) -> Tx {
        let call = &self.run.call;
        let context = self.run.context.clone();
        let source: Arc<dyn Source> = self.reader.clone();
        let node = &self.run.path.commands.node;
        let id_check = node.copied.of_shard.clone().map(|rule| rule.ids_of_commands());
        let views = self.run.path.views.slowest(node.journal.applied().get());
        Tx::new(call.id, node.journal.incarnation(), call.at, views, context, source)
            .with_id_key(Some(call.id_key))
            .with_id_check(id_check)
    }

    /// Runs the handler inside its layers, and drops it at the deadline.
    async fn handle(&mut self, tx: &mut Tx) -> Result<UntypedAnswer, Fault> {
        let path = self.run.path;
        let context = self.run.context;
        let until = self.run.call.until;
        let mut unstarted = Some((&mut *self.run.typed, tx));
        let scope = &mut self.scope;
        let mut slot = pin!(Slot::new());
        let node = &*path.commands.node;
        if node.has_tenants() && context.tenant.is_none() {
            scope.allow_tenant();
        }
        let handled = poll_fn(move |cx| {
            let poll = || match unstarted.take() {
                Some((typed, tx)) => typed.start(context, tx, slot.as_mut(), cx),
                None => slot.as_mut().poll(cx).expect("a pending handler is in its slot"),
            };
            scope.poll(path.name, poll)
        });
        let handled = node.supervisor.profiler.timed("command", path.name, handled);
        node.deadlines.by(until, handled).await.map_err(|_| too_late())
    }

    /// Waits for the handlers in their turns whose conditions the events of `tx` would break.
    async fn wait_for_shields(&mut self, tx: &Tx) {
        let path = self.run.path;
        let shields = &path.commands.committer.shields;
        let own_shield = self.reader.shield;
        let until = self.run.call.until;
        if let Some(delay) =
            tx.with_staged(|staged| shields.wait(&staged.events, own_shield, until))
        {
            self.was_delayed = true;
            self.reader.announce_wait();
            delay.await;
        }
    }

    /// Turns `tx` and `answer` into an effect, and proposes the effect.
    async fn propose(&mut self, tx: Tx, answer: &UntypedAnswer) -> Result<Proposed, Unproposed> {
        let path = self.run.path;
        let reads = self.scope.take_reads();
        let run = HandlerRun {
            commands: &path.commands,
            command: Some(path.name),
            until: Some(self.run.call.until),
            has_succeeded: answer.is_ok(),
            reads: reads.as_slice(),
        };
        let mut author = CommandAuthor::new(self, answer);
        let draft = effect::from_tx(&tx, &run, &mut author).await?;
        // No await in between: the last checks of `from_tx` must still hold at the proposal.
        author.propose(draft, tx.context())
    }

    /// Ends an attempt whose `result` is not recorded.
    ///
    /// The handler may have started from effects that had no verdict yet. Those may fail, and all other streams and
    /// views lacked them. Without an effect, no condition notices either. So the handler runs again after their
    /// verdicts.
    async fn unrecorded(
        &self,
        result: Result<UntypedAnswer, Fault>,
    ) -> Result<Execution, Unanswered> {
        if !self.reader.end_unrecorded().await {
            return Err(self.conflict(Conflict::RAN_AHEAD));
        }
        Ok(Execution::Completed(result?, None))
    }

    /// Passes the verdict on to the commands that did not wait for it, and already run on the state after this effect.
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

    /// The result of an attempt whose condition at `index` was broken by the effect at the offset `at`.
    fn failed_condition(&self, index: usize, at: Offset) -> Unanswered {
        if index >= self.subjects.len() {
            return changed_meanwhile().into();
        }
        let mut conflict = Conflict::on(&self.subjects, index, at, self.reader.ran_ahead());
        if index < self.conditions.len() && self.needs_turn(index) {
            conflict.contest = Some(Contest { conditions: self.conditions.clone(), failed: index });
        }
        conflict.guards.clone_from(&self.guards);
        self.conflict(conflict)
    }

    /// False if no conflict makes the command take a turn, so that its conditions need not be kept.
    fn may_need_turn(&self) -> bool {
        self.guards.is_some() || self.was_delayed || self.reader.shield.is_some()
    }

    /// True if the command runs again in a [turn](crate::command::read_models::Turn), after its condition at `index` has
    /// failed. Otherwise it only queues at a stream or a tag.
    fn needs_turn(&self, index: usize) -> bool {
        let added = self.guards.as_ref().map_or(0..0, |guards| guards.added.clone());
        // The handlers in their turns could otherwise come first in each run.
        let is_overtaken =
            self.was_delayed && (!added.is_empty() || self.conflicts >= CONFLICTS_BEFORE_TURN);
        added.contains(&index) || is_overtaken || self.reader.shield.is_some()
    }

    fn conflict(&self, conflict: Conflict) -> Unanswered {
        Unanswered::Conflict(Box::new(conflict))
    }
}
