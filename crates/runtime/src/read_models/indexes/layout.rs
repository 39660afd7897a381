//! The keys and values of the store that has the indexes of one aggregate.
//!
//! | key | value |
//! |---|---|
//! | [`RECORDS`], the [`stream_key`] | a [`StreamRecord`] |
//! | the number of an index, a scope, a *place*, a version | the [`stream_key`], a [`value_with_state`] or a [`value_with_signature`] |
//! | [`BEGUN_WINDOW`] | a [`BegunWindow`] |
//!
//! The second kind is an entry. Its place is the indexed value, followed by the offset and the index of the event with
//! which the stream began. So equal values are in the order of their creation, and a place is the same on all nodes. A
//! cursor is a place.
//!
//! The version is that of the stream when the entry was added. It gives an order that is closed and opened again a new
//! key, since the store counts correctly only if no key is written twice.
//!
//! Each entry is in the scope of all callers. If tenants are separate, it is also in the scope of the tenant that
//! owns its stream, or else in that of [`NO_TENANT`].
//!
//! If the program's indexes have only one value for a stream, its entry has the state in place of the record. A page
//! then reads a few blocks, and not one for each state. Such an entry is replaced at each change of the state.

use bytes::Bytes;
use catga_vocabulary::{EventMeta, IndexKey};
use prost::Message;
use smallvec::SmallVec;
use uuid::Uuid;

/// Raise this number after a change of the keys, of the record or of the encoding of values. Stores are then rebuilt.
pub(super) const LAYOUT: u32 = 2;

/// The number of a hidden index with an entry for each stream that [has failed](StreamRecord::failure). The program's
/// indexes have the numbers from 1.
pub(super) const FAILED_STREAMS: u8 = 0;

/// The number of a hidden index with an entry for each other stream. Its value is empty, so it has the order of creation.
pub(super) const CREATED: u8 = 0xf0;

/// The scope of the streams that have no tenant. No tenant has this name.
pub(super) const NO_TENANT: &str = "";

/// The first byte of the key of a record.
const RECORDS: u8 = 0xfe;

/// The key of the last [`BegunWindow`].
pub(super) const BEGUN_WINDOW: &[u8] = &[0xfd];

/// The first byte of a stream key that is a UUID. Any other key begins with `/`.
const PACKED_UUID: u8 = 0;

/// The first byte of a [`value_with_state`].
const WITH_STATE: u8 = 1;

/// The first byte of a [`value_with_signature`].
const WITH_SIGNATURE: u8 = 2;

/// A larger state stays in its record: it would fill a block, and slow down each read that needs only keys.
pub(super) const ENTRY_STATE_BYTES_MAX: usize = 512;

/// Names a stream within its category.
pub(super) type StreamKey = SmallVec<u8, 24>;

/// What the store knows of one stream.
#[derive(Clone, Message)]
pub(super) struct StreamRecord {
    /// The version of the last folded event.
    #[prost(uint64, tag = "1")]
    pub(super) version: u64,
    /// The end of each place of the stream: see [`beginning`].
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) beginning: Bytes,
    /// The tenant that owns the stream.
    #[prost(string, optional, tag = "3")]
    pub(super) owner: Option<String>,
    /// The keys of the stream's entries, without their scope, in ascending order.
    #[prost(bytes = "bytes", repeated, tag = "4")]
    pub(super) entries: Vec<Bytes>,
    /// The encoded state. `None` if it would be decoded as another state; a reader then folds the stream.
    #[prost(bytes = "bytes", optional, tag = "5")]
    pub(super) state: Option<Bytes>,
    /// Why the stream cannot be folded or indexed. Its only entry is then that of [`FAILED_STREAMS`].
    #[prost(string, optional, tag = "6")]
    pub(super) failure: Option<String>,
    /// The size that the state would have, if it is not stored.
    #[prost(uint64, tag = "7")]
    pub(super) unstored_bytes: u64,
    /// True if `state` is stored in the first of `entries`, in the narrowest scope that has this entry.
    #[prost(bool, tag = "8")]
    pub(super) is_state_in_entry: bool,
    /// The [signature](super::signature) in its entries; empty if none has one.
    #[prost(bytes = "bytes", tag = "9")]
    pub(super) signature: Bytes,
}

impl StreamRecord {
    /// The scope in which the stream has entries if tenants are separate, beside that of all callers.
    pub(super) fn tenant_scope(&self) -> &str {
        self.owner.as_deref().unwrap_or(NO_TENANT)
    }

