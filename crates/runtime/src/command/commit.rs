mod append;
mod internal_effect;
mod writes;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use catga_core::{
    AttemptId, Condition, Context, Fault, FaultCode, MessageId, NewEvent, Outcome, PersonCipher,
    StagedSend,
};
use catga_engine::{Effect, RecordedAnswer};
use catga_journal::{Committed, FillLevel, Role};
use tokio::sync::{Semaphore, SetOnce};

pub(crate) use self::internal_effect::InternalEffect;
pub(crate) use self::writes::{JoinedJob, Writes, changed_meanwhile};
use crate::base::context::{Feature, NodeContext};
use crate::base::telemetry::Stage;
use crate::command::admission::admitted_command::SessionGuard;
pub(crate) use crate::command::admission::admitted_command::{AdmittedCommand, ForwardedState};
use crate::command::admission::backlog::Backlog;
use crate::command::admission::call_context::metadata;
use crate::command::admission::in_flight::InFlightCommands;
pub use crate::command::admission::key_retention::check_key_retention;
pub(crate) use crate::command::admission::key_retention::key_retention_ms;
pub(crate) use crate::command::admission::lookup::CommandLookup;
pub(crate) use crate::command::admission::overload::is_of_backlog;
pub(crate) use crate::command::admission::payload_hashes::{
    InspectPayload, PayloadHashes, PayloadShape, with_order,
};
use crate::command::balance::{Announcement, Balance, Reservations};
use crate::command::clock_check::ClockCheck;
use crate::command::faults::in_doubt;
pub(crate) use crate::command::faults::{invalid_effect, too_late, unencodable};
pub(crate) use crate::command::forward::forwarder::CommandParts;
pub(crate) use crate::command::forward::ordering::{Orderer, Proposal};
use crate::command::forward::{ForwardContext, LeaderCall, RequestBatcher, catch_up, open_session};
use crate::command::ids::session::{Session, SessionAcks};
use crate::command::releases::{Release, Releases};
use crate::command::sends::{SendCount, SendOrigin, StageSends};
use crate::command::streams::aggregate_cache::AggregateCache;
pub(crate) use crate::command::streams::boundaries::{check_begun, not_ended};
use crate::command::streams::queues::StreamQueues;
use crate::command::streams::snapshots::Snapshots;

/// Commits effects to the journal: admits commands, assigns ids, finds duplicates and enforces
/// deadlines. It knows no message types.
#[derive(Debug)]
pub(crate) struct Committer {
    pub(crate) node: Arc<NodeContext>,
    /// None without peers.
    requests: Option<Arc<RequestBatcher>>,
    /// Some on a balanced node, which runs handlers even as a follower.
    pub(crate) balance: Option<Balance>,
    pub(crate) releases: Arc<Releases>,
    reservations: Reservations,
    session: Session,
    /// Set once another process has taken the name of this node.
    pub(crate) superseded: SetOnce<Fault>,
    in_flight: Arc<InFlightCommands>,
    /// Bounds the commands in flight; a large command takes several permits.
    permits: Arc<Semaphore>,
    backlog: Backlog,
    attempts: AtomicU64,
    /// The per-stream queues of the commands on this node.
    pub(crate) streams: Arc<StreamQueues>,
    aggregates: AggregateCache,
    /// Set before the node serves, if it has a disk and knows its build.
    pub(crate) snapshots: OnceLock<Arc<Snapshots>>,
    pub(crate) sends: SendCount,
    clock_check: ClockCheck,
    /// None if the program has no root keys.
    pub(super) person_cipher: Option<Arc<dyn PersonCipher>>,
    /// Makes the records of the sends of a transaction.
    stage_sends: StageSends,
}

impl std::ops::Deref for Committer {
    type Target = NodeContext;

    fn deref(&self) -> &NodeContext {
        &self.node
    }
}

impl Committer {
    /// Opens this node's session in the journal. A balanced node has an announcement.
    pub(crate) async fn open(
        node: Arc<NodeContext>,
        (balanced, release): (Option<Announcement>, Release),
        person_cipher: Option<Arc<dyn PersonCipher>>,
        stage_sends: StageSends,
    ) -> Result<Arc<Self>, Fault> {
        let NodeContext { name, host, journal, limits, deadlines, peers, .. } = &*node;
        let requests = peers.clone().map(|peers| RequestBatcher::new(Arc::clone(host), peers));
        let context = requests.as_ref().map(|requests| ForwardContext {
            node: name,
            host: &**host,
            journal: &**journal,
            requests,
            deadlines,
        });
        let opened = open_session(&**host, &**journal, name, context, limits.start_wait).await;
        let session = match opened {
            Ok(session) => Session::new(session),
            Err(fault) if fault.code() == FaultCode::StorageFull => {
                catch_up(&**host, &**journal, limits.start_wait).await?;
                tracing::warn!(node = %name, %fault, "the journal is full: this node serves only reads until there is room");
                Session::unopened()
            }
            Err(fault) => return Err(fault),
        };
        let releases = Arc::new(Releases::new(release, &**journal, peers.is_some()));
        // The error is ignored here, since the first reader hits it again.
        let _ = releases.read_registrations(&**journal).await;
        Ok(Arc::new(Self {
            balance: peers
                .as_ref()
                .zip(balanced)
                .map(|(peers, own)| Balance::new(host, peers, own)),
            releases,
            reservations: Reservations::default(),
            requests,
            session,
            superseded: SetOnce::new(),
            in_flight: Arc::default(),
            permits: Arc::new(Semaphore::new(limits.in_flight)),
            backlog: Backlog::new(limits.free_backlog),
            attempts: AtomicU64::new(0),
            streams: Arc::default(),
            aggregates: AggregateCache::new(),
            snapshots: OnceLock::new(),
            sends: SendCount::default(),
            clock_check: ClockCheck::default(),
            person_cipher,
            stage_sends,
            node,
        }))
    }

