//! [`NodeContext`], the state that all parts of a node share: the host, the journal, the limits and the peers.
//!
//! The file also has small reads of the journal that many parts need, such as "does this node lead?" and "what is the
//! confirmed head?".

use std::future::pending;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catga_host::{Backoff, Deadlines, Host, timeout};
use catga_journal::store::BlockCache;
use catga_journal::{EventScan, Journal, RecordedOutcome, Role};
use catga_telemetry::NodeTracer;
use catga_vocabulary::{
    Condition, Fault, FaultCode, IdCheck, NodeName, Offset, Outcome, Position, ReadLevel,
    RecordedEvent, StreamName,
};

use super::placement::HashedShard;
use super::reads::{Reads, naming_local};
use super::shard_rule::OwnIds;
use crate::base::copied_streams::CopiedStreams;
use crate::base::error_texts::ErrorTexts;
use crate::base::findings::FindingStore;
use crate::base::followers::Followers;
use crate::base::key_stamps::KeyStamps;
use crate::base::lifecycle::Lifecycle;
use crate::base::misses::Misses;
use crate::base::supervisor::Supervisor;
use crate::base::telemetry::Recorder;
use crate::base::tenant_rules::TenantRules;
use crate::{Backups, Limits, PeerCalls};

/// The backoff between two requests for the confirmed head: short, so that a read continues soon after a failover.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(100));

/// How long a read keeps asking for a leader. An election takes about half of that.
const ELECTION_WAIT: Duration = Duration::from_secs(3);

/// The shared parts of a node. All of them exist before the node runs its first command.
#[derive(Debug)]
pub(crate) struct NodeContext {
    pub(crate) name: NodeName,
    pub(crate) host: Arc<dyn Host>,
    pub(crate) journal: Arc<dyn Journal>,
    pub(crate) limits: Limits,
    /// True if the command `check` only tries the start, on a copy of the data.
    pub(crate) is_trial: bool,
    /// The salt for the ids of sagas, if the settings choose one in place of the journal's secret.
    pub(crate) saga_id_salt: Option<u64>,
    /// Puts time limits on futures, with one timer for all of them.
    pub(crate) deadlines: Arc<Deadlines>,
    /// Sends requests to the other nodes of the cluster. `None` if the node is a single process.
    pub(crate) peers: Option<Arc<dyn PeerCalls>>,
    /// If the directory of the given [`Backups`] is a URL, this function connects them to the store at that URL. The
    /// backend provides it.
    pub(crate) locate: fn(Backups) -> Backups,
    /// Whether the node runs, drains or has stopped.
    pub(crate) lifecycle: Lifecycle,
    /// Runs the program's code in the background.
    pub(crate) supervisor: Arc<Supervisor>,
    /// Counts how often readers have missed events that retention had already forgotten.
    pub(crate) misses: Misses,
    pub(crate) key_stamps: KeyStamps,
    /// The streams that belong to other applications or other shards.
    pub(crate) copied: CopiedStreams,
    /// Set before the node serves.
    pub(crate) tenant_rules: OnceLock<TenantRules>,
    /// The cached blocks of the indexes of all aggregates. Set by the first that opens its files.
    pub(crate) index_blocks: OnceLock<Arc<BlockCache>>,
    /// The findings (health warnings) that the node remembers.
    pub(crate) findings: FindingStore,
    /// Wakes readers that wait for new events of one stream.
    pub(crate) followers: Followers,
    /// Prepares the texts of errors, which may quote personal data, for records and logs.
    pub(crate) error_texts: ErrorTexts,
    /// The recent slow and failed commands and the most contended streams, for operators.
    pub(crate) recorder: Recorder,
    /// Creates spans. `None` if the program has not started telemetry.
    pub(crate) tracer: Option<Arc<NodeTracer>>,
}

impl NodeContext {
    /// Fails if the journal has no clock, which the scheduler needs.
    pub(crate) fn check_jobs(&self) -> Result<(), Fault> {
        if self.journal.time_ms().is_none() {
            return Err(Fault::internal(
                "the journal of this backend supports no jobs, schedules and sagas",
            ));
        }
        Ok(())
    }

    /// True if commands run on this node, because the node leads or has no peers.
    pub(crate) fn runs_here(&self) -> bool {
        self.peers.is_none() || self.leads()
    }

    /// True if this node leads and has applied everything that earlier leaders acknowledged.
    pub(crate) fn leads(&self) -> bool {
        self.journal.leadership().role == Role::Leader
    }

