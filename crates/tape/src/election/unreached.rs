//! Keeps one leader among nodes that reach the store, but not each other.
//!
//! The first claim after a silence is never delayed, since a node cannot tell a partition from a frozen leader. These
//! rules keep the nodes from claiming back and forth after it. They apply only to a leader that has not answered since
//! its claim.
//!
//! - If the courier has registrations, as on PostgreSQL, a follower does not claim while the leader has renewed its
//!   registration within 7 s, and after its last answer.
//! - If it has none, as on NATS, the follower claims. It then writes barriers as signs of life, until the other node
//!   answers or for ten minutes.
//!
//! A starting node does not wait for a leader that claimed before that start, since it needs a leader to become ready.
//! So it may take over once.

use std::time::Duration;

use catga_host::timeout;
use catga_vocabulary::NodeName;

use super::SILENCE_MIN;
use crate::messages::DriverMessage;
use crate::shared::{DriverView, TapeShared};

/// A process renews its registration every 3 s, and one renewal may fail.
const RENEWED_WITHIN: Duration = Duration::from_secs(7);

/// How long a leader writes barriers for a [`Rival`]. That node may have ended, so they must not go on for ever.
const BARRIERS_FOR: Duration = Duration::from_secs(10 * 60);

/// How long a leader must show signs of life without answering until the health reports it.
const REPORTED_AFTER: Duration = Duration::from_secs(10);

/// What a follower knows about a leader that is silent.
pub(super) enum SilentLeader {
    /// It renews its registration.
    Running,
    /// It has ended, hangs, or has lost the store.
    Failed,
    /// It has not answered since its claim, and the courier knows nothing of it.
    Unknown(NodeName),
}

impl SilentLeader {
    pub(super) async fn of(shared: &TapeShared, view: &DriverView) -> Self {
        let Some(leader) = &view.cursor.leader else { return Self::Failed };
        if view.is_leader_gone || !view.is_leader_unconfirmed {
            return Self::Failed;
        }
        let heard_at = shared.members.lock().heard_at(&leader.name);
        let silence = heard_at.map_or(Duration::MAX, |at| shared.host.now().saturating_sub(at));
        if silence < SILENCE_MIN {
            // It answers, but not as the leader.
            return Self::Failed;
        }
        let within = shared.options.timing.answer_timeout;
        let renewal = timeout(&*shared.host, within, shared.courier.since_renewal(leader)).await;
        let Ok(Some(age)) = renewal else { return Self::Unknown(leader.name.clone()) };
        // A process that was killed may have renewed its registration just after its last answer.
        if age < RENEWED_WITHIN && age + SILENCE_MIN < silence {
            Self::Running
        } else {
            Self::Failed
        }
    }
}

/// A former leader that this node has deposed without reaching it, as during an outage of NATS. If it runs, it claims
/// again unless it reads records.
pub(super) struct Rival {
    name: NodeName,
    deposed_at: Duration,
}

impl Rival {
    pub(super) fn new(name: NodeName, deposed_at: Duration) -> Self {
        Self { name, deposed_at }
    }

    /// Writes a barrier if the tape has been still for half of the allowed silence. False once none is needed any more.
    pub(super) fn keep_away(&self, shared: &TapeShared, view: &DriverView) -> bool {
        let now = shared.host.now();
        let heard_at = shared.members.lock().heard_at(&self.name);
        let has_answered = heard_at.is_some_and(|at| at > self.deposed_at);
        let is_over = now >= self.deposed_at + BARRIERS_FOR;
        if has_answered || is_over || !shared.leads_at(&view.cursor) {
            return false;
        }
        if now >= view.heard_at + SILENCE_MIN / 2 {
            // The driver may have stopped.
            let _ = shared.commands.send(DriverMessage::Barrier);
        }
        true
    }
}

/// The warning of a follower whose leader is alive, and does not answer.
pub(crate) fn warning(shared: &TapeShared) -> Option<String> {
    let view = shared.view().clone();
    let name = &view.cursor.leader.as_ref()?.name;
    if name == shared.name() || view.is_leader_gone || !shared.is_ready() {
        return None;
    }
    let heard_at = shared.members.lock().heard_at(name);
    let silent_since = heard_at.unwrap_or_default().max(view.leader_since);
    (view.heard_at >= silent_since + REPORTED_AFTER).then(|| {
        format!(
            "the leader {name} is running and cannot be reached, so commands fail on this node: check the network \
             between the nodes, or that all use the same cluster of NATS"
        )
    })
}
