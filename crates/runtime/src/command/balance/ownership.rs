//! Decides which node runs, or *owns*, each workload. A *workload* is work that must run on only one node of a cluster,
//! such as a subscriber or a schedule.
//!
//! A node is *balanced* if it runs handlers even as a follower. Each such node computes its own workloads from the
//! announcements in which its peers list what they can run. Until all nodes have the same announcements, two of them
//! may claim the same workload. That is safe: each effect of a workload has the condition that its cursor or record is
//! unchanged, so only one of two competing effects counts.
//!
//! A node whose journal is unavailable announces and owns nothing. The census of jobs, engine versions and sessions
//! stay with the leader.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use catga_journal::{Leadership, Role};
use catga_vocabulary::NodeName;

use super::Announcement;
use super::announcement::contains;

/// Work that runs on only one node of a cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Workload<'a> {
    /// The subscriber with this name and `each = "cluster"`.
    Subscriber(&'a str),
    /// The schedule with this name.
    Schedule(&'a str),
    /// The jobs of the command with this name.
    Sends(&'a str),
    /// All sagas together. They cannot be split, since they share one cursor over the events that they wait for.
    Sagas,
}

/// The workloads that one balanced node owns. The default owns nothing.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Ownership {
    /// The term in which this node leads; `None` on a follower.
    leads_in: Option<u64>,
    subscribers: Vec<String>,
    schedules: Vec<String>,
    /// On a follower: the commands whose jobs this node runs.
    ///
    /// On the leader the set is inverted: it has the commands whose jobs are left to peers. The leader runs all other
    /// jobs. That includes those for which no node has a handler, so that they fail visibly.
    commands: BTreeSet<String>,
    has_sagas: bool,
}

impl Ownership {
    /// The workloads of the node with the name `node` and the announcement `own`.
    ///
    /// The leader owns every workload that it can run. Each other workload goes to the first node, by name, that can
    /// run it. Sagas are the exception; see [`saga_owner`].
    pub(super) fn of(
        node: &NodeName,
        own: &Announcement,
        peers: &BTreeMap<NodeName, Announcement>,
        leadership: &Leadership,
    ) -> Self {
        let all_nodes = peers.iter().chain([(node, own)]);
        if leadership.role == Role::Leader {
            let peer_commands = peers.values().flat_map(Announcement::commands);
            let left_to_peers = peer_commands.filter(|name| !own.has_command(name));
            return Self {
                leads_in: Some(leadership.term),
                subscribers: own.subscribers.clone(),
                schedules: own.schedules.clone(),
                commands: left_to_peers.cloned().collect(),
                has_sagas: saga_owner(all_nodes, node) == Some(node),
            };
        }

        // A follower owns nothing unless it has the leader's announcement. If the leader announces nothing, it is
        // assumed not to be balanced, and such a leader runs everything itself.
        let Some(leader) = leadership.leader.as_ref().filter(|leader| peers.contains_key(*leader))
        else {
            return Self::default();
        };

        // The peers that take precedence over this node: the leader, and those whose names sort first.
        let preceding = peers.iter().filter(|(name, _)| *name == leader || *name < node);
        let is_unclaimed = |can_run: &dyn Fn(&Announcement) -> bool| {
            !preceding.clone().any(|(_, peer)| can_run(peer))
        };
        // Takes one list of this node's announcement, such as `subscribers`, and keeps the names that no preceding peer
        // announces in that list.
        let unclaimed_in = |list: fn(&Announcement) -> &Vec<String>| {
            let names = list(own).iter();
            names.filter(|name| is_unclaimed(&|peer| contains(list(peer), name))).cloned().collect()
        };
        let commands = own.commands().filter(|name| is_unclaimed(&|peer| peer.has_command(name)));
        Self {
            leads_in: None,
            subscribers: unclaimed_in(|announcement| &announcement.subscribers),
            schedules: unclaimed_in(|announcement| &announcement.schedules),
            commands: commands.cloned().collect(),
            has_sagas: saga_owner(all_nodes, leader) == Some(node),
        }
    }

    pub(super) fn includes(&self, workload: Workload<'_>) -> bool {
        match workload {
            Workload::Subscriber(name) => contains(&self.subscribers, name),
            Workload::Schedule(name) => contains(&self.schedules, name),
            Workload::Sends(command) => {
                let is_listed = self.commands.contains(command);
                // The leader lists the commands that it does not own.
                if self.leads_in.is_some() { !is_listed } else { is_listed }
            }
            Workload::Sagas => self.has_sagas,
        }
    }

    /// True if the node may have work items to run: it leads, or owns sagas, a schedule or the jobs of a command.
    pub(super) fn has_scheduled_work(&self) -> bool {
        self.leads_in.is_some()
            || self.has_sagas
            || !self.schedules.is_empty()
            || !self.commands.is_empty()
    }
}

/// Chooses the node that runs all sagas: the node that announces the most sagas. Ties go to the leader, then to the
/// first node by name. `None` if no node has a saga.
pub(super) fn saga_owner<'a>(
    nodes: impl Iterator<Item = (&'a NodeName, &'a Announcement)>,
    leader: &NodeName,
) -> Option<&'a NodeName> {
    let with_sagas = nodes.filter(|(_, announcement)| !announcement.sagas.is_empty());
    let owner = with_sagas.max_by_key(|(name, announcement)| {
        let is_leader = *name == leader;
        (announcement.sagas.len(), is_leader, Reverse(*name))
    });
    owner.map(|(name, _)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A node with a command, a schedule and a subscriber, all called `name`.
    fn with(name: &str) -> Announcement {
        let names = || vec![name.to_owned()];
        let durable = names();
        let schedules = names();
        let subscribers = names();
        Announcement { durable, schedules, subscribers, ..Announcement::default() }
    }

    /// The indexes of the nodes that own `workload`, if all `nodes` know each other and the one at `leader` leads.
    fn owners(nodes: &[Announcement], leader: usize, workload: Workload<'_>) -> Vec<usize> {
        let name = |number: usize| NodeName::new(format!("node{number}"));
        let owns = |own: &usize| {
            let peers = nodes.iter().enumerate().filter(|(number, _)| number != own);
            let peers = peers.map(|(number, peer)| (name(number), peer.clone())).collect();
            let role = if *own == leader { Role::Leader } else { Role::Follower };
            let leadership = Leadership { term: 1, role, leader: Some(name(leader)) };
            Ownership::of(&name(*own), &nodes[*own], &peers, &leadership).includes(workload)
        };
        (0..nodes.len()).filter(owns).collect()
    }

    #[test]
    fn each_workload_has_one_owner_which_is_the_leader_if_it_can() {
        let nodes = [Announcement::default(), with("a"), with("a"), with("b")];
        for workload in [Workload::Subscriber("a"), Workload::Schedule("a"), Workload::Sends("a")] {
            let by_leader = [0, 1, 2, 3].map(|leader| owners(&nodes, leader, workload));
            assert_eq!(by_leader, [[1], [1], [2], [1]], "{workload:?}");
        }
        assert_eq!(owners(&nodes, 0, Workload::Sends("b")), [3]);
        assert_eq!(owners(&nodes, 2, Workload::Sends("unknown")), [2]);
        assert_eq!(owners(&nodes, 0, Workload::Sagas), [0; 0]);
    }

    #[test]
    fn the_node_with_the_most_sagas_owns_them() {
        let sagas = |names: &[&str]| Announcement {
            sagas: names.iter().map(|name| (*name).to_owned()).collect(),
            ..Announcement::default()
        };
        let nodes = [sagas(&["a"]), sagas(&["a", "b"]), sagas(&["a", "b"])];
        assert_eq!(
            [0, 1, 2].map(|leader| owners(&nodes, leader, Workload::Sagas)),
            [[1], [1], [2]]
        );
    }
}