    /// Waits until this node has applied the effect at `offset`, for at most `limits.visible_wait`. Returns false if
    /// the time runs out or the journal closes first.
    pub(crate) async fn wait_applied(&self, offset: Offset) -> bool {
        let applied = self.journal.applied();
        if applied.get() >= offset {
            return true;
        }
        self.journal.note_reader();
        let until = self.host.now().saturating_add(self.limits.visible_wait);
        self.deadlines.by(until, applied.reach(offset)).await == Ok(true)
    }

    /// Turns `offset` into a [`Position`], by adding the journal's current incarnation.
    pub(crate) fn position(&self, offset: Offset) -> Position {
        Position { incarnation: self.journal.incarnation(), partition: 0, offset }
    }

    /// Reads the answer of the command that is recorded at `offset`.
    ///
    /// # Errors
    /// When the answer cannot be read. The fault has the outcome `Unknown`: the command is recorded, so its caller
    /// must not be told `NotExecuted`.
    pub(crate) async fn outcome(&self, offset: Offset) -> Result<RecordedOutcome, Fault> {
        let outcome = self.journal.outcome(offset).await;
        outcome.map_err(|fault| fault.with_outcome(Outcome::Unknown))
    }

    /// Returns the journal's head (its newest position), once a leader has confirmed it and this node has applied
    /// everything up to it. Fails if this takes longer than `limit`.
    pub(crate) async fn confirmed_head(&self, limit: Duration) -> Result<Position, Fault> {
        let head = timeout(&*self.host, limit, self.linearizable_head()).await;
        head.map_err(|_| no_confirmed_head())?
    }

    /// As [`confirmed_head`](Self::confirmed_head), without a time limit.
    pub(crate) async fn linearizable_head(&self) -> Result<Position, Fault> {
        match self.peers {
            Some(_) => Box::pin(self.head_of_any_leader(Duration::MAX)).await,
            None => self.journal.head(ReadLevel::Linearizable).await,
        }
    }

    /// Requests the confirmed head in a cluster, and repeats the request until it succeeds or can no longer succeed.
    /// No request is repeated after the time `last_try`.
    async fn head_of_any_leader(&self, last_try: Duration) -> Result<Position, Fault> {
        for repeated in 0.. {
            // Fail at once, with the reason, if the journal is unavailable: it would confirm nothing.
            if let Some(why) = self.journal.unavailable() {
                return Err(Fault::new(FaultCode::LogUnavailable, why));
            }

            // Read the count of leadership changes before the request, so that an election during the request ends the
            // wait below at once.
            let changes = self.journal.leadership_changes().get();
            match self.journal.head(ReadLevel::Linearizable).await {
                Ok(head) => return Ok(head),
                // Another request would fail too: the fault is permanent, or the journal has stopped.
                Err(fault) if !fault.is_retryable() || self.journal.failure().is_some() => {
                    return Err(fault);
                }
                Err(fault) if self.host.now() >= last_try => return Err(fault),
                Err(_) => {}
            }

            // Ask again after the backoff, or sooner if the leadership changes.
            let until = self.host.now().saturating_add(BACKOFF.delay(repeated, 0));
            let _ = self.deadlines.by(until, leadership_changed(&*self.journal, changes)).await;
        }
        unreachable!("it retries without an end")
    }

    /// Returns the journal once this node has applied everything that was acknowledged before this call, so that a
    /// read of the journal is not stale.
    pub(crate) async fn current_journal(&self) -> Result<&dyn Journal, Fault> {
        self.lifecycle.check_call()?;
        self.confirmed_head(self.limits.deadline).await.map(|_| &*self.journal)
    }

    #[inline]
    pub(crate) fn has_tenants(&self) -> bool {
        self.tenant_rules.get().is_some_and(|rules| rules.are_separate)
    }

    /// Refuses a `tenant` unless the program has declared that it has tenants.
    #[inline]
    pub(crate) fn check_tenant(&self, tenant: Option<&str>) -> Result<(), Fault> {
        tenant.map_or(Ok(()), |tenant| self.check_named_tenant(tenant))
    }

    fn check_named_tenant(&self, tenant: &str) -> Result<(), Fault> {
        if !self.has_tenants() {
            return Err(Fault::internal(
                "the call has a tenant, and the program has declared none; add `.separate_tenants()` to the builder",
            ));
        }
        if tenant.is_empty() {
            return Err(Fault::invalid("the tenant of the call is empty"));
        }
        Ok(())
    }

    /// Connects `backups` to the store that their URL names, in which other shards may have their folders.
    pub(crate) fn locate_backups(&self, backups: Backups) -> Backups {
        let backups = (self.locate)(backups);
        match &self.copied.of_shard {
            Some(rule) => backups.beside_shards(rule.names()),
            None => backups,
        }
    }

