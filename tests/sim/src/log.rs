//! The logs of a workload, and the further faults that they get.
//!
//! With `raft` and `balanced`, files are corrupted and members are replaced. With `server`, writes are lost, late and
//! repeated, and the tail is lost at a time when all nodes have read it. Half of those runs trim the log. A node that
//! was shut down meanwhile gets an empty disk if it asks for one.

/// Where the nodes of a workload keep their log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Log {
    /// A single node.
    One,
    /// A single node that becomes a cluster of three in the middle of the run.
    Growing,
    /// Three members of a Raft cluster.
    Raft,
    /// The same, with balanced execution.
    Balanced,
    /// Three nodes on a simulated server, which sometimes loses its last records.
    Server,
}

impl Log {
    /// All logs.
    pub const ALL: [Self; 5] = [Self::One, Self::Growing, Self::Raft, Self::Balanced, Self::Server];

    /// The name on command lines and in tables.
    pub const fn name(self) -> &'static str {
        match self {
            Self::One => "one",
            Self::Growing => "growing",
            Self::Raft => "raft",
            Self::Balanced => "balanced",
            Self::Server => "server",
        }
    }
}
