//! Tracks which followers are waiting for the leader's entries and commits.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::Instant;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

use crate::NodeId;
use crate::raft::runtime::Now;

/// A peer waits for this long after each request.
const CALLER_WAIT: Duration = Duration::from_millis(20);

/// All peers wait for this long after a change of the membership or of the leader has begun.
const CHANGE_WAIT: Duration = Duration::from_secs(1);

/// The peers with a forwarded command or a read, which wait until they have applied a commit.
#[derive(Clone, Debug, Default)]
pub(crate) struct WaitingPeers(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    until: Mutex<WaitEnds>,
    added: Notify,
}

#[derive(Debug, Default)]
struct WaitEnds {
    of_peer: BTreeMap<NodeId, Now>,
    of_all: Option<Now>,
}

impl WaitingPeers {
    /// Notes a request of `peer`, and forgets the peers that no longer wait.
    pub(crate) fn add(&self, peer: NodeId) {
        let now = Now::now();
        let mut until = self.0.until.lock();
        if until.of_peer.insert(peer, now + CALLER_WAIT).is_none_or(|former| former <= now) {
            until.of_peer.retain(|_, until| *until > now);
            drop(until);
            self.0.added.notify_waiters();
        }
    }

    /// Notes that the membership or the leader changes.
    pub(super) fn add_all(&self) {
        self.0.until.lock().of_all = Some(Now::now() + CHANGE_WAIT);
        self.0.added.notify_waiters();
    }

    pub(super) fn contains(&self, peer: NodeId, now: Now) -> bool {
        let until = self.0.until.lock();
        until.of_peer.get(&peer).copied().max(until.of_all).is_some_and(|until| until > now)
    }

    /// Ready once a peer has begun to wait after this call.
    pub(super) fn added(&self) -> Notified<'_> {
        self.0.added.notified()
    }
}
