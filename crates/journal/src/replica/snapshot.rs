//! The snapshot format of a replica in memory.
//!
//! All numbers are 64-bit little-endian: magic; format version; length of the engine's checkpoint,
//! and the checkpoint; for each chunk of the history its length and the chunk, an encoded
//! [`Entry`]; XXH3 of all that. Replicas with equal states have equal snapshots.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use catga_engine::{Engine, Entry, FixedMap, Limits};
use catga_vocabulary::{Fault, FaultCode, NewEvent, Offset, StreamName, payload_hash};

use crate::storage::heads::Heads;
use crate::storage::history::History;

const MAGIC: &[u8; 8] = b"catgasnp";

const FORMAT: u64 = 1;

/// The effects per chunk of the history: enough to make the framing overhead negligible, and far
/// below the size limit of an entry.
const CHUNK_EFFECTS: usize = 64;

pub(super) fn write(engine: &Engine<Heads>, history: &History) -> Bytes {
    let mut data = BytesMut::new();
    data.put_slice(MAGIC);
    data.put_u64_le(FORMAT);
    put(&mut data, &engine.checkpoint_with(&engine.state().memtable.state));
    let last = history.offset().0;
    for first in (history.base().0 + 1..=last).step_by(CHUNK_EFFECTS) {
        let offsets = (first..=last).take(CHUNK_EFFECTS);
        let effects =
            offsets.filter_map(|offset| history.effect(Offset(offset))).collect::<Vec<_>>();
        put(&mut data, &Entry { engine: engine.version(), effects, ..Entry::default() }.encode());
    }
    let hash = payload_hash(&data);
    data.put_u64_le(hash);
    data.freeze()
}

/// Decodes a snapshot.
///
/// # Errors
/// When the snapshot is corrupt, or has another format.
pub(super) fn read(
    data: &Bytes,
    limits: Limits,
    incarnation: u64,
) -> Result<(Engine<Heads>, History), Fault> {
    let mut rest = checked(data)?;
    let engine = Engine::restore(&take(&mut rest)?, limits)
        .map_err(|error| unreadable(format_args!("cannot decode its engine: {error}")))?;
    let mut history = History::new(incarnation, Offset::ZERO);
    // The version and the offset of the last event of each stream.
    let mut heads = FixedMap::<StreamName, (u64, Offset)>::default();
    while rest.has_remaining() {
        let chunk = Entry::decode(&take(&mut rest)?)
            .map_err(|error| unreadable(format_args!("cannot decode its history: {error}")))?;
        for effect in chunk.effects {
            let offset = history.offset().next();
            let append = |event: &NewEvent| {
                let (version, last) = heads.entry(event.stream.clone()).or_default();
                *version += 1;
                (*version, std::mem::replace(last, offset))
            };
            let (versions, previous): (Vec<_>, Vec<_>) = effect.events.iter().map(append).unzip();
            history.push(effect, &versions, &previous, None);
        }
    }
    if history.offset() != engine.offset() {
        let held = history.offset();
        let counted = engine.offset();
        let what = format_args!("its history ends at offset {held}, its engine at {counted}");
        return Err(unreadable(what));
    }
    Ok((engine.with_state(Heads::in_memory), history))
}

/// Verifies the header and the checksum of `data`, and returns the body.
fn checked(data: &Bytes) -> Result<Bytes, Fault> {
    const HEAD: usize = 16;
    const HASH: usize = 8;
    if data.len() < HEAD + HASH || data[..8] != *MAGIC {
        return Err(unreadable("it has no valid header"));
    }
    let (body, mut hash) = data.split_at(data.len() - HASH);
    if hash.get_u64_le() != payload_hash(body) {
        return Err(unreadable("checksum mismatch"));
    }
    let format = (&body[8..HEAD]).get_u64_le();
    if format != FORMAT {
        return Err(unreadable(format_args!(
            "its format is {format}, and this build reads {FORMAT}"
        )));
    }
    Ok(data.slice(HEAD..data.len() - HASH))
}

fn put(data: &mut BytesMut, part: &[u8]) {
    data.put_u64_le(part.len() as u64);
    data.put_slice(part);
}

fn take(rest: &mut Bytes) -> Result<Bytes, Fault> {
    let length = rest.try_get_u64_le().ok();
    let length = length.and_then(|length| usize::try_from(length).ok());
    match length {
        Some(length) if length <= rest.len() => Ok(rest.split_to(length)),
        _ => Err(unreadable("it is truncated")),
    }
}

#[cold]
fn unreadable(what: impl std::fmt::Display) -> Fault {
    let message = format!("cannot read the snapshot: {what}");
    Fault::new(FaultCode::Unreadable, message)
}
