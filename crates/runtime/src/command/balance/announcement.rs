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
}

impl Announcement {
    /// True if both have a command, a schedule or a subscriber of one name, as two releases of a program do.
    pub(super) fn shares_work(&self, other: &Self) -> bool {
        self.commands().any(|it| other.has_command(it))
            || self.schedules.iter().any(|it| contains(&other.schedules, it))
            || self.subscribers.iter().any(|it| contains(&other.subscribers, it))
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