    /// The shard for which a new saga draws its ids, if any.
    pub(crate) async fn shard_of_saga_ids(&self) -> Result<Option<HashedShard>, Fault> {
        let Some(rule) = &self.copied.of_shard else { return Ok(None) };
        Ok(rule.own_ids(&*self.journal).await?.map(|ids| ids.shard))
    }

    /// The check for the ids of a subscriber that handles the event at `offset`. `None` without shards.
    pub(crate) async fn ids_of_delivery(
        &self,
        offset: Offset,
    ) -> Result<Option<Arc<IdCheck>>, Fault> {
        let Some(rule) = &self.copied.of_shard else { return Ok(None) };
        Ok(Some(match rule.own_ids(&*self.journal).await? {
            Some(OwnIds { since, shard }) if offset > since => shard.id_check(),
            _ => Arc::clone(rule).unplaced_ids(),
        }))
    }

    /// True if this node is known to have applied each write that the current call must see.
    #[inline]
    pub(crate) fn is_confirmed(&self) -> bool {
        self.peers.is_none() || Reads::current(self) == Reads::confirmed_on(self)
    }

    /// Keeps a follower from working in bulk, which would make reads staler.
    #[inline]
    pub(crate) fn note_reader(&self) {
        if self.peers.is_some() {
            self.journal.note_reader();
        }
    }

    /// True if the current call has waited for a read level on this node, or has chosen to wait for none.
    pub(crate) fn has_read_level(&self) -> bool {
        let reads = Reads::current(self);
        matches!(reads, Reads::Local | Reads::Session) || reads == Reads::confirmed_on(self)
    }

    /// Precedes a read that has no level of its own, such as one of `States`. Outside of a query and a `Tx`, it waits
    /// as a query does by default.
    pub(crate) async fn before_read(&self) -> Result<(), Fault> {
        if self.peers.is_none() || self.has_read_level() {
            self.note_reader();
            return Ok(());
        }
        Box::pin(self.confirm_read(self.limits.deadline)).await
    }

    /// Waits for at most `limit` until this node has applied each acknowledged write.
    pub(crate) async fn confirm_read(&self, limit: Duration) -> Result<(), Fault> {
        let last_try = self.host.now().saturating_add(ELECTION_WAIT);
        let head = timeout(&*self.host, limit, self.head_of_any_leader(last_try)).await;
        head.unwrap_or_else(|_| Err(no_confirmed_head())).map(drop).map_err(naming_local)
    }
}

/// Ready once the leadership has changed more than `changes` times. The caller reads `changes` from
/// [`Journal::leadership_changes`] beforehand.
pub(crate) async fn leadership_changed(journal: &dyn Journal, changes: Offset) {
    if !journal.leadership_changes().reach(changes.next()).await {
        // The journal is closed: there will be no change.
        pending().await
    }
}

/// Reads the newest event of `stream`. This works even if its effect has recorded a very large number of events.
pub(crate) async fn last_event(
    journal: &dyn Journal,
    stream: &StreamName,
) -> Result<Option<RecordedEvent>, Fault> {
    let mut scan = EventScan::default();
    scan.stream = Some(stream.clone());
    scan.is_back = true;
    scan.at = Offset(u64::MAX);
    Ok(journal.scan(&mut scan, 1).await?.into_iter().next())
}

/// Returns a condition for an effect, which holds as long as no further event is appended to `stream`.
pub(crate) async fn unchanged(
    journal: &dyn Journal,
    stream: StreamName,
) -> Result<Condition, Fault> {
    Ok(match last_event(journal, &stream).await? {
        Some(last) => Condition::StreamAt { stream, version: last.meta.version },
        None => Condition::StreamAbsent { stream },
    })
}

/// Fails if the position that a caller has `seen` belongs to another incarnation of the journal. A journal gets a new
/// incarnation when it is restored from a backup, for example.
pub(crate) fn check_incarnation(journal: &dyn Journal, seen: Position) -> Result<(), Fault> {
    if seen.incarnation == journal.incarnation() && seen.partition == 0 {
        return Ok(());
    }
    Err(Fault::new(
        FaultCode::PositionUnknown,
        format!(
            "position {seen} belongs to another incarnation of the journal, which may lack what \
             you have seen; read again without a position"
        ),
    ))
}

/// The fault of a wait for the confirmed head that has timed out.
fn no_confirmed_head() -> Fault {
    not_reached("a confirmed head of the journal")
}

/// The fault of a wait that has timed out before this node reached `what`, such as a position.
pub(crate) fn not_reached(what: &str) -> Fault {
    Fault::new(
        FaultCode::PositionNotReached,
        format!("this node did not reach {what} in time; try again, or try another node"),
    )
}
