//! What each part of a node needs: its host, journal, limits and peers, and the questions that only these answer.

mod engine;

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use catga_core::{
    Condition, Fault, FaultCode, NodeName, Offset, Outcome, Position, ReadLevel, RecordedEvent,
    StreamName,
};
use catga_host::{Backoff, Deadlines, Host, timeout};
use catga_journal::{EventScan, Journal, RecordedOutcome, Role};
use catga_telemetry::NodeTracer;

pub(crate) use self::engine::Feature;
use crate::base::copied_streams::CopiedStreams;
use crate::base::error_texts::ErrorTexts;
use crate::base::findings::FindingStore;
use crate::base::followers::Followers;
use crate::base::guarded_tags::GuardedTags;
use crate::base::lifecycle::Lifecycle;
use crate::base::misses::Misses;
use crate::base::supervisor::Supervisor;
use crate::base::telemetry::Recorder;
use crate::{Backups, Limits, PeerCalls};

/// The backoff between two requests for the confirmed head: short, so that a read continues soon after a failover.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(100));

/// The parts of a node that exist before its first command.
#[derive(Debug)]
pub(crate) struct NodeContext {
    pub(crate) name: NodeName,
    pub(crate) host: Arc<dyn Host>,
    pub(crate) journal: Arc<dyn Journal>,
    pub(crate) limits: Limits,
    pub(crate) deadlines: Arc<Deadlines>,
    /// None for a single process.
    pub(crate) peers: Option<Arc<dyn PeerCalls>>,
    /// Gives backups whose directory is a URL their store.
    pub(crate) locate: fn(Backups) -> Backups,
    pub(crate) lifecycle: Lifecycle,
    pub(crate) supervisor: Arc<Supervisor>,
    pub(crate) misses: Misses,
    pub(crate) copied: CopiedStreams,
    pub(crate) findings: FindingStore,
    pub(crate) guarded_tags: GuardedTags,
    pub(crate) followers: Followers,
    pub(crate) error_texts: ErrorTexts,
    pub(crate) recorder: Recorder,
    /// None without telemetry.
    pub(crate) tracer: Option<Arc<NodeTracer>>,
}

impl NodeContext {
    /// True if this node runs commands: it leads or has no peers.
    pub(crate) fn runs_here(&self) -> bool {
        self.peers.is_none() || self.leads()
    }

    /// True if this node leads and has applied everything that earlier leaders acknowledged.
    pub(crate) fn leads(&self) -> bool {
        self.journal.leadership().role == Role::Leader
    }

    /// Waits a bounded time until this node has applied the effect at `offset`; false if it has not.
    pub(crate) async fn wait_applied(&self, offset: Offset) -> bool {
        let applied = self.journal.applied();
        if applied.get() >= offset {
            return true;
        }
        let until = self.host.now().saturating_add(self.limits.visible_wait);
        self.deadlines.by(until, applied.reach(offset)).await == Ok(true)
    }

    pub(crate) fn position(&self, offset: Offset) -> Position {
        Position { incarnation: self.journal.incarnation(), partition: 0, offset }
    }

    /// Reads the answer of the command that is recorded at `offset`.
    ///
    /// # Errors
    /// When it cannot be read. The outcome is never `NotExecuted` then, since the command is recorded.
    pub(crate) async fn outcome(&self, offset: Offset) -> Result<RecordedOutcome, Fault> {
        let outcome = self.journal.outcome(offset).await;
        outcome.map_err(|fault| fault.with_outcome(Outcome::Unknown))
    }

    /// Returns the head of the journal once a leader has confirmed it and this node has applied it.
    pub(crate) async fn confirmed_head(&self, limit: Duration) -> Result<Position, Fault> {
        let head = timeout(&*self.host, limit, self.linearizable_head()).await;
        head.map_err(|_| not_reached("a confirmed head of the journal"))?
    }

    /// As [`confirmed_head`](Self::confirmed_head), without a time limit.
    pub(crate) async fn linearizable_head(&self) -> Result<Position, Fault> {
        match self.peers {
            Some(_) => Box::pin(self.head_of_any_leader()).await,
            None => self.journal.head(ReadLevel::Linearizable).await,
        }
    }

    /// Asks again after each change of the leader, while that may still succeed.
    async fn head_of_any_leader(&self) -> Result<Position, Fault> {
        for repeated in 0.. {
            if let Some(why) = self.journal.unavailable() {
                return Err(Fault::new(FaultCode::LogUnavailable, why));
            }
            let changes = self.journal.leadership_changes().get();
            match self.journal.head(ReadLevel::Linearizable).await {
                Ok(head) => return Ok(head),
                Err(fault) if !fault.is_retryable() || self.journal.failure().is_some() => {
                    return Err(fault);
                }
                Err(_) => {}
            }
            let until = self.host.now().saturating_add(BACKOFF.delay(repeated, 0));
            let _ = self.deadlines.by(until, leadership_changed(&*self.journal, changes)).await;
        }
        unreachable!("it retries without an end")
    }

    /// Returns the journal once this node has applied everything that was acknowledged.
    pub(crate) async fn current_journal(&self) -> Result<&dyn Journal, Fault> {
        self.lifecycle.check_call()?;
        self.confirmed_head(self.limits.deadline).await.map(|_| &*self.journal)
    }
}

/// Ready once leadership has changed more than `changes` times.
pub(crate) async fn leadership_changed(journal: &dyn Journal, changes: Offset) {
    if !journal.leadership_changes().reach(changes.next()).await {
        // The journal is closed: there will be no change.
        pending().await
    }
}

/// Reads the newest event of `stream`, however large its effect is.
pub(crate) async fn last_event(
    journal: &dyn Journal,
    stream: &StreamName,
) -> Result<Option<RecordedEvent>, Fault> {
    let mut scan = EventScan::default();
    (scan.stream, scan.is_back, scan.at) = (Some(stream.clone()), true, Offset(u64::MAX));
    Ok(journal.scan(&mut scan, 1).await?.into_iter().next())
}

/// The condition that `stream` has no further event.
pub(crate) async fn unchanged(
    journal: &dyn Journal,
    stream: StreamName,
) -> Result<Condition, Fault> {
    Ok(match last_event(journal, &stream).await? {
        Some(last) => Condition::StreamAt { stream, version: last.meta.version },
        None => Condition::StreamAbsent { stream },
    })
}

/// Rejects a position of another incarnation of the journal.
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

pub(crate) fn not_reached(what: &str) -> Fault {
    Fault::new(
        FaultCode::PositionNotReached,
        format!("this node did not reach {what} in time; try again, or try another node"),
    )
}
