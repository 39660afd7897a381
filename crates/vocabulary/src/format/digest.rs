use std::fmt;

use serde::de::{self, Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use xxhash_rust::xxh3::xxh3_64;

/// The digest of an encoded value: see [`Format::digest`](crate::Format::digest).
///
/// Digests are stored in journals and compared across nodes and releases, so this never changes.
pub(crate) struct Digest(pub(crate) u64);

/// Combines two hashes: a multiplication to 128 bits, folded (as in wyhash).
#[inline]
pub(crate) const fn mix(left: u64, right: u64) -> u64 {
    let wide = (left ^ 0x9e37_79b9_7f4a_7c15) as u128 * (right ^ 0xd6e8_feb8_6659_fd93) as u128;
    wide as u64 ^ (wide >> 64) as u64
}

const NOTHING: u64 = 1;
const BOOL: u64 = 2;
const NUMBER: u64 = 3;
const NEGATIVE: u64 = 4;
const FLOAT: u64 = 5;
const LARGE: u64 = 6;
const TEXT: u64 = 7;
const BYTES: u64 = 8;
const LIST: u64 = 9;
const MAP: u64 = 10;

impl<'de> Deserialize<'de> for Digest {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(DigestVisitor).map(Self)
    }
}

struct DigestVisitor;

impl<'de> Visitor<'de> for DigestVisitor {
    type Value = u64;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value of a self-describing format")
    }

    fn visit_unit<E: de::Error>(self) -> Result<u64, E> {
        Ok(mix(0, NOTHING))
    }

    fn visit_none<E: de::Error>(self) -> Result<u64, E> {
        self.visit_unit()
    }

    fn visit_some<D: Deserializer<'de>>(self, value: D) -> Result<u64, D::Error> {
        value.deserialize_any(self)
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, value: D) -> Result<u64, D::Error> {
        value.deserialize_any(self)
    }

    fn visit_bool<E: de::Error>(self, value: bool) -> Result<u64, E> {
        Ok(mix(u64::from(value), BOOL))
    }

    fn visit_u64<E: de::Error>(self, value: u64) -> Result<u64, E> {
        Ok(mix(value, NUMBER))
    }

    fn visit_i64<E: de::Error>(self, value: i64) -> Result<u64, E> {
        Ok(mix(value as u64, if value < 0 { NEGATIVE } else { NUMBER }))
    }

    fn visit_u128<E: de::Error>(self, value: u128) -> Result<u64, E> {
        Ok(mix(xxh3_64(&value.to_le_bytes()), LARGE))
    }

    fn visit_i128<E: de::Error>(self, value: i128) -> Result<u64, E> {
        Ok(mix(xxh3_64(&value.to_le_bytes()), LARGE))
    }

    fn visit_f64<E: de::Error>(self, value: f64) -> Result<u64, E> {
        Ok(mix(value.to_bits(), FLOAT))
    }

    fn visit_str<E: de::Error>(self, value: &str) -> Result<u64, E> {
        Ok(mix(xxh3_64(value.as_bytes()), TEXT))
    }

    fn visit_bytes<E: de::Error>(self, value: &[u8]) -> Result<u64, E> {
        Ok(mix(xxh3_64(value), BYTES))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<u64, A::Error> {
        let mut sum = 0_u64;
        let mut count = 0_u64;
        while let Some(Digest(item)) = items.next_element()? {
            sum = sum.wrapping_add(mix(item, LIST));
            count += 1;
        }
        Ok(mix(mix(sum, count), LIST))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<u64, A::Error> {
        let mut sum = 0_u64;
        let mut count = 0_u64;
        while let Some((Digest(key), Digest(value))) = entries.next_entry()? {
            sum = sum.wrapping_add(mix(mix(key, value), MAP));
            count += 1;
        }
        Ok(mix(mix(sum, count), MAP))
    }
}
