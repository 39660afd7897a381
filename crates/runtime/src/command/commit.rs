//! Commits effects: proposes each one to the journal or to the leader, and waits for the engine's verdict.
//!
//! This file has the three steps for the effect of a command. [`Committer::effect`] builds the effect,
//! [`Committer::propose`] proposes it, and [`Committer::wait_for_verdict`] waits. Nothing here knows the type of a
//! message, since events and answers arrive encoded.
//!
//! The effect of a call without a `Tx`, such as a published event, is complete before it is proposed. So a follower
//! sends the effect itself to the leader, and again if the leader changes. All copies have the id of the call, so the
//! engine counts at most one.
//!
//! - [`writes`] has the events, records and conditions from which other modules build their effects.
//! - [`internal_effect`] commits an effect that has no caller, such as that of a subscriber.

mod internal_effect;
mod writes;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use catga_engine::{Effect, RecordWrite, RecordedAnswer, Verdict};
use catga_journal::{Committed, Pending, RecordedOutcome, Role};
use catga_vocabulary::{
    AttemptId, Condition, Context, Fault, MessageId, NewEvent, Offset, Outcome,
};

pub(crate) use self::internal_effect::InternalEffect;
pub(crate) use self::writes::{JoinedWork, Writes, changed_meanwhile};
use super::faults::{in_doubt, invalid_effect, too_late};
use super::forward::{Forwarder, Target, effect_request, is_retried_at_leader};
use crate::base::context::NodeContext;
use crate::base::telemetry::Stage;
use crate::command::admission::call_context::metadata;
use crate::command::admission::{AdmittedCommand, key_retention_ms, without_content};
use crate::command::ids::MessageIds;
use crate::command::read_models::Shields;
use crate::command::releases::Releases;

/// If the call is a job or a step of another application, makes `effect` name that work item and its caller.
pub(crate) fn add_receipt(context: &Context, effect: &mut Effect) {
    if let Some(receipt) = &context.receipt {
        let value = Some(receipt.value.clone());
        effect.records.push(RecordWrite { key: receipt.key.clone(), value });
    }
}

/// An effect that has been proposed, and whose verdict can be awaited.
#[derive(Debug)]
pub(crate) enum Proposal {
    /// The effect is in this node's journal.
    Local(Pending),
    /// The handler has run on a follower. The effect is sent to the leader only when its verdict is awaited.
    Remote(Box<Effect>),
}

/// Proposes effects to the journal, or to the leader, and waits for their verdicts.
#[derive(Debug)]
pub(crate) struct Committer {
    node: Arc<NodeContext>,
    ids: Arc<MessageIds>,
    forwarder: Arc<Forwarder>,
    releases: Arc<Releases>,
    /// An effect with events waits for these before it is proposed.
    pub(crate) shields: Arc<Shields>,
    /// True if the program has root keys for personal data, so that its commands may contain such data.
    has_personal_data: bool,
    /// The sequence number for the next [`AttemptId`] of this node.
    attempts: AtomicU64,
}

impl Committer {
    pub(super) fn new(
        node: Arc<NodeContext>,
        ids: Arc<MessageIds>,
        forwarder: Arc<Forwarder>,
        releases: Arc<Releases>,
        has_personal_data: bool,
    ) -> Self {
        let shields = Arc::new(Shields::new(Arc::clone(&node)));
        let attempts = AtomicU64::new(0);
        Self { node, ids, forwarder, releases, shields, has_personal_data, attempts }
    }

    /// Makes the effect of `command` valid only in the current term, in which this node must be the leader.
    ///
    /// A node without peers needs no term. Neither does a follower that runs the handler itself, since it sends the
    /// effect to the leader, which checks the term.
    pub(crate) fn bind_to_term(&self, command: &mut AdmittedCommand<'_>) {
        // Used if this node does not lead: no log ever reaches this term, so the effect is refused. The current term
        // would be unsafe on a candidate. It might win that term, and commit an effect whose handler ran before the
        // entries of earlier terms were applied.
        const NOT_LEADING: u64 = u64::MAX;

        let needs_term = self.node.peers.is_some() && command.orderer.is_none();
        command.term = needs_term.then(|| {
            let leadership = self.node.journal.leadership();
            if leadership.role == Role::Leader { leadership.term } else { NOT_LEADING }
        });
    }

