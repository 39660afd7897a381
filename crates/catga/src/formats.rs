//! The formats of payloads. [`MessagePack`] is the default, and the feature `json` adds `Json`. For another one, implement
//! [`Format`] and name it in the option `format` of a message.

#[cfg(test)]
mod fuzz;

use std::io::{Read, Write};

pub use catga_vocabulary::{DecodeError, EncodeError, Format, Wire};
use catga_vocabulary::{Decryption, StreamFormat};
use rmp_serde::decode::{Error, ReadRefReader};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The maximum nesting of structs, lists and maps. Decoding is recursive, and payloads may be malicious.
const DEPTH_MAX: usize = 128;

/// The maximum nesting if the variants of enums count too. Stored payloads may have a variant around each of their
/// [`DEPTH_MAX`] levels, and 1,024 newtype variants.
const DEPTH_WITH_VARIANTS_MAX: usize = 2 * DEPTH_MAX + 1024;

type Decoder<'a> = rmp_serde::Deserializer<ReadRefReader<'a, [u8]>>;

/// MessagePack with field names, the default format: compact, self-describing and extensible.
///
/// A value that serde could not read back from MessagePack is stored as JSON, for example an `IpAddr` within
/// `flatten`, `tag` or `untagged`.
#[derive(Clone, Copy, Debug)]
pub struct MessagePack;

impl Format for MessagePack {
    const NAME: &'static str = "msgpack";

    fn encode<T: Serialize + ?Sized>(value: &T, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        rmp_serde::encode::write_named(out, value).map_err(EncodeError::new)
    }

    fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
        let _stored = Decryption::allow_stored();
        if is_json(bytes) {
            return serde_json::from_slice(bytes).map_err(DecodeError::new);
        }
        check_nesting(bytes, DEPTH_WITH_VARIANTS_MAX)?;
        let mut decoder = Decoder::from_read_ref(bytes);
        decoder.set_max_depth(DEPTH_MAX);
        let value = T::deserialize(&mut decoder).map_err(DecodeError::new)?;
        check_end(&mut decoder)?;
        Ok(value)
    }

    #[inline]
    fn decode_stored<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
        Self::decode(bytes)
    }

    /// Uses JSON, a human-readable format: serde's buffer for `flatten`, `tag` and `untagged` expects human-readable
    /// values, whatever the format is (serde, `private/de.rs`, `ContentDeserializer`).
    fn encode_otherwise<T: Serialize + ?Sized>(
        value: &T,
        out: &mut Vec<u8>,
    ) -> Result<bool, EncodeError> {
        serde_json::to_writer(&mut *out, value).map_err(EncodeError::new)?;
        Ok(is_json(out))
    }
}

impl StreamFormat for MessagePack {
    fn encode_to<T: Serialize>(value: &T, out: &mut dyn Write) -> Result<(), EncodeError> {
        rmp_serde::encode::write_named(out, value).map_err(EncodeError::new)
    }

    fn decode_from<T: DeserializeOwned>(bytes: &mut dyn Read) -> Result<T, DecodeError> {
        let _stored = Decryption::allow_stored();
        let mut reader = rmp_serde::Deserializer::new(bytes);
        reader.set_max_depth(DEPTH_MAX);
        T::deserialize(&mut reader).map_err(DecodeError::new)
    }
}

/// Rejects a payload that could overflow the stack through a type such as `Not(Box<Self>)`.
///
/// `set_max_depth` does not count a variant (rmp-serde, `deserialize_enum`). Here a variant is a map, and counts. This
/// is a loop, since skipping so many levels with `IgnoredAny` overflows the stack of a debug build.
fn check_nesting(mut rest: &[u8], depth_max: usize) -> Result<(), DecodeError> {
    // Each level takes at least one byte.
    if rest.len() <= depth_max {
        return Ok(());
    }
    // For each open array or map, the number of its unread values.
    let mut levels = Vec::new();
    loop {
        if let Some((values, after_header)) = split_header(rest) {
            if levels.len() == depth_max {
                return Err(DecodeError::new(Error::DepthLimitExceeded));
            }
            levels.push(values);
            rest = after_header;
        } else {
            rmpv::decode::read_value_ref(&mut rest).map_err(DecodeError::new)?;
        }
        while levels.last() == Some(&0) {
            levels.pop();
        }
        let Some(unread) = levels.last_mut() else { return Ok(()) };
        *unread -= 1;
    }
}

