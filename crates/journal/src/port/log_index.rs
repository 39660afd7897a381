//! Positions in a log.

/// The position of an entry in a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogIndex {
    /// The term of the leader that appended the entry.
    pub term: u64,
    /// The number of the entry. There are gaps where the log keeps internal records.
    pub index: u64,
}
