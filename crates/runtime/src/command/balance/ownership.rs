//! Assigns each singleton workload to a node. Conditions keep two owners from both proceeding, so nodes need not agree
//! at every moment.

use std::cmp::Reverse;

use catga_core::NodeName;
use catga_core::sorted::{VecMap, VecSet};
use catga_journal::{Leadership, Role, Watermark};

use super::Announcement;
use super::announcement::contains;
use crate::command::balance::Balancer;

/// Work that runs on only one node of a cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Workload<'a> {
    /// The subscriber with this name and `each = "cluster"`.
    Subscriber(&'a str),
    Schedule(&'a str),
    /// The sends of the command with this name.
    Sends(&'a str),
    /// All sagas, since they share the cursor of the events that they wait for.
    Sagas,
}

/// The workloads of a balanced node.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Ownership {
    /// The term in which this node leads.
    leads_in: Option<u64>,
    subscribers: Vec<String>,
    schedules: Vec<String>,
    /// The commands whose sends this node runs. On the leader the set is inverted: it lists the commands that are left
    /// to peers. The leader thus also runs sends that no node handles, so that they fail visibly.
    commands: VecSet<String>,
    has_sagas: bool,
}

impl Ownership {
    /// The leader owns every workload that it can run. Any other goes to the first node, by name, that can run it.
    pub(super) fn of(
        (node, own): (&NodeName, &Announcement),
        peers: &VecMap<NodeName, Announcement>,
        leadership: &Leadership,
    ) -> Self {
        let all = peers.iter().chain([(node, own)]);
        if leadership.role == Role::Leader {
            let of_peers = peers.values().flat_map(Announcement::commands);
            return Self {
                leads_in: Some(leadership.term),
                subscribers: own.subscribers.clone(),
                schedules: own.schedules.clone(),
                commands: of_peers.filter(|name| !own.has_command(name)).cloned().collect(),
                has_sagas: saga_owner(all, node) == Some(node),
            };
        }
        // A leader that announces nothing is not balanced, and runs everything itself.
        let Some(leader) = leadership.leader.as_ref().filter(|leader| peers.contains_key(*leader))
        else {
            return Self::default();
        };
        let before = peers.iter().filter(|(name, _)| *name == leader || *name < node);
        let is_first = |has: &dyn Fn(&Announcement) -> bool| !before.clone().any(|it| has(it.1));
        let first_of = |list: fn(&Announcement) -> &Vec<String>| {
            let names = list(own).iter();
            names.filter(|name| is_first(&|peer| contains(list(peer), name))).cloned().collect()
        };
        let commands = own.commands().filter(|name| is_first(&|peer| peer.has_command(name)));
        Self {
            leads_in: None,
            subscribers: first_of(|node| &node.subscribers),
            schedules: first_of(|node| &node.schedules),
            commands: commands.cloned().collect(),
            has_sagas: saga_owner(all, leader) == Some(node),
        }
    }

    pub(super) fn includes(&self, workload: Workload<'_>) -> bool {
        match workload {
            Workload::Subscriber(name) => contains(&self.subscribers, name),
            Workload::Schedule(name) => contains(&self.schedules, name),
            Workload::Sends(command) => self.commands.contains(command) != self.leads_in.is_some(),
            Workload::Sagas => self.has_sagas,
        }
    }

    pub(super) fn has_jobs(&self) -> bool {
        self.leads_in.is_some()
            || self.has_sagas
            || !self.schedules.is_empty()
            || !self.commands.is_empty()
    }
}

/// The node with the most sagas. Ties go to the leader, then to the first node by name.
pub(super) fn saga_owner<'a>(
    nodes: impl Iterator<Item = (&'a NodeName, &'a Announcement)>,
    leader: &NodeName,
) -> Option<&'a NodeName> {
    let with_sagas = nodes.filter(|(_, node)| !node.sagas.is_empty());
    let owner =
        with_sagas.max_by_key(|(name, node)| (node.sagas.len(), *name == leader, Reverse(*name)));
    owner.map(|(name, _)| name)
}

impl Balancer {
    /// True if this node owns `workload`. The result is valid until the next of the
    /// [`ownership_changes`](Self::ownership_changes).
    pub(crate) fn owns(&self, workload: Workload<'_>) -> bool {
        match &self.balance {
            Some(balance) => balance.directory.owns(workload),
            None => self.node.runs_here(),
        }
    }

    /// Counts the changes of the workloads that this node [`owns`](Self::owns).
    pub(crate) fn ownership_changes(&self) -> &Watermark {
        match &self.balance {
            Some(balance) => &balance.directory.ownership_changes,
            None => self.node.journal.leadership_changes(),
        }
    }

    /// Identifies the period in which this node owns the same sends, schedules and sagas; none if it owns none.
    pub(crate) fn scheduler_epoch(&self) -> Option<u64> {
        match &self.balance {
            Some(balance) => {
                let changes = balance.directory.ownership_changes.get();
                balance.directory.owns_jobs().then_some(changes.0)
            }
            None => self.node.runs_here().then(|| self.node.journal.term()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(name: &str) -> Announcement {
        let names = || vec![name.to_owned()];
        let durable = names();
        let schedules = names();
        let subscribers = names();
        Announcement { durable, schedules, subscribers, ..Announcement::default() }
    }

    /// The nodes that own `workload` if all know each other.
    fn owners(nodes: &[Announcement], leader: usize, workload: Workload<'_>) -> Vec<usize> {
        let name = |number: usize| NodeName::new(format!("node{number}"));
        let owns = |own: &usize| {
            let peers = nodes.iter().enumerate().filter(|(number, _)| number != own);
            let peers = peers.map(|(number, peer)| (name(number), peer.clone())).collect();
            let role = if *own == leader { Role::Leader } else { Role::Follower };
            let leadership = Leadership { term: 1, role, leader: Some(name(leader)) };
            Ownership::of((&name(*own), &nodes[*own]), &peers, &leadership).includes(workload)
        };
        (0..nodes.len()).filter(owns).collect()
    }

    #[test]
    fn each_duty_has_one_owner_which_is_the_leader_if_it_can() {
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