    /// The size of the encoded state, whether or not it is stored.
    pub(super) fn state_bytes(&self) -> usize {
        self.state.as_ref().map_or(self.unstored_bytes as usize, Bytes::len)
    }
}

/// The [entries](StreamRecord::entries) of an encoded record.
pub(super) fn entries_in(record: &[u8]) -> Vec<&[u8]> {
    let mut entries = Vec::with_capacity(32);
    entries.extend(byte_fields(record, 4));
    entries
}

/// The [state](StreamRecord::state) of an encoded record, if it is stored there.
pub(super) fn state_in(record: &[u8]) -> Option<&[u8]> {
    byte_fields(record, 5).next()
}

/// The bytes that an encoded record has under `tag`. A list borrows them, since prost would count a reference to the
/// cached block for each, which takes longer than decoding the state.
fn byte_fields(mut rest: &[u8], tag: u8) -> impl Iterator<Item = &[u8]> {
    const HAS_LENGTH: u8 = 2;
    std::iter::from_fn(move || {
        // Each field of a record has a key of one byte, and then a number: its value, or the length of its bytes.
        loop {
            let key = *rest.first()?;
            rest = &rest[1..];
            let number = prost::decode_length_delimiter(&mut rest).ok()?;
            if key & 7 == HAS_LENGTH {
                let (bytes, further) = rest.split_at_checked(number)?;
                rest = further;
                if key >> 3 == tag {
                    return Some(bytes);
                }
            }
        }
    })
}

/// Says how far a window is folded that is written in [parts](super::folder). It has no meaning once the store has
/// reached its end.
#[derive(Message)]
pub(super) struct BegunWindow {
    /// The offset at which the window ends.
    #[prost(uint64, tag = "1")]
    pub(super) upto: u64,
    /// The streams up to this name have the events of the window.
    #[prost(string, tag = "2")]
    pub(super) last_stream: String,
}

/// The key of the stream whose name has `rest` after its category, such as `/7` in `order/7`. Each entry repeats that
/// key, so a UUID is packed into its 16 bytes.
pub(super) fn stream_key(rest: &str) -> StreamKey {
    // Unlike `any`, a fold lets the compiler test many bytes at once.
    let has_upper =
        |text: &str| text.bytes().fold(false, |has, byte| has | byte.is_ascii_uppercase());
    // Only the usual spelling of a UUID can be restored from its bytes.
    let is_usual = |text: &&str| text.len() == 36 && !has_upper(text);
    let text = rest.strip_prefix('/').filter(is_usual);
    let Some(id) = text.and_then(|text| Uuid::try_parse(text).ok()) else {
        return StreamKey::from(rest.as_bytes());
    };
    let mut key = StreamKey::from([PACKED_UUID]);
    key.extend_from_slice_copy(id.as_bytes());
    key
}

/// The reverse of [`stream_key`]: appends the rest of the stream's name to `name`.
pub(super) fn push_stream_key(key: &[u8], name: &mut String) {
    match key.strip_prefix(&[PACKED_UUID]).and_then(|bytes| Uuid::from_slice(bytes).ok()) {
        Some(id) => {
            name.push('/');
            name.push_str(id.as_hyphenated().encode_lower(&mut Uuid::encode_buffer()));
        }
        None => name.push_str(&String::from_utf8_lossy(key)),
    }
}

pub(super) fn record_key(stream_key: &[u8]) -> StreamKey {
    let mut key = StreamKey::from([RECORDS]);
    key.extend_from_slice_copy(stream_key);
    key
}

/// The bytes with which the keys of the entries of one index begin, in the scope of `tenant` or else of all callers.
pub(super) fn entry_prefix(index: u8, tenant: Option<&str>) -> Vec<u8> {
    // The capacity is enough for the rest of a typical key too.
    let mut prefix = Vec::with_capacity(64);
    push_entry_prefix(index, tenant, &mut prefix);
    prefix
}

/// Appends an [`entry_prefix`] to `key`.
pub(super) fn push_entry_prefix(index: u8, tenant: Option<&str>, key: &mut Vec<u8>) {
    key.push(index);
    key.push(tenant.is_some().into());
    if let Some(tenant) = tenant {
        tenant.encode_key(key);
    }
}

