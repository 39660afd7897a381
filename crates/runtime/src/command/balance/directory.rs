use std::future::pending;

use catga_core::sorted::VecMap;
use catga_core::{NodeName, Offset};
use catga_journal::{Journal, Watermark};
use parking_lot::Mutex;

use super::announcement::contains;
use super::ownership::{Ownership, saga_owner};
use super::{Announcement, Workload};

/// Stores the announcements of reachable balanced nodes, and derives this node's workloads from them.
#[derive(Debug)]
pub(crate) struct Directory {
    state: Mutex<State>,
    /// Counts the changes of this node's workloads. Closed with the journal.
    pub(crate) ownership_changes: Watermark,
    /// Counts the peers that stopped answering.
    losses: Watermark,
}

#[derive(Debug)]
struct State {
    own: Announcement,
    /// True from the end of the node's start until it has stopped.
    is_announced: bool,
    /// False while the journal is unavailable, and once it has failed.
    has_journal: bool,
    /// The members that answered the last poll.
    peers: VecMap<NodeName, Announcement>,
    ownership: Ownership,
    /// The round-robin counter for forwarded commands.
    turn: usize,
}

impl Directory {
    pub(super) fn new(own: Announcement) -> Self {
        let peers = VecMap::new();
        let ownership = Ownership::default();
        let is_announced = false;
        let has_journal = true;
        let state = Mutex::new(State { own, is_announced, has_journal, peers, ownership, turn: 0 });
        Self { state, ownership_changes: Watermark::default(), losses: Watermark::default() }
    }

    /// The announcement of this node; none while it starts or cannot use its journal, and once it has stopped.
    pub(crate) fn own(&self) -> Option<Announcement> {
        let state = self.state.lock();
        (state.is_announced && state.has_journal).then(|| state.own.clone())
    }

    pub(super) fn set_announced(&self, is_announced: bool) {
        self.state.lock().is_announced = is_announced;
    }

    pub(crate) fn set_endpoint(&self, endpoint: &str) {
        self.state.lock().own.endpoint = Some(endpoint.to_owned());
    }

    pub(crate) fn endpoint_of(&self, peer: &NodeName) -> Option<String> {
        self.state.lock().peers.get(peer)?.endpoint.clone()
    }

    /// Stores the announcement of `peer`, or removes the peer if it has none.
    pub(super) fn set(&self, peer: &NodeName, announcement: Option<Announcement>) {
        let mut state = self.state.lock();
        match announcement {
            Some(announcement) => drop(state.peers.insert(peer.clone(), announcement)),
            None if state.peers.remove(peer).is_some() => {
                self.losses.advance(self.losses.get().next());
            }
            None => {}
        }
    }

    pub(super) fn peers(&self) -> Vec<NodeName> {
        self.state.lock().peers.keys().cloned().collect()
    }

    pub(crate) fn knows(&self, peer: &NodeName) -> bool {
        self.state.lock().peers.contains_key(peer)
    }

    /// Ready once `peer` stops answering. Never ready if `peer` is unknown now.
    pub(crate) async fn lost(&self, peer: &NodeName) {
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
        state.turn = state.turn.wrapping_add(1);
        let mut handlers = state.peers.iter().filter(|(_, peer)| contains(&peer.durable, command));
        let turn = state.turn.checked_rem(handlers.clone().count())?;
        handlers.nth(turn).map(|(name, _)| name.clone())
    }

    /// A reachable peer with a durable handler for `command` that is not among `excluded`.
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

    /// True if reachable peers have the subscriber `name`, and none of them may be a release of this program.
    pub(crate) fn is_of_another_program(&self, name: &str) -> bool {
        let state = self.state.lock();
        let mut peers = state.peers.values().filter(|peer| contains(&peer.subscribers, name));
        peers.clone().next().is_some() && !peers.any(|peer| peer.may_be_release_of(&state.own))
    }

    pub(crate) fn is_saga(&self, command: &str) -> bool {
        self.state.lock().peers.values().any(|peer| contains(&peer.sagas, command))
    }

    pub(crate) fn is_plain(&self, command: &str) -> bool {
        self.state.lock().peers.values().any(|peer| contains(&peer.plain, command))
    }

    pub(crate) fn owns(&self, workload: Workload<'_>) -> bool {
        self.state.lock().ownership.includes(workload)
    }

    /// True if this node leads, or owns sends, schedules or sagas.
    pub(crate) fn owns_jobs(&self) -> bool {
        self.state.lock().ownership.has_jobs()
    }

    /// Recomputes the workloads of this node, whose name is `node`.
    pub(super) fn update_ownership(&self, node: &NodeName, journal: &dyn Journal) {
        let mut state = self.state.lock();
        state.has_journal = journal.unavailable().is_none() && journal.failure().is_none();
        let ownership = match state.is_announced && state.has_journal {
            true => Ownership::of((node, &state.own), &state.peers, &journal.leadership()),
            false => Ownership::default(),
        };
        if ownership != state.ownership {
            state.ownership = ownership;
            self.ownership_changes.advance(self.changes().next());
        }
    }

    fn changes(&self) -> Offset {
        self.ownership_changes.get()
    }

    /// Finds a peer whose sagas are disjoint from this node's. Nodes without sagas are ignored.
    pub(crate) fn peer_with_other_sagas(&self) -> Option<NodeName> {
        let state = self.state.lock();
        let own = &state.own.sagas;
        let is_other = |sagas: &[String]| {
            !own.is_empty() && !sagas.is_empty() && !own.iter().any(|saga| contains(sagas, saga))
        };
        state.peers.iter().find(|(_, peer)| is_other(&peer.sagas)).map(|(name, _)| name.clone())
    }

    /// Returns a warning if the saga owner lacks a saga of this node, whose name is `node`.
    pub(crate) fn saga_warning(&self, node: &NodeName, leader: &NodeName) -> Option<String> {
        let state = self.state.lock();
        let owner = saga_owner(state.peers.iter().chain([(node, &state.own)]), leader)?;
        let sagas = &state.peers.get(owner)?.sagas;
        let missing = state.own.sagas.iter().find(|saga| !contains(sagas, saga))?;
        Some(format!(
            "{owner} runs all sagas and lacks `{missing}`, which is blocked meanwhile: give the nodes \
             that have sagas the same ones"
        ))
    }
}
