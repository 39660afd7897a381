//! The message in which a balanced node tells its peers which commands, schedules and subscribers it can run. A node is
//! *balanced* if it runs handlers even as a follower.

use prost::Message;

/// What one balanced node can run. Each list of names is sorted, for binary search.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct Announcement {
    /// The commands whose handlers take a `Tx`.
    #[prost(string, repeated, tag = "1")]
    pub(crate) durable: Vec<String>,
    /// The commands whose handlers take no `Tx`. They record nothing, and run only on the node that is called.
    #[prost(string, repeated, tag = "2")]
    pub(crate) plain: Vec<String>,
    /// The commands that start a saga.
    #[prost(string, repeated, tag = "3")]
    pub(crate) sagas: Vec<String>,
    #[prost(string, repeated, tag = "4")]
    pub(crate) schedules: Vec<String>,
    /// The subscribers with `each = "cluster"`.
    #[prost(string, repeated, tag = "5")]
    pub(crate) subscribers: Vec<String>,
    /// The URL of the node, once it serves HTTP.
    #[prost(string, optional, tag = "6")]
    pub(crate) endpoint: Option<String>,
    /// The crates that define the subscribers; see [`set_origin`](Self::set_origin).
    #[prost(string, repeated, tag = "7")]
    pub(crate) crates: Vec<String>,
    /// Identifies the node's build, if it is known. Set only together with `crates`.
    #[prost(fixed64, optional, tag = "8")]
    pub(crate) build: Option<u64>,
}

impl Announcement {
    /// Records the crates and the build of a node that has nothing but subscribers. Does nothing for any other node.
    ///
    /// A node recognizes a peer as another release of its own program if they share the name of a command, a schedule
    /// or a subscriber. If the program has only subscribers and the new release renames them, no such name is shared,
    /// and only the crate names show that it is the same program.
    pub(crate) fn set_origin(&mut self, crates: &[&str], build: Option<u64>) {
        let has_other_work = self.commands().next().is_some() || !self.schedules.is_empty();
        if has_other_work || crates.is_empty() {
            return;
        }
        self.crates = crates.iter().map(|name| (*name).to_owned()).collect();
        self.crates.sort();
        self.crates.dedup();
        self.build = build;
    }

    /// True if the two nodes may run releases of the same program.
    ///
    /// They may if they share the name of a command, a schedule or a subscriber, or if they are different builds whose
    /// subscribers come from the same crate. A shared crate does not count within one build: there, different
    /// subscribers mean two roles of one executable, not two releases.
    pub(super) fn may_be_release_of(&self, other: &Self) -> bool {
        let is_same_build = self.build.is_some() && self.build == other.build;
        self.commands().any(|name| other.has_command(name))
            || self.schedules.iter().any(|name| contains(&other.schedules, name))
            || self.subscribers.iter().any(|name| contains(&other.subscribers, name))
            || (!is_same_build && self.crates.iter().any(|name| contains(&other.crates, name)))
    }

    /// The names of all commands: durable ones, plain ones and sagas.
    pub(super) fn commands(&self) -> impl Iterator<Item = &String> {
        self.durable.iter().chain(&self.plain).chain(&self.sagas)
    }

    /// True if `name` is among the [`commands`](Self::commands).
    pub(super) fn has_command(&self, name: &str) -> bool {
        [&self.durable, &self.plain, &self.sagas].into_iter().any(|names| contains(names, name))
    }
}

/// True if the sorted list has `name`.
pub(super) fn contains(sorted: &[String], name: &str) -> bool {
    sorted.binary_search_by(|other| other.as_str().cmp(name)).is_ok()
}