    /// Builds the effect of one attempt at `command`. The caller adds the records, if there are any.
    pub(crate) fn effect(
        &self,
        command: &AdmittedCommand<'_>,
        context: &Context,
        answer: RecordedAnswer,
        events: Vec<NewEvent>,
        conditions: Vec<Condition>,
    ) -> Effect {
        let mut effect = Effect::new(command.id, self.next_attempt(command.id));
        let acks = command.acks();
        effect.low_water = acks.low_water;
        effect.kept = acks.kept;
        effect.key = command.key.clone();
        effect.key_retention_ms = key_retention_ms(context);

        let hashes = command.recorded_hashes();
        effect.payload_hash = hashes.exact;
        effect.digest = hashes.digest;
        // The history keeps the exact hash only with a key. Without one, the digest must not be a new way to test
        // guesses of a name after its person was erased.
        if self.has_personal_data && command.key.is_none() {
            effect.digest = without_content(hashes.digest);
        }

        effect.at = command.at;
        effect.answer = answer;
        effect.events = events;
        effect.conditions = conditions;
        effect.metadata = metadata(context);
        effect
    }

    /// Proposes the effect of one attempt, unless the deadline has passed.
    pub(crate) fn propose(
        &self,
        command: &mut AdmittedCommand<'_>,
        mut effect: Effect,
    ) -> Result<Proposal, Fault> {
        if self.node.host.now() >= command.until {
            return Err(too_late());
        }

        self.releases.catalog.complete(&mut effect);

        // From here on the effect may be recorded, even if the caller drops the future of the command.
        command.set_in_doubt(true);
        Ok(match (&command.orderer, command.term) {
            (Some(_), _) => Proposal::Remote(Box::new(effect)),
            (None, Some(term)) => Proposal::Local(self.node.journal.commit_in_term(effect, term)),
            (None, None) => Proposal::Local(self.node.journal.commit(effect)),
        })
    }

    /// Waits for the verdict on a proposed effect, until the deadline of `command`.
    pub(crate) async fn wait_for_verdict(
        &self,
        command: &mut AdmittedCommand<'_>,
        proposal: Proposal,
    ) -> Result<Committed, Fault> {
        command.enter(Stage::Replicate);
        let verdict = match proposal {
            Proposal::Local(pending) => self.node.deadlines.by(command.until, pending).await,
            Proposal::Remote(effect) => {
                Ok(Box::pin(self.forwarder.order_command(command, *effect)).await)
            }
        };
        if let Some(stopwatch) = command.stopwatch {
            let committed = match &verdict {
                Ok(Ok(committed)) => Some(committed),
                _ => None,
            };
            stopwatch.decided(&*self.node.journal, committed);
        }

        let committed = match verdict {
            Ok(Ok(committed)) => committed,
            Ok(Err(fault)) => {
                command.set_in_doubt(fault.outcome() == Outcome::Unknown);
                return Err(fault);
            }
            // The effect may still be recorded, so the command's outcome stays unknown.
            Err(_) => return Err(in_doubt("the deadline passed before the journal answered")),
        };
        command.session_guard.in_doubt = false;
        Ok(committed)
    }

    /// Makes a new id for an attempt at `message`.
    pub(super) fn next_attempt(&self, message: MessageId) -> AttemptId {
        let sequence = self.attempts.fetch_add(1, Ordering::Relaxed);
        AttemptId { message, term: self.node.journal.term(), sequence }
    }

    /// Commits `writes` as the effect of `call`, and returns the offset of the effect.
    ///
    /// # Errors
    /// The fault is `Contention` if a condition does not hold.
    pub(crate) async fn append_writes(
        &self,
        call: &mut AdmittedCommand<'_>,
        writes: Writes,
        context: &Context,
    ) -> Result<Offset, Fault> {
        let Writes { events, records, conditions } = writes;
        let mut effect = self.effect(call, context, RecordedAnswer::None, events, conditions);
        effect.records = records;
        add_receipt(context, &mut effect);
        self.append(call, effect).await
    }

