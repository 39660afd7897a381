//! Looks up recorded commands: ids and recent idempotency keys under the lock, older keys in the index without it.

use catga_core::{Fault, MessageId, Offset};
use catga_engine::{IdempotencyKey, KeyHead, Lookup};

use super::shared::ReplicaShared;
use super::state::ReplicaState;
use crate::storage::checkpoint::storage_fault;
use crate::storage::heads::key_head;
use crate::storage::index::Index;

/// See [`Journal::lookup`](crate::Journal::lookup).
pub(super) fn lookup(
    shared: &ReplicaShared,
    id: MessageId,
    key: Option<&IdempotencyKey>,
    payload_hash: u64,
) -> Result<Lookup, Fault> {
    let (recent, older) = shared
        .read(|state| (state.engine.lookup(id, key, payload_hash), older_keys(state, key)))?;
    match recent {
        Lookup::New | Lookup::Expired => {
            Ok(find(older)?.map_or(recent, |head| head.lookup(payload_hash)))
        }
        known => Ok(known),
    }
}

/// The offset at which a command with this id or key is recorded, with any payload, and its digest.
pub(super) fn recorded(
    shared: &ReplicaShared,
    id: MessageId,
    key: Option<&IdempotencyKey>,
) -> Result<Option<(Offset, u64)>, Fault> {
    let offset =
        match shared.read(|state| (state.engine.recorded(id, key), older_keys(state, key)))? {
            (Some(offset), _) => Some(offset),
            (None, older) => find(older)?.map(|head| head.offset),
        };
    offset.map(|offset| Ok((offset, super::reads::digest(shared, offset)?))).transpose()
}

/// A key to look up in an index, and the journal time.
type OlderKeys<'a> = Option<(&'a IdempotencyKey, Index, u64)>;

fn older_keys<'a>(state: &ReplicaState, key: Option<&'a IdempotencyKey>) -> OlderKeys<'a> {
    Some((key?, state.engine.state().index()?.clone(), state.engine.time_ms()))
}

fn find(older: OlderKeys<'_>) -> Result<Option<KeyHead>, Fault> {
    let Some((key, index, time_ms)) = older else { return Ok(None) };
    Ok(key_head(&index, key).map_err(storage_fault)?.filter(|head| head.is_live(time_ms)))
}
