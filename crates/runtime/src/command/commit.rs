//! Commits effects. An effect goes in, with the id of its command; the verdict of the engine comes out. It knows no
//! message types.

mod append;
mod chain;
mod internal_effect;
mod writes;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use catga_core::{AttemptId, Condition, Context, Fault, MessageId, NewEvent, Outcome};
use catga_engine::{Effect, RecordedAnswer};
use catga_journal::{Committed, Pending, Role};

pub(crate) use self::internal_effect::InternalEffect;
pub(crate) use self::writes::{JoinedJob, Writes, changed_meanwhile};
use crate::base::context::{Feature, NodeContext};
use crate::base::telemetry::Stage;
use crate::command::admission::call_context::metadata;
use crate::command::admission::{AdmittedCommand, key_retention_ms};
use crate::command::faults::{in_doubt, too_late};
use crate::command::forward::Forwarder;
use crate::command::ids::MessageIds;
use crate::command::releases::Releases;

/// The first engine version that records the digest of a command.
const DIGESTS: u32 = 3;

/// A proposed effect.
#[derive(Debug)]
pub(crate) enum Proposal {
    Local(Pending),
    /// It is sent to the leader when its verdict is awaited.
    Remote(Box<Effect>),
}

/// Proposes effects to the journal, or to the leader, and waits for their verdicts.
#[derive(Debug)]
pub(crate) struct Committer {
    node: Arc<NodeContext>,
    ids: Arc<MessageIds>,
    forwarder: Arc<Forwarder>,
    releases: Arc<Releases>,
    /// True if the program has root keys.
    has_personal_data: bool,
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
        Self { node, ids, forwarder, releases, has_personal_data, attempts: AtomicU64::new(0) }
    }

    /// Binds the effect of `command` to the current leader term, if this node has peers and orders the effect itself.
    pub(crate) fn bind_to_term(&self, command: &mut AdmittedCommand<'_>) {
        // A term that no log reaches. A candidate's own term is unsafe: it has not applied earlier terms yet.
        const NOT_LEADING: u64 = u64::MAX;
        command.term = (self.node.peers.is_some() && command.orderer.is_none()).then(|| {
            let leadership = self.node.journal.leadership();
            if leadership.role == Role::Leader { leadership.term } else { NOT_LEADING }
        });
    }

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
        // The only job with a digest is the message of an inbox, whose key keeps a hash of it anyway.
        if self.records_digests() || (command.joined.is_some() && self.node.has(Feature::Jobs)) {
            effect.digest = hashes.digest;
        }
        effect.at = command.at;
        effect.answer = answer;
        effect.events = events;
        effect.conditions = conditions;
        effect.metadata = metadata(context);
        self.node.check_metadata(&effect);
        effect
    }

    /// Proposes the effect of one attempt, unless the deadline has passed.
    pub(crate) fn propose(
        &self,
        command: &mut AdmittedCommand<'_>,
        effect: Effect,
    ) -> Result<Proposal, Fault> {
        if self.node.host.now() >= command.until {
            return Err(too_late());
        }
        command.set_in_doubt(true);
        Ok(match (&command.orderer, command.term) {
            (Some(_), _) => Proposal::Remote(Box::new(effect)),
            (None, Some(term)) => Proposal::Local(self.node.journal.commit_in_term(effect, term)),
            (None, None) => Proposal::Local(self.node.journal.commit(effect)),
        })
    }

    /// Waits for the verdict on a proposed effect until the deadline.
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
            stopwatch.decided(
                &*self.node.journal,
                verdict.as_ref().ok().and_then(|it| it.as_ref().ok()),
            );
        }
        let committed = match verdict {
            Ok(Ok(committed)) => committed,
            Ok(Err(fault)) => {
                command.set_in_doubt(fault.outcome() == Outcome::Unknown);
                return Err(fault);
            }
            Err(_) => return Err(in_doubt("the deadline passed before the journal answered")),
        };
        command.session_guard.in_doubt = false;
        Ok(committed)
    }

    /// True once all members can record digests, since all must record identical data.
    ///
    /// False if commands may have personal data: the history keeps digests forever, so a name could be brute-forced
    /// after the person was erased.
    pub(crate) fn records_digests(&self) -> bool {
        !self.has_personal_data
            && (self.node.peers.is_none() || self.node.journal.engine().active >= DIGESTS)
    }

    pub(super) fn next_attempt(&self, message: MessageId) -> AttemptId {
        let sequence = self.attempts.fetch_add(1, Ordering::Relaxed);
        AttemptId { message, term: self.node.journal.term(), sequence }
    }
}
