use catga_engine::FIRST_ENGINE_VERSION;
use catga_vocabulary::Offset;

/// The engine versions of a journal on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EngineVersions {
    /// The active version as of the applied offset.
    pub active: u32,
    /// The newest version that this node supports.
    pub supported: u32,
}

impl EngineVersions {
    /// The version of a journal that no node has raised yet.
    pub const FIRST: u32 = FIRST_ENGINE_VERSION;

    /// The versions of a node that applies `active` and supports `supported`.
    pub const fn new(active: u32, supported: u32) -> Self {
        Self { active, supported }
    }
}

/// The state of a journal's checkpoints on one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CheckpointStatus {
    /// The offset of the checkpoint that this process started from; zero for none.
    pub started_at: Offset,
    /// The offset of the newest durable checkpoint. A restart replays the entries after it.
    pub checkpoint: Offset,
    /// The number of snapshots from other nodes installed since the process started.
    pub taken_over: u64,
    /// The number of history segments repaired from other nodes since the process started.
    pub repaired: u64,
    /// The number of history segments compacted since the process started.
    pub compacted: u64,
}
