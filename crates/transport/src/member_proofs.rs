//! Records which members have proved the local secret.
//!
//! Builds without the [local secret](crate::LocalSecret) cannot prove it, and must stay connected while a
//! running cluster is upgraded. So a node accepts a peer without a proof if all of this holds:
//!
//! 1. The hello of the peer has the protocol version of such a build.
//! 2. The peer is a member in this node's log, with the same name, id and store id. So joining nodes and the
//!    initial members must prove the secret. An acceptor sends its store id only to peers that have proved the
//!    secret or match this exception. A dialler sends it to any server at a member's address, since old builds
//!    reject a hello without it.
//! 3. The peer has never proved the secret to this node, which stores that on disk.
//!
//! Rule 3 is ignored while [downgrades are possible](MemberProofs::restore).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use catga_core::Fault;
use parking_lot::Mutex;

use crate::{NodeId, Peer};

/// Limits the recorded peers that are not known as members: far more than a cluster has members.
const PROVED_MAX: usize = 1024;

/// Looks a peer up in the membership that this node knows.
pub type IsMember = Arc<dyn Fn(&Peer) -> bool + Send + Sync>;

/// Records which members have proved the local secret. Clones share the records.
///
/// The owner of the transport keeps them across restarts, with [`save`](Self::save) and [`restore`](Self::restore).
#[derive(Clone)]
pub struct MemberProofs(Arc<Mutex<State>>);

struct State {
    is_member: IsMember,
    allows_downgrade: bool,
    /// Members that have proved the secret, as stored on disk.
    saved: BTreeSet<NodeId>,
    /// Peers that have proved the secret and are not stored on disk.
    proved: BTreeMap<NodeId, Peer>,
}

impl Default for MemberProofs {
    fn default() -> Self {
        let is_member: IsMember = Arc::new(|_| false);
        let (saved, proved) = (BTreeSet::new(), BTreeMap::new());
        Self(Arc::new(Mutex::new(State { is_member, allows_downgrade: false, saved, proved })))
    }
}

impl MemberProofs {
    /// Restores the `saved` records. With `allows_downgrade`, members may return to a build that cannot prove the
    /// secret.
    pub fn restore(&self, saved: BTreeSet<NodeId>, allows_downgrade: bool) {
        let mut state = self.0.lock();
        (state.saved, state.allows_downgrade) = (saved, allows_downgrade);
    }

    /// Sets how members are recognized.
    pub fn set_membership(&self, is_member: IsMember) {
        self.0.lock().is_member = is_member;
    }

    pub(crate) fn is_member(&self, peer: &Peer) -> bool {
        let is_member = Arc::clone(&self.0.lock().is_member);
        is_member(peer)
    }

    /// True if `peer` has proved the secret before and must do so again.
    pub(crate) fn has_proved(&self, peer: &Peer) -> bool {
        let state = self.0.lock();
        let has_proved = state.saved.contains(&peer.id) || state.proved.contains_key(&peer.id);
        has_proved && !state.allows_downgrade
    }

    /// Records that `peer` has proved the secret.
    pub(crate) fn record(&self, peer: &Peer) {
        let mut state = self.0.lock();
        if state.saved.contains(&peer.id) {
            return;
        }
        if state.proved.len() >= PROVED_MAX {
            let is_member = Arc::clone(&state.is_member);
            state.proved.retain(|_, peer| is_member(peer));
        }
        state.proved.insert(peer.id, peer.clone());
    }

    /// Passes each new record of a member to `store`, which makes it durable.
    pub async fn save<F: Future<Output = Result<(), Fault>>>(&self, store: impl Fn(NodeId) -> F) {
        let (is_member, proved) = {
            let state = self.0.lock();
            (Arc::clone(&state.is_member), state.proved.clone())
        };
        let new = proved.into_values().filter(|peer| is_member(peer));
        for Peer { name, id, .. } in new {
            match store(id).await {
                Ok(()) => {
                    tracing::debug!(node = %name, "a member has proved the secret and must do so from now on")
                }
                // The record stays in memory, and is made again after a restart.
                Err(error) => tracing::warn!(
                    node = %name, %error,
                    "cannot store that a member has proved the secret: free disk space or repair the disk"
                ),
            }
            let mut state = self.0.lock();
            state.proved.remove(&id);
            state.saved.insert(id);
        }
    }
}

impl fmt::Debug for MemberProofs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.0.lock();
        let (saved, proved) = (&state.saved, state.proved.keys());
        f.debug_struct("MemberProofs").field("saved", saved).field("proved", &proved).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::test_peer as peer;

    #[tokio::test(start_paused = true)]
    async fn proofs_of_members_are_required_after_a_restart() {
        let proofs = MemberProofs::default();
        proofs.set_membership(Arc::new(|peer| peer.id < 4));
        for id in [2, 4] {
            proofs.record(&peer(id));
        }
        let saved = Mutex::new(BTreeSet::new());
        let store = |id| {
            saved.lock().insert(id);
            std::future::ready(Ok(()))
        };
        proofs.save(store).await;
        assert!(proofs.has_proved(&peer(2)) && proofs.has_proved(&peer(4)));

        let (restarted, saved) = (MemberProofs::default(), saved.into_inner());
        restarted.restore(saved.clone(), false);
        assert_eq!([2, 3, 4].map(|id| restarted.has_proved(&peer(id))), [true, false, false]);
        restarted.restore(saved, true);
        assert!(!restarted.has_proved(&peer(2)), "downgrades are allowed");
    }
}
