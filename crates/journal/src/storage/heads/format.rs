//! The keys and values of heads in the index.

use bytes::{Buf, Bytes};
use catga_engine::{IdempotencyKey, KeyHead, RecordHead, StreamHead};
use catga_vocabulary::{AttemptId, MessageId, Offset, SessionId, StreamName, Tag};
use sha2::{Digest, Sha256};
use smallvec::SmallVec;

use crate::storage::index::Index;
use crate::storage::numbers;
use crate::storage::segment::SegmentError;

pub(super) const STREAM: u8 = b's';
pub(super) const RECORD: u8 = b'r';
pub(super) const TAG: u8 = b't';
const IDEMPOTENCY_KEY: u8 = b'k';

/// The key of the greatest offset of all [marks](crate::KeptFrom).
pub(super) const FORGOTTEN_UPTO: &[u8] = b"f";

/// The key of a name in the index. A usual one needs no allocation.
pub(super) fn key(kind: u8, name: &str) -> SmallVec<u8, 128> {
    let mut key = SmallVec::from([kind]);
    key.extend_from_slice_copy(name.as_bytes());
    key
}

fn get(index: &Index, kind: u8, name: &str) -> Result<Option<Bytes>, SegmentError> {
    index.get(&key(kind, name))
}

/// Reads the head of a stream from the index.
pub(crate) fn stream_head(
    index: &Index,
    name: &StreamName,
) -> Result<Option<StreamHead>, SegmentError> {
    let Some(value) = get(index, STREAM, name.as_str())? else { return Ok(None) };
    decode_stream(&value).map(Some).ok_or_else(|| index.foreign("invalid stream head"))
}

/// Reads a record from the index.
pub(crate) fn record_head(
    index: &Index,
    name: &StreamName,
) -> Result<Option<RecordHead>, SegmentError> {
    get(index, RECORD, name.as_str())?.map(|value| decode_record(index, value)).transpose()
}

pub(super) fn decode_record(index: &Index, mut value: Bytes) -> Result<RecordHead, SegmentError> {
    let offset = value.try_get_u64_le().map_err(|_| index.foreign("invalid record head"))?;
    Ok(RecordHead { offset: Offset(offset), value })
}

pub(super) fn tag_last(index: &Index, tag: &Tag) -> Result<Option<Offset>, SegmentError> {
    let Some(mut value) = get(index, TAG, tag.as_str())? else { return Ok(None) };
    let last = value.try_get_u64_le().map_err(|_| index.foreign("invalid tag offset"))?;
    Ok(Some(Offset(last)))
}

pub(super) fn encode_stream(head: &StreamHead) -> [[u8; 8]; 6] {
    let AttemptId { message, term, sequence } = head.writer;
    let MessageId { session, sequence: message } = message;
    [head.version, head.offset.0, session.0, message, term, sequence].map(u64::to_le_bytes)
}

fn decode_stream(mut value: &[u8]) -> Option<StreamHead> {
    let [version, offset, session, message, term, sequence] = numbers::take(&mut value)?;
    let message = MessageId::new(SessionId(session), message);
    let writer = AttemptId { message, term, sequence };
    value.is_empty().then_some(StreamHead { version, offset: Offset(offset), writer })
}

pub(super) fn encode_record(head: &RecordHead) -> Vec<u8> {
    [&head.offset.0.to_le_bytes(), &head.value[..]].concat()
}

pub(crate) fn forgotten_upto(index: &Index) -> Result<Offset, SegmentError> {
    let Some(mut value) = index.get(FORGOTTEN_UPTO)? else { return Ok(Offset::ZERO) };
    value.try_get_u64_le().map(Offset).map_err(|_| index.foreign("invalid offset of the marks"))
}

/// An idempotency key on disk: the first half of its SHA-256. Callers choose keys, so a weaker hash would let one caller
/// forge a collision with another caller's key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KeyDigest(u128);

impl KeyDigest {
    pub(crate) fn of(key: &IdempotencyKey) -> Self {
        let scope = Sha256::new().chain_update((key.scope.len() as u64).to_le_bytes());
        let hash = scope.chain_update(&key.scope).chain_update(&key.key).finalize();
        Self((&hash[..]).get_u128())
    }

    /// Its hash for tables in memory.
    pub(super) fn short(self) -> u64 {
        self.0 as u64
    }

    /// Its key in the index.
    pub(super) fn key(self) -> [u8; 17] {
        let mut key = [IDEMPOTENCY_KEY; 17];
        key[1..].copy_from_slice(&self.0.to_be_bytes());
        key
    }
}

/// Reads the command of an idempotency key from the index. The key may have expired.
pub(crate) fn key_head(index: &Index, digest: KeyDigest) -> Result<Option<KeyHead>, SegmentError> {
    let value = index.get(&digest.key())?;
    let invalid = || index.foreign("invalid idempotency key");
    value.map(|value| decode_key(&value).ok_or_else(invalid)).transpose()
}

/// True for an idempotency key that has expired at the journal time `time_ms`.
pub(crate) fn is_expired_key(key: &[u8], value: &[u8], time_ms: u64) -> bool {
    key.first() == Some(&IDEMPOTENCY_KEY)
        && decode_key(value).is_some_and(|head| !head.is_live(time_ms))
}

pub(super) fn encode_key(head: &KeyHead) -> [[u8; 8]; 5] {
    let KeyHead { id, offset, payload_hash, expires_ms } = *head;
    [id.session.0, id.sequence, offset.0, payload_hash, expires_ms].map(u64::to_le_bytes)
}

fn decode_key(mut value: &[u8]) -> Option<KeyHead> {
    let [session, sequence, offset, payload_hash, expires_ms] = numbers::take(&mut value)?;
    let id = MessageId::new(SessionId(session), sequence);
    value.is_empty().then_some(KeyHead { id, offset: Offset(offset), payload_hash, expires_ms })
}
