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
    // Former releases have sent fields with the tags 7 and 8.
}

impl Announcement {
    /// The names of all commands: durable ones, plain ones and sagas.
    pub(crate) fn commands(&self) -> impl Iterator<Item = &String> {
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