    /// Records `answer` under the idempotency key of `call`, unless that key already has an effect.
    ///
    /// `code` is the code of the rejection, if the answer is a rejection.
    pub(crate) async fn append_answer(
        &self,
        call: &mut AdmittedCommand<'_>,
        answer: RecordedAnswer,
        code: Option<&str>,
        context: &Context,
    ) -> Result<(), Fault> {
        let mut effect = self.effect(call, context, answer, Vec::new(), Vec::new());
        if let Some(code) = code {
            effect.records.push(RecordedOutcome::code_write(code));
        }
        add_receipt(context, &mut effect);
        self.append(call, effect).await.map(drop)
    }

    /// Commits `effect`, through the leader if this node has peers. Returns the offset of the effect.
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

    /// Commits `effect` through this node's own journal. Returns the offset of the effect.
    pub(crate) async fn append_locally(
        &self,
        call: &mut AdmittedCommand<'_>,
        effect: Effect,
    ) -> Result<Offset, Fault> {
        if let Some(delay) = self.shields.wait(&effect.events, None, call.until) {
            delay.await;
        }
        let id = effect.id;
        let key = effect.key.clone();
        let pending = self.propose(call, effect)?;
        match self.wait_for_verdict(call, pending).await?.verdict {
            Verdict::Counted { offset } | Verdict::Duplicate { of: offset } => Ok(offset),
            Verdict::Invalid(rejection) => Err(invalid_effect(id, key.as_ref(), rejection)),
            Verdict::Conflict { .. } => Err(changed_meanwhile()),
        }
    }

    /// Commits `effect` at the current leader, which may be this node. Tries again at the next leader until the effect
    /// is recorded or the call has failed.
    async fn append_at_leader(
        &self,
        call: &mut AdmittedCommand<'_>,
        effect: Effect,
    ) -> Result<Offset, Fault> {
        let mut leader_call = self.forwarder.leader_call(call);
        let appended = loop {
            match leader_call.next_target().await {
                Ok(Target::Local) => {
                    match self.append_locally(call, self.restamped(&effect)).await {
                        // This node may have lost its leadership, so the loop looks for the leader again.
                        Err(fault) if is_retried_at_leader(&fault) => {
                            leader_call.failed_locally(&fault);
                        }
                        // The fault is final, unless this node finds that an earlier try has counted.
                        Err(fault) => break leader_call.conclude(fault).await.into_result(),
                        Ok(offset) => break Ok(offset),
                    }
                }
                Ok(Target::Remote(leader)) => {
                    let remaining = call.until.saturating_sub(self.node.host.now());
                    call.set_in_doubt(true);
                    let mut sent = effect.clone();
                    self.releases.catalog.complete(&mut sent);
                    let request = effect_request(sent, remaining);
                    match leader_call.send(&leader, request).await {
                        Ok(Some(answer)) => break Ok(answer.offset.unwrap_or_default()),
                        // The request must be sent again.
                        Ok(None) => call.set_in_doubt(leader_call.is_in_doubt()),
                        // No answer has arrived, but the call is over: this node has applied the effect, or the call
                        // has failed.
                        Err(resolution) => break resolution.into_result(),
                    }
                }
                // While it waited for a leader, this node has applied the effect or the call has failed.
                Err(resolution) => break resolution.into_result(),
            }
        };
        call.set_in_doubt(appended.is_err() && leader_call.is_in_doubt());
        let offset = appended?;

        // The caller must be able to read its event on this node as soon as the call returns.
        self.node.wait_applied(offset).await;
        Ok(offset)
    }

    /// Copies `effect`, and gives the copy a new attempt id of this node.
    pub(crate) fn restamped(&self, effect: &Effect) -> Effect {
        let mut effect = effect.clone();
        effect.attempt = self.next_attempt(effect.id);
        effect
    }
}
