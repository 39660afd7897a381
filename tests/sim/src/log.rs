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