    /// The records for the sends of a transaction.
    pub(crate) fn send_writes(
        &self,
        sends: &[StagedSend],
        sender: &SendOrigin<'_>,
    ) -> Result<Writes, Fault> {
        (self.stage_sends)(self, sends, sender)
    }

    /// Binds the effect of `command` to the current leader term, if this node has peers and orders the effect itself.
    pub(crate) fn bind_to_term(&self, command: &mut AdmittedCommand<'_>) {
        // A term that no log reaches. A candidate's own term is unsafe: it has not applied earlier terms yet.
        const NOT_LEADING: u64 = u64::MAX;
        command.term = (self.peers.is_some() && command.orderer.is_none()).then(|| {
            let leadership = self.journal.leadership();
            if leadership.role == Role::Leader { leadership.term } else { NOT_LEADING }
        });
    }

    /// # Panics
    /// Without peers.
    pub(crate) fn leader_call(&self, command: &AdmittedCommand<'_>) -> LeaderCall<'_> {
        let context = self.forward_context().expect("only a node with peers forwards commands");
        let counted = self.journal.counted(command.id, command.key.as_ref(), command.hashes.exact);
        let leader_call = LeaderCall::new(context, counted, command.until);
        match self.balance.is_some() && command.joined.is_none() {
            true => leader_call.behind_leader(self),
            false => leader_call,
        }
    }

    /// None without peers.
    pub(crate) fn forward_context(&self) -> Option<ForwardContext<'_>> {
        Some(ForwardContext {
            node: &self.name,
            host: &*self.host,
            journal: &*self.journal,
            requests: self.requests.as_ref()?,
            deadlines: &self.deadlines,
        })
    }

    pub(crate) fn held(&self) -> Vec<FillLevel> {
        let most = self.limits.in_flight;
        let mut held = vec![
            FillLevel::new("commands", most.saturating_sub(self.permits.available_permits()), most),
            FillLevel::within_others("keyed commands", self.in_flight.len()),
            FillLevel::within_others("streams in use", self.streams.len()),
            // Commands in flight may exceed the limit, since each was checked before the others were recorded.
            FillLevel::new("keys", self.journal.keys().count, self.limits.keys + most),
            FillLevel::within_others(
                "requests gathered",
                self.requests.as_ref().map_or(0, |requests| requests.len()),
            ),
        ];
        let sends = self.sends.get();
        held.extend((sends > 0).then(|| FillLevel::new("sends", sends, self.limits.sends)));
        held.extend(self.peers.iter().flat_map(|peers| peers.held()));
        held
    }

    /// The acknowledgements that an effect of `command` carries.
    pub(crate) fn acks(&self, command: &AdmittedCommand<'_>) -> SessionAcks {
        match &command.forwarded {
            Some(forwarded) => forwarded.acks.clone(),
            None => self.own_acks(command.id),
        }
    }

    fn own_acks(&self, id: MessageId) -> SessionAcks {
        self.session.acks(id, || (self.host.now(), self.journal.low_water(id.session)))
    }

    /// Proposes the effect of one attempt, unless the deadline has passed.
    pub(crate) fn propose(
        &self,
        command: &mut AdmittedCommand<'_>,
        effect: Effect,
    ) -> Result<Proposal, Fault> {
        if self.host.now() >= command.until {
            return Err(too_late());
        }
        command.set_in_doubt(true);
        Ok(match (&command.orderer, command.term) {
            (Some(_), _) => Proposal::Remote(Box::new(effect)),
            (None, Some(term)) => Proposal::Local(self.journal.commit_in_term(effect, term)),
            (None, None) => Proposal::Local(self.journal.commit(effect)),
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
            Proposal::Local(pending) => self.deadlines.by(command.until, pending).await,
            Proposal::Remote(effect) => Ok(Box::pin(self.order_command(command, *effect)).await),
        };
        if let Some(stopwatch) = command.stopwatch {
            stopwatch
                .decided(&*self.journal, verdict.as_ref().ok().and_then(|it| it.as_ref().ok()));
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

    pub(crate) fn effect(
        &self,
        command: &AdmittedCommand<'_>,
        context: &Context,
        answer: RecordedAnswer,
        events: Vec<NewEvent>,
        conditions: Vec<Condition>,
    ) -> Effect {
        let mut effect = Effect::new(command.id, self.next_attempt(command.id));
        let acks = self.acks(command);
        effect.low_water = acks.low_water;
        effect.kept = acks.kept;
        effect.key = command.key.clone();
        effect.key_retention_ms = key_retention_ms(context);
        effect.payload_hash = command.hashes.exact;
        // The only job with a digest is the message of an inbox, whose key keeps a hash of it anyway.
        if self.records_digests() || (command.joined.is_some() && self.has(Feature::Agenda)) {
            effect.digest = command.hashes.digest;
        }
        effect.at = command.at;
        effect.answer = answer;
        effect.events = events;
        effect.conditions = conditions;
        effect.metadata = metadata(context);
        effect
    }

    fn next_attempt(&self, message: MessageId) -> AttemptId {
        let sequence = self.attempts.fetch_add(1, Ordering::Relaxed);
        AttemptId { message, term: self.journal.term(), sequence }
    }

    /// Ready once no command is in flight; no command is admitted afterwards.
    pub(crate) fn idle(&self) -> impl Future<Output = ()> + Send + 'static {
        let permits = self.permits.clone();
        let all = u32::try_from(self.limits.in_flight).unwrap_or(u32::MAX);
        async move {
            if let Ok(_all) = permits.acquire_many(all).await {
                permits.close();
            }
        }
    }
}
