use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_journal::{Backups, CheckpointPace, FoundingGate, LogLimits, ReplicaOptions};
use catga_vocabulary::NodeName;

/// The options of a node whose log is on a tape.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// The name of the application. A journal or a data directory of another one is refused.
    pub application: String,
    /// The name of the node and the options of its journal. The incarnation, the disk and the number
    /// of appends in flight are set when it is opened. The limits apply only to a new journal.
    pub replica: ReplicaOptions,
    /// The directory for checkpoints. Without one, the node keeps its history in memory and reads
    /// the whole tape at each start.
    pub data_dir: Option<PathBuf>,
    /// How often checkpoints are written.
    pub pace: CheckpointPace,
    /// The first value that the node [announces](crate::Peers::announce) to its peers.
    pub announcement: Bytes,
    /// How long a start may go without progress; 60 s by default.
    pub start_wait: Duration,
    /// The timeouts of a running node.
    pub timing: Timing,
    /// The size of the largest entry; 16 MiB by default, 64 MiB at most.
    pub entry_bytes_max: usize,
    /// How many bytes of the last records the node keeps in memory, to detect and repair a store
    /// that has lost them; 64 MiB by default.
    pub retained_bytes: usize,
    /// True if the leader may remove the records that the checkpoints of all members cover. It does so only if all
    /// members allow it. False by default.
    pub cuts_tape: bool,
    /// True if the store keeps a checkpoint, which [`TapeNode::checkpoint_keeper`](crate::TapeNode::checkpoint_keeper)
    /// maintains. The tape is then cut only behind that checkpoint, whatever `cuts_tape` says. It needs a data
    /// directory and a [`CheckpointTable`](crate::CheckpointTable). False by default.
    pub keeps_checkpoint_in_store: bool,
    /// In a bucket, these count as a second disk, so a single node cuts the tape. A node with an empty data directory
    /// starts from them, if neither the tape nor a peer has the whole history.
    pub backups: Option<Backups>,
    /// Without `backups`, a node with an empty data directory starts from these. No schedule renews them, so they
    /// allow no cut.
    pub unscheduled_backups: Option<Backups>,
    /// The node asks it before it creates a journal, and waits for its permission without a timeout.
    pub founding_gate: Option<Arc<dyn FoundingGate>>,
    /// The size of a history segment, for simulations. It applies only to a new or a restored journal.
    #[doc(hidden)]
    pub history_segment_bytes: Option<u64>,
}

/// The timeouts of a node. They affect when it acts, never which records count. Each is at most an hour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Timing {
    /// How often a follower asks the leader for its status; 50 ms by default.
    pub heartbeat_interval: Duration,
    /// A follower claims the leadership after a silence of this time or 1 s, whichever is longer, and a random
    /// delay of up to this time; 250 ms by default.
    pub election_timeout: Duration,
    /// How long an append or a read index may take; 3 s by default.
    pub answer_timeout: Duration,
    /// How often a node looks for new peers, reads the pointer, and checks the end of the tape; 2 s
    /// by default.
    pub check_interval: Duration,
    /// How long a node waits for its peers to rewrite lost records that it no longer holds; 10 s by default.
    pub repair_timeout: Duration,
}

impl Timing {
    pub(crate) fn longest(&self) -> Duration {
        let intervals = self.heartbeat_interval.max(self.check_interval);
        intervals.max(self.election_timeout).max(self.answer_timeout).max(self.repair_timeout)
    }
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            heartbeat_interval: Duration::from_millis(50),
            election_timeout: Duration::from_millis(250),
            answer_timeout: Duration::from_secs(3),
            check_interval: Duration::from_secs(2),
            repair_timeout: Duration::from_secs(10),
        }
    }
}

impl Options {
    /// The default options for the node `node` of `application`.
    pub fn new(application: impl Into<String>, node: NodeName) -> Self {
        Self {
            application: application.into(),
            // A caller retries at the next leader, so an unknown outcome must be reported at once.
            replica: ReplicaOptions::new(node).with_doubtful_max(0),
            data_dir: None,
            pace: CheckpointPace::default(),
            announcement: Bytes::new(),
            start_wait: Duration::from_secs(60),
            timing: Timing::default(),
            entry_bytes_max: LogLimits::default().entry_bytes_max,
            retained_bytes: 64 << 20,
            cuts_tape: false,
            keeps_checkpoint_in_store: false,
            backups: None,
            unscheduled_backups: None,
            founding_gate: None,
            history_segment_bytes: None,
        }
    }

    /// Keeps checkpoints in `dir`.
    #[must_use]
    pub fn with_data_dir(mut self, dir: impl Into<PathBuf>) -> Self {
        self.data_dir = Some(dir.into());
        self
    }
}