/// Appends the key that one of the [entries](StreamRecord::entries) of a record has in the scope of `tenant`.
pub(super) fn push_entry_key(entry: &[u8], tenant: Option<&str>, key: &mut Vec<u8>) {
    push_entry_prefix(entry[0], tenant, key);
    key.extend_from_slice(&entry[1..]);
}

/// The value of an entry that has the `state` of its stream.
pub(super) fn value_with_state(stream_key: &[u8], state: &[u8]) -> Vec<u8> {
    let length = u16::try_from(state.len()).expect("only a small state is put into an entry");
    [&[WITH_STATE][..], &length.to_le_bytes(), state, stream_key].concat()
}

/// The value of an entry that has the [signature](super::signature) of its stream.
pub(super) fn value_with_signature(stream_key: &[u8], signature: &[u8]) -> Vec<u8> {
    [&[WITH_SIGNATURE, signature.len() as u8][..], signature, stream_key].concat()
}

/// Divides the value of an entry into its signature, which may be empty, and the rest.
pub(super) fn split_signature(value: &[u8]) -> (&[u8], &[u8]) {
    match value {
        [WITH_SIGNATURE, length, rest @ ..] => rest.split_at(usize::from(*length).min(rest.len())),
        _ => (&[], value),
    }
}

/// Divides the value of an entry into the key of its stream, and the state if it has one.
pub(super) fn split_value(value: &[u8]) -> (&[u8], Option<&[u8]>) {
    if let [WITH_STATE, low, high, rest @ ..] = value
        && let Some((state, key)) = rest.split_at_checked(u16::from_le_bytes([*low, *high]).into())
    {
        return (key, Some(state));
    }
    (split_signature(value).1, None)
}

/// Orders the entries with equal values. `first` is the first event of a stream, or its last new beginning.
pub(super) fn beginning(first: &EventMeta) -> Bytes {
    let mut bytes = Vec::with_capacity(16);
    first.position.offset.0.encode_key(&mut bytes);
    first.index.encode_key(&mut bytes);
    bytes.into()
}

/// Appends `version` to a place that ends with `beginning`. The last byte has the lengths of both, in four bits each, so
/// that [`without_version`] and [`beginning_of`] find them.
pub(super) fn with_version(mut place: Vec<u8>, beginning: &[u8], version: u64) -> Bytes {
    let length = place.len();
    // Most entries are added by the first event of their stream, so that version takes no bytes.
    if version > 1 {
        version.encode_key(&mut place);
    }
    place.push(((beginning.len() << 4) | (place.len() - length)) as u8);
    place.into()
}

/// The reverse of [`with_version`].
pub(super) fn without_version(key: &[u8]) -> &[u8] {
    let version_bytes = key.last().map_or(0, |lengths| usize::from(lengths & 0xf) + 1);
    &key[..key.len().saturating_sub(version_bytes)]
}

/// The [`beginning`] in the key of an entry. It is the same in all entries of a stream, and differs between streams.
pub(super) fn beginning_of(key: &[u8]) -> &[u8] {
    let length = key.last().map_or(0, |lengths| usize::from(lengths >> 4));
    let place = without_version(key);
    &place[place.len().saturating_sub(length)..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn borrowed_fields_are_those_of_the_record() {
        for state in [None, Some(Bytes::new()), Some(Bytes::from(vec![34; 300]))] {
            let record = StreamRecord {
                version: 70_000,
                beginning: Bytes::from("begun"),
                owner: Some("acme".to_owned()),
                entries: vec![Bytes::from(vec![42; 200]), Bytes::from("short")],
                state,
                failure: Some("failed".to_owned()),
                unstored_bytes: 300,
                is_state_in_entry: true,
                signature: Bytes::from("signed"),
            };
            let encoded = record.encode_to_vec();
            assert_eq!(entries_in(&encoded), [&[42_u8; 200][..], &b"short"[..]]);
            assert_eq!(state_in(&encoded), record.state.as_deref());
        }
    }

    #[test]
    fn each_spelling_of_a_key_is_restored() {
        let id = "/0198c0de-0000-7000-8000-00000000abcd";
        assert_eq!(stream_key(id).len(), 17);
        let upper = id.to_uppercase();
        let plain = id.replace('-', "");
        for rest in [id, &upper, &plain, "/7", "/\0", "/", ""] {
            let mut restored = String::new();
            push_stream_key(&stream_key(rest), &mut restored);
            assert_eq!(restored, rest);
        }
    }
}
