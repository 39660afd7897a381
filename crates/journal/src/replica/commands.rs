//! Looks up recorded commands: ids and recent idempotency keys under the lock, older keys in the index without it.

use catga_engine::{IdempotencyKey, KeyHead, Lookup};
use catga_vocabulary::{Fault, MessageId, Offset};

use super::shared::ReplicaShared;
use super::state::ReplicaState;
use crate::storage::checkpoint::storage_fault;
use crate::storage::heads::{KeyDigest, key_head};
use crate::storage::index::Index;

/// See [`Journal::lookup`](crate::Journal::lookup).
pub(super) fn lookup(
    shared: &ReplicaShared,
    id: MessageId,
    key: Option<&IdempotencyKey>,
    payload_hash: u64,
) -> Result<Lookup, Fault> {
    let digest = digest(shared, key);
    let (recent, stored) = shared
        .read(|state| (state.engine.lookup(id, key, payload_hash), StoredKey::of(state, digest)))?;
    match recent {
        Lookup::New | Lookup::Expired => {
            Ok(find(stored)?.map_or(recent, |head| head.lookup(payload_hash)))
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
    let digest = digest(shared, key);
    let offset = match shared
        .read(|state| (state.engine.recorded(id, key), StoredKey::of(state, digest)))?
    {
        (Some(offset), _) => Some(offset),
        (None, stored) => find(stored)?.map(|head| head.offset),
    };
    offset.map(|offset| Ok((offset, super::reads::digest(shared, offset)?))).transpose()
}

/// The form in which a replica on disk has `key`.
fn digest(shared: &ReplicaShared, key: Option<&IdempotencyKey>) -> Option<KeyDigest> {
    if shared.disk.is_some() { key.map(KeyDigest::of) } else { None }
}

/// What a replica on disk knows of an idempotency key at one moment.
struct StoredKey {
    digest: KeyDigest,
    recent: Option<KeyHead>,
    index: Index,
    time_ms: u64,
}

impl StoredKey {
    fn of(state: &ReplicaState, digest: Option<KeyDigest>) -> Option<Self> {
        let digest = digest?;
        let heads = state.engine.state();
        let time_ms = state.engine.time_ms();
        let recent = heads.recent_key(digest);
        let index = heads.index()?.clone();
        Some(Self { digest, recent, index, time_ms })
    }
}

fn find(stored: Option<StoredKey>) -> Result<Option<KeyHead>, Fault> {
    let Some(StoredKey { digest, recent, index, time_ms }) = stored else { return Ok(None) };
    let head =
        if recent.is_some() { recent } else { key_head(&index, digest).map_err(storage_fault)? };
    Ok(head.filter(|head| head.is_live(time_ms)))
}
