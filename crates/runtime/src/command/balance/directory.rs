//! Stores the announcements of this node and of its reachable balanced peers. An announcement lists the commands,
//! schedules and subscribers that a node can run.
//!
//! The directory answers which peer can run a command or a subscriber, and which workloads this node owns, that is,
//! which subscribers and work items it runs for the whole cluster. The `Balancer` keeps the directory current.

use std::collections::BTreeMap;
use std::future::pending;

use catga_journal::{Journal, Watermark};
use catga_vocabulary::NodeName;
use parking_lot::Mutex;

use super::announcement::contains;
use super::ownership::{Ownership, saga_owner};
use super::{Announcement, Workload};

/// The announcements that this node knows, and the workloads that it owns as a result.
#[derive(Debug)]
pub(crate) struct Directory {
    state: Mutex<State>,
    /// Counts the changes of this node's workloads. It is closed when polling ends, as it does when the journal closes.
    pub(crate) ownership_changes: Watermark,
    /// Counts the removals of peers, to wake the tasks that wait in [`lost`](Self::lost).
    losses: Watermark,
}

#[derive(Debug)]
struct State {
    /// What this node can run.
    own: Announcement,
    /// True from the end of this node's start until the node stops or withdraws its announcement.
    is_announced: bool,
    /// False while the journal is unavailable, and once it has failed.
    has_journal: bool,
    /// The peers that sent an announcement in their last exchange with this node.
    peers: BTreeMap<NodeName, Announcement>,
    /// The workloads of this node, as of the last `update_ownership`.
    ownership: Ownership,
    /// Spreads forwarded commands over the peers that have their handler.
    round_robin: usize,
}

impl Directory {
    pub(super) fn new(own: Announcement) -> Self {
        let state = Mutex::new(State {
            own,
            is_announced: false,
            has_journal: true,
            peers: BTreeMap::new(),
            ownership: Ownership::default(),
            round_robin: 0,
        });
        Self { state, ownership_changes: Watermark::default(), losses: Watermark::default() }
    }

    /// The announcement to send to peers. `None` while this node starts or cannot use its journal, and after it has
    /// withdrawn the announcement or stopped.
    pub(crate) fn own(&self) -> Option<Announcement> {
        let state = self.state.lock();
        (state.is_announced && state.has_journal).then(|| state.own.clone())
    }

    pub(super) fn set_announced(&self, is_announced: bool) {
        self.state.lock().is_announced = is_announced;
    }

    /// Adds the URL at which this node serves HTTP to its announcement.
    pub(crate) fn set_endpoint(&self, endpoint: &str) {
        self.state.lock().own.endpoint = Some(endpoint.to_owned());
    }

    /// The URL at which `peer` serves HTTP, if it has announced one.
    pub(crate) fn endpoint_of(&self, peer: &NodeName) -> Option<String> {
        self.state.lock().peers.get(peer)?.endpoint.clone()
    }

    /// Stores the announcement of `peer`. Without an announcement, the peer is removed and counts as lost.
    pub(super) fn set(&self, peer: &NodeName, announcement: Option<Announcement>) {
        let mut state = self.state.lock();
        if let Some(announcement) = announcement {
            state.peers.insert(peer.clone(), announcement);
        } else if state.peers.remove(peer).is_some() {
            self.losses.advance(self.losses.get().next());
        }
    }

    pub(super) fn peers(&self) -> Vec<NodeName> {
        self.state.lock().peers.keys().cloned().collect()
    }

    /// True if `peer` is reachable, and has announced itself as a balanced node.
    pub(crate) fn knows(&self, peer: &NodeName) -> bool {
        self.state.lock().peers.contains_key(peer)
    }

    /// Ready once `peer` is removed from the directory, as happens when it stops answering. Never ready if the
    /// directory does not know `peer` to begin with.
    pub(crate) async fn lost(&self, peer: &NodeName) {
        // Read the counter before the directory, so that a removal between the two reads ends the wait below.
        let mut losses = self.losses.get();
        if !self.knows(peer) {
            return pending().await;
        }
        while self.losses.reach(losses.next()).await {
            losses = self.losses.get();
            if !self.knows(peer) {
                return;
            }
        }
    }