/// If `bytes` begin with an array or a map, returns the number of its items or of its keys and values, and the bytes
/// after its header.
fn split_header(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let (&marker, rest) = bytes.split_first()?;
    let (length, rest) = match marker {
        0x80..=0x9f => (u64::from(marker & 0xf), rest),
        0xdc | 0xde => {
            let (length, rest) = rest.split_first_chunk()?;
            (u16::from_be_bytes(*length).into(), rest)
        }
        0xdd | 0xdf => {
            let (length, rest) = rest.split_first_chunk()?;
            (u32::from_be_bytes(*length).into(), rest)
        }
        _ => return None,
    };
    let is_map = matches!(marker, 0x80..=0x8f | 0xde | 0xdf);
    Some((if is_map { 2 * length } else { length }, rest))
}

/// Rejects bytes after the value. The decoder does not show its position, but only at the end does it lack a marker.
fn check_end(decoder: &mut Decoder<'_>) -> Result<(), DecodeError> {
    match bool::deserialize(decoder) {
        Err(Error::InvalidMarkerRead(_)) => Ok(()),
        _ => Err(DecodeError::new("unexpected bytes after the value")),
    }
}

/// Returns true for a JSON object, array or string. In MessagePack, each of these first bytes is a complete
/// value, a small integer.
#[inline]
fn is_json(bytes: &[u8]) -> bool {
    bytes.len() > 1 && matches!(bytes[0], b'{' | b'[' | b'"')
}

/// JSON, for human-readable payloads.
#[cfg(feature = "json")]
#[derive(Clone, Copy, Debug)]
pub struct Json;

#[cfg(feature = "json")]
impl Format for Json {
    const NAME: &'static str = "json";

    fn encode<T: Serialize + ?Sized>(value: &T, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        serde_json::to_writer(out, value).map_err(EncodeError::new)
    }

    fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
        let _stored = Decryption::allow_stored();
        serde_json::from_slice(bytes).map_err(DecodeError::new)
    }
}

