//! The state of a replica: its engine and its history.

use std::sync::Arc;

use catga_engine::{Engine, MemoryState};

use crate::LogIndex;
use crate::storage::checkpoint::DurableState;
use crate::storage::heads::{Heads, Memtable};
use crate::storage::history::History;

#[derive(Debug)]
pub(super) struct ReplicaState {
    pub(super) engine: Engine<Heads>,
    /// The effects since the last checkpoint began; all effects for a replica in memory.
    pub(super) history: History,
    /// The effects that pending checkpoints write, oldest first.
    pub(super) frozen: Vec<Arc<History>>,
    pub(super) frozen_memtables: Vec<Arc<Memtable>>,
    /// The state on disk; none for a replica in memory.
    pub(super) durable: Option<DurableState>,
    /// The log index of the last applied entry.
    pub(super) index: Option<LogIndex>,
}

impl ReplicaState {
    pub(super) fn from_checkpoint(
        incarnation: u64,
        index: LogIndex,
        engine: Engine<MemoryState>,
        durable: DurableState,
    ) -> Self {
        let heads = Heads::on_disk(durable.index.clone());
        Self {
            engine: engine.with_state(|_| heads),
            history: History::new(incarnation, durable.offset()),
            frozen: Vec::new(),
            frozen_memtables: Vec::new(),
            durable: Some(durable),
            index: Some(index),
        }
    }
}