    /// Picks, round-robin, a peer whose handler of `command` takes a `Tx`.
    pub(crate) fn next_handler(&self, command: &str) -> Option<NodeName> {
        let mut state = self.state.lock();
        state.round_robin = state.round_robin.wrapping_add(1);
        let mut handlers = state.peers.iter().filter(|(_, peer)| contains(&peer.durable, command));
        // `checked_rem` returns `None` if no peer has the handler.
        let index = state.round_robin.checked_rem(handlers.clone().count())?;
        handlers.nth(index).map(|(name, _)| name.clone())
    }

    /// The first reachable peer that is not among `excluded`, and whose handler of `command` takes a `Tx`.
    pub(crate) fn handler_except(&self, command: &str, excluded: &[NodeName]) -> Option<NodeName> {
        let state = self.state.lock();
        let mut handlers = state.peers.iter().filter(|(_, peer)| contains(&peer.durable, command));
        handlers.find(|(name, _)| !excluded.contains(name)).map(|(name, _)| name.clone())
    }

    /// True if a reachable peer has a handler of any kind for `command`.
    pub(crate) fn has_handler(&self, command: &str) -> bool {
        self.state.lock().peers.values().any(|peer| peer.has_command(command))
    }

    /// True if a reachable peer has the subscriber `name`.
    pub(crate) fn has_subscriber(&self, name: &str) -> bool {
        self.state.lock().peers.values().any(|peer| contains(&peer.subscribers, name))
    }

    /// True if `command` starts a saga on a reachable peer.
    pub(crate) fn is_saga(&self, command: &str) -> bool {
        self.state.lock().peers.values().any(|peer| contains(&peer.sagas, command))
    }

    /// True if a reachable peer has a handler for `command` that takes no `Tx`.
    pub(crate) fn is_plain(&self, command: &str) -> bool {
        self.state.lock().peers.values().any(|peer| contains(&peer.plain, command))
    }

    /// True if `workload` is to run on this node.
    pub(crate) fn owns(&self, workload: Workload<'_>) -> bool {
        self.state.lock().ownership.includes(workload)
    }

    /// True if this node leads, or owns jobs, schedules or sagas.
    pub(crate) fn owns_scheduled_work(&self) -> bool {
        self.state.lock().ownership.has_scheduled_work()
    }

    /// Recomputes the workloads of this node from the announcements and the leadership.
    /// `node` is the name of this node.
    pub(super) fn update_ownership(&self, node: &NodeName, journal: &dyn Journal) {
        let mut state = self.state.lock();
        state.has_journal = journal.unavailable().is_none() && journal.failure().is_none();
        let ownership = if state.is_announced && state.has_journal {
            Ownership::of(node, &state.own, &state.peers, &journal.leadership())
        } else {
            // Own nothing: this node sends no announcement now, so its peers take over its workloads.
            Ownership::default()
        };
        if ownership != state.ownership {
            state.ownership = ownership;
            self.ownership_changes.advance(self.ownership_changes.get().next());
        }
    }

    /// If this node has sagas, finds a peer that also has sagas but none of the same ones. One node runs all sagas of a
    /// cluster, so such a pair is a mistake in the deployment.
    pub(crate) fn peer_with_other_sagas(&self) -> Option<NodeName> {
        let state = self.state.lock();
        let own = &state.own.sagas;
        let is_disjoint = |sagas: &[String]| {
            !own.is_empty() && !sagas.is_empty() && !own.iter().any(|saga| contains(sagas, saga))
        };
        state.peers.iter().find(|(_, peer)| is_disjoint(&peer.sagas)).map(|(name, _)| name.clone())
    }

    /// Returns a health warning if the peer that runs all sagas lacks a saga of this node. `node` is the name of this
    /// node.
    pub(crate) fn saga_warning(&self, node: &NodeName, leader: &NodeName) -> Option<String> {
        let state = self.state.lock();
        let owner = saga_owner(state.peers.iter().chain([(node, &state.own)]), leader)?;
        // If this node is the owner, it is not among the peers, and there is nothing to warn of.
        let sagas = &state.peers.get(owner)?.sagas;
        let missing = state.own.sagas.iter().find(|saga| !contains(sagas, saga))?;
        Some(format!(
            "{owner} runs all sagas and lacks `{missing}`, which is blocked meanwhile: give the nodes \
             that have sagas the same ones"
        ))
    }
}
