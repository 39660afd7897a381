use std::time::Duration;

use crate::NodeId;

/// The Raft options of one node.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// The id of this node.
    pub id: NodeId,
    /// Seeds the election timeouts. Nodes with equal seeds campaign at the same time, so take it
    /// from the host's randomness.
    pub seed: u64,
    /// A follower campaigns after three to four election timeouts without a heartbeat.
    pub election_timeout: Duration,
    /// How often a leader sends heartbeats.
    pub heartbeat_interval: Duration,
    /// How long an append may wait before it is in doubt, and a read index before it fails. Both wait longer for
    /// slow disks.
    pub answer_timeout: Duration,
    /// How long a snapshot transfer may make no progress.
    pub snapshot_timeout: Duration,
    /// The chunk size of a snapshot transfer.
    pub snapshot_part_bytes: usize,
    /// The largest entry that can be appended.
    pub entry_bytes_max: usize,
    /// How many appends may be pending at once.
    pub pending_max: usize,
    /// For simulations: followers work in bulk also under light load, and with readers.
    #[doc(hidden)]
    pub is_always_bulk: bool,
}

impl Options {
    /// The default options for node `id`.
    pub fn new(id: NodeId, seed: u64) -> Self {
        Self {
            id,
            seed,
            election_timeout: Duration::from_millis(500),
            heartbeat_interval: Duration::from_millis(100),
            // Twice the longest election: a shorter timeout puts appends in doubt that a new leader
            // would settle.
            answer_timeout: Duration::from_secs(2),
            snapshot_timeout: Duration::from_secs(5),
            snapshot_part_bytes: 1 << 20,
            entry_bytes_max: 16 << 20,
            pending_max: 4096,
            is_always_bulk: false,
        }
    }

    /// The longest lease of a leader, which may delay an election.
    pub(crate) fn lease(&self) -> Duration {
        self.election_timeout * 2
    }
}