#[cfg(test)]
mod tests {
    use serde::de::IgnoredAny;

    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Old {
        id: u64,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct New {
        id: u64,
        #[serde(default)]
        note: Option<String>,
    }

    fn round_trip<F: Format, A: Serialize, B: DeserializeOwned>(
        value: &A,
    ) -> Result<B, DecodeError> {
        let mut bytes = Vec::new();
        F::encode(value, &mut bytes).expect("a plain struct");
        F::decode(&bytes)
    }

    #[test]
    fn fields_can_be_added_and_removed() {
        let new = New { id: 1, note: Some("x".into()) };
        assert_eq!(round_trip::<MessagePack, _, Old>(&new), Ok(Old { id: 1 }));
        assert_eq!(
            round_trip::<MessagePack, _, New>(&Old { id: 1 }),
            Ok(New { id: 1, note: None })
        );
    }

    #[cfg(feature = "json")]
    #[test]
    fn floats_round_trip_through_json() {
        // Without the feature `float_roundtrip` of serde_json, a tenth of them would change.
        for number in (1..1000).map(|number| f64::from(number).sqrt() * 1e3) {
            assert_eq!(round_trip::<Json, _, f64>(&number), Ok(number));
        }
    }

    #[test]
    fn maps_can_have_keys_of_any_type() {
        use std::collections::{BTreeMap, HashMap};

        #[derive(Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
        struct Place {
            row: u8,
            column: Option<String>,
        }
        #[derive(Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        struct OrderId(uuid::Uuid);
        #[derive(Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
        struct Customer(String);
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        struct Book {
            orders: HashMap<OrderId, Vec<Customer>>,
            customers: HashMap<Customer, u64>,
            places: BTreeMap<Place, (u8, bool)>,
            pairs: BTreeMap<(u64, String), ()>,
        }
        let place = |row| Place { row, column: Some("a".to_owned()) };
        let book = Book {
            orders: [(OrderId(uuid::Uuid::from_u128(7)), vec![Customer("ann".to_owned())])].into(),
            customers: [(Customer("ann".to_owned()), 1), (Customer(String::new()), 2)].into(),
            places: [(place(1), (1, true)), (place(2), (2, false))].into(),
            pairs: [((1, "one".to_owned()), ())].into(),
        };
        assert_eq!(round_trip::<MessagePack, _, Book>(&book), Ok(book));
    }

    #[test]
    fn any_byte_after_the_value_is_rejected() {
        for byte in 0..=u8::MAX {
            assert!(MessagePack::decode::<u8>(&[7, byte]).is_err(), "{byte:x}");
        }
    }

    #[test]
    fn recursion_through_variants_is_limited() {
        #[derive(Serialize, Deserialize)]
        enum Filter {
            All,
            Not(Option<Box<Self>>),
        }
        let nested = |levels| [b"\x81\xa3Not".repeat(levels), b"\xa3All".to_vec()].concat();
        assert!(MessagePack::decode::<Filter>(&nested(1280)).is_ok());
        assert!(MessagePack::decode::<Filter>(&nested(1281)).is_err());
        assert!(MessagePack::decode::<Filter>(&nested(20_000)).is_err());
        let two = [vec![0x92], nested(1024), nested(1024)].concat();
        assert!(MessagePack::decode::<Vec<Filter>>(&two).is_ok());
    }

    #[test]
    fn deep_variants_are_found_behind_values_of_any_length() {
        use std::collections::BTreeMap;

        #[derive(Serialize, Deserialize)]
        enum Filter {
            All,
            Not(Box<Self>),
        }
        type Payload = (Vec<u32>, BTreeMap<u32, String>, Filter);
        for length in [0, 15, 16, 65_536] {
            let list = (0..length).collect();
            let map = (0..length).map(|key| (key, "a".to_owned())).collect();
            let payload: Payload = (list, map, Filter::All);
            let mut bytes = Vec::new();
            MessagePack::encode(&payload, &mut bytes).expect("plain values");
            let (start, all) = bytes.split_at(bytes.len() - b"\xa3All".len());
            let nested = |levels| [start, &b"\x81\xa3Not".repeat(levels), all].concat();
            assert!(MessagePack::decode::<Payload>(&nested(300)).is_ok(), "{length}");
            assert!(MessagePack::decode::<Payload>(&nested(1280)).is_err(), "{length}");
        }
    }

    #[test]
    fn the_deepest_payload_that_may_be_stored_is_read() {
        #[derive(Serialize, Deserialize)]
        enum Filter {
            All,
            Not(Box<Self>),
            Named { inner: Box<Self> },
        }
        let nested = |structs| {
            let named = b"\x81\xa5Named\x81\xa5inner".repeat(structs);
            [named, b"\x81\xa3Not".repeat(1024), b"\x81\xa3All\xc0".to_vec()].concat()
        };
        assert!(MessagePack::decode::<Filter>(&nested(127)).is_ok());
        assert!(MessagePack::decode::<Filter>(&nested(128)).is_err());
    }

    #[test]
    fn too_deep_truncated_and_overlong_payloads_are_rejected() {
        // A million nested arrays.
        let deep = vec![0x91; 1 << 20];
        assert!(MessagePack::decode::<IgnoredAny>(&deep).is_err());
        let nested = |levels| [vec![0x91; levels], vec![0]].concat();
        assert!(MessagePack::decode::<IgnoredAny>(&nested(127)).is_ok());
        assert!(MessagePack::decode::<IgnoredAny>(&nested(128)).is_err());
        // An array header that claims 2^32 - 1 elements.
        let long = [0xdd, 0xff, 0xff, 0xff, 0xff];
        assert!(MessagePack::decode::<Vec<u64>>(&long).is_err());
        let mut bytes = Vec::new();
        MessagePack::encode(&Old { id: 7 }, &mut bytes).expect("a plain struct");
        assert!(MessagePack::decode::<Old>(&bytes[..bytes.len() - 1]).is_err());
        bytes.push(0);
        assert!(MessagePack::decode::<Old>(&bytes).is_err());
    }
}
