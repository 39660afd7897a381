//! The public types in which a node reports the status of its cluster, its projections and its subscribers.
//!
//! Two more kinds of status are in child modules:
//! - [`finding`]: one reason why a node is not healthy.
//! - [`certificate`]: how long the node's TLS certificate remains valid.

mod certificate;
mod finding;

use std::fmt;
use std::time::Duration;

use catga_journal::{EngineVersions, Guarantees};
use catga_vocabulary::{Each, NodeName, Offset, Position, Quarantined, Timestamp};

pub use self::certificate::CertificateStatus;
pub use self::finding::{Finding, FindingClass};
use crate::{FindingCode, MemberStatus};

/// The status of a cluster, as one node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterStatus {
    /// The node that reports this status.
    pub node: NodeName,
    /// True if the reporting node is the leader.
    pub is_leader: bool,
    /// The leader, if it is known.
    pub leader: Option<NodeName>,
    /// The latest election term that the node knows.
    pub term: u64,
    /// The state of the node.
    pub state: NodeState,
    /// All members, the node itself included.
    pub members: Vec<MemberStatus>,
    /// True while the set of voters is changing (Raft's joint consensus). Decisions then need majorities of both the
    /// old and the new voters.
    pub is_changing: bool,
    /// Which kinds of failure an acknowledged effect is guaranteed to survive.
    pub guarantees: Guarantees,
    /// The active engine version, and the newest version that the node supports. A newer version is activated once
    /// all members support it.
    pub engine: EngineVersions,
    /// The nodes that have a session in the journal, which a node opens in order to record effects. The session of a
    /// removed node is closed after a while.
    pub sessions: Vec<NodeName>,
    /// The TLS certificate of the node, if it has one.
    pub certificate: Option<CertificateStatus>,
}

/// The state of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum NodeState {
    /// The node leads.
    Leader,
    /// The node follows a leader.
    Follower,
    /// The node follows a leader and has no vote.
    Learner,
    /// The node requests votes.
    Candidate,
    /// The node has not started yet.
    Starting,
    /// The node completes calls in flight and rejects new ones.
    Draining,
    /// The node knows no leader with a quorum.
    NoQuorum,
}

impl fmt::Display for NodeState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Learner => "learner",
            Self::Candidate => "candidate",
            Self::Starting => "starting",
            Self::Draining => "draining",
            Self::NoQuorum => "no-quorum",
        })
    }
}

/// The status of a projection.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProjectionStatus {
    /// The name of the projection.
    pub name: &'static str,
    /// The version of the projection.
    pub version: u32,
    /// The position up to which events are folded.
    pub position: Position,
    /// The number of effects between this position and the end of the node's journal.
    pub behind: u64,
    /// The offset of the last checkpoint. After a restart, the node folds only the events after this offset.
    pub checkpointed: Option<Offset>,
    /// Why the projection is quarantined (has stopped folding because of an error), if it is.
    pub quarantined: Option<Quarantined>,
    /// The number of the dead letters of a table.
    pub dead_letters: usize,
}

/// The status of a subscriber.
///
/// The *owner* is the node that delivers the subscriber's events. The fields `cursor`, `behind`, `dead_letters`,
/// `parked` and `deferred` are current only on the owner.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SubscriberStatus {
    /// The name of the subscriber.
    pub name: &'static str,
    /// Whether one node of the cluster delivers the events, or each node does.
    pub each: Each,
    /// True if this node delivers the events.
    pub is_owner: bool,
    /// The offset up to which events are processed.
    pub cursor: Offset,
    /// The number of effects after the cursor. For an inbox that reads a broker's topic, it is the known backlog of
    /// messages.
    ///
    /// It is zero on all nodes but the owner.
    pub behind: u64,
    /// How long the oldest event or row of that backlog has waited. `None` if nothing waits, if this node is not the
    /// owner, or if the age is unknown, as for the messages of a broker.
    pub backlog_age: Option<Duration>,
    /// The number of dead letters: events that were set aside after all their attempts had failed.
    pub dead_letters: usize,
    /// The dead letters that count against `limits.dead_letters`.
    pub(crate) limited_letters: usize,
    /// When the oldest dead letter was recorded.
    pub(crate) dead_since: Option<Timestamp>,
    /// The number of events that wait behind dead letters.
    pub parked: usize,
    /// The number of *deferred* events: they have failed and are being retried, while the events of other streams are
    /// delivered.
    pub deferred: usize,
    /// The last error of the newest deferred event.
    pub deferred_error: Option<String>,
    /// The state of the subscriber.
    pub state: SubscriberState,
    /// The event at which the subscriber is paused on this node. `None` if it is not paused, or if no particular event
    /// has caused the pause.
    pub paused_at: Option<crate::HistoryCursor>,
}

impl SubscriberStatus {
    /// The status of a subscriber that has not begun to deliver.
    pub(crate) fn new(name: &'static str, each: Each) -> Self {
        let is_owner = each == Each::Node;
        let state = if is_owner { SubscriberState::Running } else { SubscriberState::Idle };
        Self {
            name,
            each,
            is_owner,
            cursor: Offset::ZERO,
            behind: 0,
            backlog_age: None,
            dead_letters: 0,
            limited_letters: 0,
            dead_since: None,
            parked: 0,
            deferred: 0,
            paused_at: None,
            deferred_error: None,
            state,
        }
    }

    /// Problems of the subscriber, for the health of the node.
    pub(crate) fn warnings(&self) -> Vec<Finding> {
        let Self { name, dead_letters, parked, .. } = self;
        let mut warnings = Vec::new();

        if let SubscriberState::Paused { error } = &self.state {
            let message = format!("subscriber `{name}` is paused: {error}");
            warnings.push(FindingCode::SubscriberPaused.finding(message).with("subscriber", name));
        }

        if self.is_owner && *dead_letters > 0 {
            let message = format!(
                "subscriber `{name}` has {dead_letters} dead letters, and {parked} events wait \
                 behind them"
            );
            let finding = FindingCode::DeadLetters.finding(message).with("subscriber", name);
            warnings.push(finding.dated(self.dead_since));
        }

        if self.is_owner
            && let Some(error) = &self.deferred_error
        {
            let message = format!(
                "subscriber `{name}` retries {} events, and later events of their streams wait: {error}",
                self.deferred
            );
            warnings.push(FindingCode::DeliveryFailing.finding(message).with("subscriber", name));
        }
        warnings
    }
}

/// The state of a subscriber.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum SubscriberState {
    /// The subscriber processes events, or waits for the next one.
    #[default]
    Running,
    /// Another node delivers the events of this subscriber.
    Idle,
    /// The last delivery failed and is retried.
    Retrying {
        /// The number of attempts.
        attempts: u32,
        /// The last error.
        error: String,
    },
    /// The subscriber has stopped at the event after its cursor. No event is lost.
    ///
    /// It continues when `resume_subscriber` is called. If it has stopped at the limit of dead letters, it continues
    /// when some dead letters are retried or discarded.
    Paused {
        /// The reason for the pause.
        error: String,
    },
    /// An operator has paused the subscriber in the whole cluster.
    PausedByOperator,
}

/// Formats a duration for operators, rounded up: `45 s`, `about 5 min` or `about 3 h`.
pub(crate) fn approximately(time: Duration) -> String {
    match time.as_secs() {
        0..120 => format!("{} s", time.as_millis().div_ceil(1000)),
        seconds @ 120..7200 => format!("about {} min", seconds.div_ceil(60)),
        seconds => format!("about {} h", seconds.div_ceil(3600)),
    }
}
