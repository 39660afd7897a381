use crate::Topic;

/// Limits messages about votes and members, which are small. Decoded, they take several times as much.
const SMALL_BYTES: usize = 1 << 20;

/// The limit for a message about `topic` where the general limit is `max` bytes.
pub(crate) fn message_bytes_max(topic: Topic, max: usize) -> usize {
    match topic {
        Topic::Raft | Topic::EarlyElection | Topic::Membership => max.min(SMALL_BYTES),
        Topic::Append | Topic::Log | Topic::Snapshot | Topic::Application => max,
    }
}

pub(crate) const LANES: usize = 3;

/// The priority of a request and its response. Messages of a lane keep their order, and a fragment of a
/// more urgent lane is always sent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lane {
    /// Votes, heartbeats and other messages that leadership depends on.
    Urgent,
    /// Appends, reads and other messages that callers wait for.
    Main,
    /// Snapshot and history transfers, which may take long.
    Bulk,
}

impl Lane {
    pub(crate) fn of(topic: Topic) -> Self {
        match topic {
            Topic::Raft | Topic::EarlyElection => Self::Urgent,
            Topic::Append | Topic::Log | Topic::Membership | Topic::Application => Self::Main,
            Topic::Snapshot => Self::Bulk,
        }
    }

    /// The index in an array of all lanes, the most urgent first.
    pub(crate) fn index(self) -> usize {
        self as usize
    }
}
