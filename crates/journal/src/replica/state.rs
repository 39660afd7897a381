//! The state of a replica: its engine and its history.

use std::sync::Arc;

use catga_engine::{Engine, MemoryState};

use crate::LogIndex;
use crate::storage::checkpoint::DurableState;
use crate::storage::heads::Heads;
use crate::storage::history::History;

#[derive(Debug)]
pub(super) struct ReplicaState {
    pub(super) engine: Engine<Heads>,
    /// The effects since the last checkpoint began; all effects for a replica in memory.
    pub(super) history: History,
    /// The effects that pending checkpoints write, oldest first.
    pub(super) frozen: Vec<Arc<History>>,
    /// The state on disk; none for a replica in memory.
    pub(super) durable: Option<DurableState>,
    /// The log index of the last applied entry.
    pub(super) index: Option<LogIndex>,
}

impl ReplicaState {
    /// The state without any effect in memory: that of a checkpoint, or an empty one.
    pub(super) fn new(
        incarnation: u64,
        index: Option<LogIndex>,
        engine: Engine<MemoryState>,
        durable: Option<DurableState>,
    ) -> Self {
        let heads = durable.as_ref().map(|durable| Heads::on_disk(durable.index.clone()));
        let history = History::new(incarnation, engine.offset());
        let engine = engine.with_state(|_| heads.unwrap_or_default());
        Self { engine, history, frozen: Vec::new(), durable, index }
    }
}
