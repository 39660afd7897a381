use std::sync::Arc;

use bytes::Bytes;
use catga_host::BoxFuture;
use catga_vocabulary::NodeName;
use parking_lot::Mutex;

use super::checkpoint_table::SimulatedTable;
use super::tape::SimulatedTape;
use super::{Server, Stored};
use crate::{CheckpointTable, Pointer, Store, StoreError, Tape};

#[derive(Debug)]
pub(super) struct SimulatedStore {
    pub(super) server: Server,
    pub(super) client: NodeName,
}

impl Store for SimulatedStore {
    fn pointer(&self) -> BoxFuture<'_, Result<Option<Pointer>, StoreError>> {
        Box::pin(self.server.round_trip(&self.client, |state| Ok(state.pointer.clone())))
    }

    fn swap_pointer(&self, revision: u64, value: Bytes) -> BoxFuture<'_, Result<bool, StoreError>> {
        Box::pin(self.server.round_trip(&self.client, move |state| {
            let matches = state.pointer.as_ref().map_or(0, |pointer| pointer.revision) == revision;
            if matches {
                state.pointer = Some(Pointer { revision: revision + 1, value });
            }
            if state.happens(|faults| faults.answer_lost) {
                return Err(StoreError::Unavailable("the answer was lost".to_owned()));
            }
            Ok(matches)
        }))
    }

    fn create(&self, incarnation: u64) -> BoxFuture<'_, Result<Arc<dyn Tape>, StoreError>> {
        Box::pin(self.server.round_trip(&self.client, move |state| {
            state.tapes.entry(incarnation).or_insert(Stored { first: 1, records: Vec::new() });
            state.newest = incarnation;
            Ok(self.tape(incarnation))
        }))
    }

    fn open(&self, incarnation: u64) -> BoxFuture<'_, Result<Arc<dyn Tape>, StoreError>> {
        Box::pin(self.server.round_trip(&self.client, move |state| {
            state.tape(incarnation).map(|_| self.tape(incarnation))
        }))
    }

    fn checkpoint_table(&self, incarnation: u64) -> Option<Arc<dyn CheckpointTable>> {
        let server = self.server.clone();
        let client = self.client.clone();
        Some(Arc::new(SimulatedTable { server, client, incarnation }))
    }
}

impl SimulatedStore {
    fn tape(&self, incarnation: u64) -> Arc<dyn Tape> {
        let server = self.server.clone();
        let client = self.client.clone();
        Arc::new(SimulatedTape { server, client, incarnation, last_write: Mutex::default() })
    }
}

catga_host::format_as!(Display for SimulatedStore, |_| "the simulated store");
