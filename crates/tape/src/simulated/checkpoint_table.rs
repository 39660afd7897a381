use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use catga_host::BoxFuture;
use catga_journal::{ObjectError, Objects};
use catga_vocabulary::NodeName;

use super::{Server, State, tape};
use crate::{CheckpointTable, StoreError};

/// A checkpoint table in memory. Reads block in a real store, so they take no simulated time.
#[derive(Debug)]
pub(super) struct SimulatedTable {
    pub(super) server: Server,
    pub(super) client: NodeName,
    pub(super) incarnation: u64,
}

impl SimulatedTable {
    /// Changes the server, one round trip away. The answer may be lost.
    async fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> Result<T, StoreError> {
        let call = |state: &mut State| {
            let answer = change(state);
            if state.happens(|faults| faults.answer_lost) {
                return Err(StoreError::Unavailable("the answer was lost".to_owned()));
            }
            Ok(answer)
        };
        self.server.round_trip(&self.client, call).await
    }

    async fn write(&self, name: &str, bytes: Bytes, replaces: bool) -> Result<(), ObjectError> {
        let store = |state: &mut State| {
            if let Some(error) = state.rejection.clone() {
                return Err(object_error(error));
            }
            let mut bytes = bytes.to_vec();
            if state.corrupts_pieces
                && name.starts_with("pieces/")
                && let Some(byte) = bytes.last_mut()
            {
                *byte ^= 1;
            }
            let table = state.table(self.incarnation);
            if !replaces && table.contains_key(name) {
                return Err(ObjectError::Exists);
            }
            table.insert(name.to_owned(), bytes.into());
            Ok(())
        };
        self.change(store).await.map_err(object_error)?
    }
}

impl Objects for SimulatedTable {
    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<(), ObjectError>> {
        Box::pin(self.write(name, bytes, true))
    }

    fn create<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<(), ObjectError>> {
        Box::pin(self.write(name, bytes, false))
    }

    fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, ObjectError> {
        let mut state = self.server.state();
        state.check_reach(&self.client).map_err(object_error)?;
        let bytes = state.table(self.incarnation).get(name).ok_or(ObjectError::NotFound)?;
        Ok(match range {
            Some(range) => bytes.slice(range.start as usize..range.end as usize),
            None => bytes.clone(),
        })
    }

    fn length(&self, name: &str) -> Result<u64, ObjectError> {
        Ok(self.get(name, None)?.len() as u64)
    }

    fn list(&self, dir: &str) -> Result<Vec<String>, ObjectError> {
        let mut state = self.server.state();
        let prefix = if dir.is_empty() { String::new() } else { format!("{dir}/") };
        let table = state.table(self.incarnation);
        let below = table.keys().filter_map(|name| name.strip_prefix(&prefix));
        let names: BTreeSet<_> = below.filter_map(|rest| rest.split('/').next()).collect();
        let names = names.into_iter().map(str::to_owned).collect();
        state.check_reach(&self.client).map_err(object_error)?;
        Ok(names)
    }

    fn delete<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), ObjectError>> {
        Box::pin(async move {
            let delete = |state: &mut State| drop(state.table(self.incarnation).remove(name));
            self.change(delete).await.map_err(object_error)
        })
    }
}

impl CheckpointTable for SimulatedTable {
    fn cut<'a>(&'a self, below: u64, guard: &'a str) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(self.change(move |state: &mut State| {
            if state.table(self.incarnation).contains_key(guard)
                && let Ok(stored) = state.tape(self.incarnation)
            {
                tape::cut(stored, below);
            }
        }))
    }

    fn remove<'a>(
        &'a self,
        names: &'a [String],
        guard: &'a str,
    ) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(self.change(move |state: &mut State| {
            let table = state.table(self.incarnation);
            if table.contains_key(guard) {
                table.retain(|name, _| !names.contains(name));
            }
        }))
    }
}

fn object_error(error: StoreError) -> ObjectError {
    ObjectError::Unavailable(error.to_string())
}
