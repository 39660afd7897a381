use catga_core::sorted::sort;
use prost::Message;

/// The commands, schedules and subscribers that a balanced node can run. Each list is sorted.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct Announcement {
    /// The commands whose handlers take a `Tx`.
    #[prost(string, repeated, tag = "1")]
    pub(crate) durable: Vec<String>,
    /// The commands whose handlers record nothing.
    #[prost(string, repeated, tag = "2")]
    pub(crate) plain: Vec<String>,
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
    /// The crates of the subscribers, if the node has no other work by which to recognize its program.
    #[prost(string, repeated, tag = "7")]
    pub(crate) crates: Vec<String>,
    /// The build of such a node, if it is known.
    #[prost(fixed64, optional, tag = "8")]
    pub(crate) build: Option<u64>,
}

impl Announcement {
    /// Names the code of a node that has nothing but subscribers.
    pub(crate) fn set_origin(&mut self, crates: &[&str], build: Option<u64>) {
        if self.commands().next().is_none() && self.schedules.is_empty() && !crates.is_empty() {
            self.crates = crates.iter().map(|it| (*it).to_owned()).collect();
            sort(&mut self.crates);
            self.crates.dedup();
            self.build = build;
        }
    }

    /// True if both have a command, a schedule or a subscriber of one name, or are two builds of one crate. One build
    /// with other subscribers is another role of that executable, and no release.
    pub(super) fn may_be_release_of(&self, other: &Self) -> bool {
        let is_same_build = self.build.is_some() && self.build == other.build;
        self.commands().any(|it| other.has_command(it))
            || self.schedules.iter().any(|it| contains(&other.schedules, it))
            || self.subscribers.iter().any(|it| contains(&other.subscribers, it))
            || (!is_same_build && self.crates.iter().any(|it| contains(&other.crates, it)))
    }

    /// The commands of all kinds.
    pub(super) fn commands(&self) -> impl Iterator<Item = &String> {
        self.durable.iter().chain(&self.plain).chain(&self.sagas)
    }

    pub(super) fn has_command(&self, name: &str) -> bool {
        [&self.durable, &self.plain, &self.sagas].into_iter().any(|names| contains(names, name))
    }
}

pub(super) fn contains(sorted: &[String], name: &str) -> bool {
    sorted.binary_search_by(|other| other.as_str().cmp(name)).is_ok()
}
