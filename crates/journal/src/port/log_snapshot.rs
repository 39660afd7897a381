use bytes::Bytes;

use crate::LogIndex;

/// A state that replaces all entries up to an index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogSnapshot {
    /// The last entry in the state; none for the initial state.
    pub upto: Option<LogIndex>,
    /// The encoded state, or the list of its [pieces](crate::SnapshotChunks).
    pub data: Bytes,
}
