//! Reads the outer struct of a MessagePack payload, and leaves all else to `rmp_serde`.
//!
//! That crate compiles its whole decoder for each visitor (`decode.rs`, `any_inner`), and a struct has two: its own,
//! and one for the names of its fields. Here they get the same calls from code that all messages share.

use catga_core::DecodeError;
use rmp_serde::decode::Error;
use serde::de::value::SeqDeserializer;
use serde::de::{DeserializeSeed, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::scalar::{Decoder, Scalar};

/// The maximum nesting of a payload. The decoder is recursive, and payloads may be malicious.
const DEPTH_MAX: usize = 128;

/// One encoded value.
pub(super) struct Payload<'de> {
    bytes: &'de [u8],
    decoder: Decoder<'de>,
    /// The number of fields of the outer struct.
    length: u32,
    unread: u32,
}

/// How a struct is encoded.
enum Layout {
    Map,
    Array,
    Binary,
    Other,
}

/// The name of a field of the outer struct.
struct Key<'a, 'de> {
    decoder: &'a mut Decoder<'de>,
}

impl<'de> Payload<'de> {
    #[inline]
    pub(super) fn new(bytes: &'de [u8]) -> Self {
        Self { bytes, decoder: decoder(bytes, DEPTH_MAX), length: 0, unread: 0 }
    }

    /// Fails unless all bytes are read.
    #[inline]
    pub(super) fn end(&mut self) -> Result<(), DecodeError> {
        // The decoder has no position, but it fails to read another marker at the end of the payload.
        match IgnoredAny::deserialize(&mut self.decoder) {
            Err(Error::InvalidMarkerRead(_)) => Ok(()),
            _ => Err(DecodeError::new("unexpected bytes after the value")),
        }
    }

    /// Moves the decoder past the header of a map or an array.
    #[inline]
    fn open(&mut self) -> Layout {
        let (layout, length, fields) = match *self.bytes {
            [marker @ 0x80..=0x8f, ref rest @ ..] => (Layout::Map, [0, 0, 0, marker & 0xf], rest),
            [0xde, a, b, ref rest @ ..] => (Layout::Map, [0, 0, a, b], rest),
            [0xdf, a, b, c, d, ref rest @ ..] => (Layout::Map, [a, b, c, d], rest),
            [marker @ 0x90..=0x9f, ref rest @ ..] => (Layout::Array, [0, 0, 0, marker & 0xf], rest),
            [0xdc, a, b, ref rest @ ..] => (Layout::Array, [0, 0, a, b], rest),
            [0xdd, a, b, c, d, ref rest @ ..] => (Layout::Array, [a, b, c, d], rest),
            [0xc4..=0xc6, ..] => return Layout::Binary,
            _ => return Layout::Other,
        };
        self.decoder = decoder(fields, DEPTH_MAX - 1);
        self.length = u32::from_be_bytes(length);
        self.unread = self.length;
        layout
    }
}

/// Leaves these methods to the decoder; without arguments, all but those for structs and identifiers.
macro_rules! forward {
    () => {
        forward! {
            deserialize_any() deserialize_ignored_any() deserialize_bool() deserialize_char()
            deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64() deserialize_u128()
            deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64() deserialize_i128()
            deserialize_f32() deserialize_f64() deserialize_str() deserialize_string()
            deserialize_bytes() deserialize_byte_buf() deserialize_option() deserialize_unit()
            deserialize_seq() deserialize_map() deserialize_tuple(length: usize)
            deserialize_unit_struct(name: &'static str) deserialize_newtype_struct(name: &'static str)
            deserialize_tuple_struct(name: &'static str, length: usize)
            deserialize_enum(name: &'static str, variants: &'static [&'static str])
        }

        fn is_human_readable(&self) -> bool {
            false
        }
    };
    ($($method:ident($($name:ident: $type:ty),*))+) => {
        $(#[inline]
        fn $method<V: Visitor<'de>>(self, $($name: $type,)* visitor: V) -> Result<V::Value, Error> {
            self.decoder.$method($($name,)* visitor)
        })+
    };
}

impl<'de> Deserializer<'de> for &mut Payload<'de> {
    type Error = Error;

    forward! {}
    forward! { deserialize_identifier() }

    #[inline]
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let value = match self.open() {
            Layout::Map => visitor.visit_map(&mut *self),
            Layout::Array => visitor.visit_seq(&mut *self),
            layout => match Scalar::read(&mut self.decoder, &visitor)? {
                Scalar::Bytes(bytes) if matches!(layout, Layout::Binary) => {
                    visitor.visit_seq(SeqDeserializer::new(bytes.iter().copied()))
                }
                scalar => scalar.visit(visitor),
            },
        };
        if self.unread > 0 && value.is_ok() {
            return Err(Error::LengthMismatch(self.length - self.unread));
        }
        value
    }
}

impl<'de> Deserializer<'de> for Key<'_, 'de> {
    type Error = Error;

    forward! {}
    forward! { deserialize_struct(name: &'static str, fields: &'static [&'static str]) }

    #[inline]
    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        Scalar::read(self.decoder, &visitor)?.visit(visitor)
    }
}

impl<'de> MapAccess<'de> for Payload<'de> {
    type Error = Error;

    #[inline]
    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        let Some(unread) = self.unread.checked_sub(1) else { return Ok(None) };
        self.unread = unread;
        seed.deserialize(Key { decoder: &mut self.decoder }).map(Some)
    }

    #[inline]
    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(&mut self.decoder)
    }

    fn size_hint(&self) -> Option<usize> {
        self.unread.try_into().ok()
    }
}

impl<'de> SeqAccess<'de> for Payload<'de> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        let Some(unread) = self.unread.checked_sub(1) else { return Ok(None) };
        self.unread = unread;
        seed.deserialize(&mut self.decoder).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        self.unread.try_into().ok()
    }
}

#[inline]
fn decoder(bytes: &[u8], depth_max: usize) -> Decoder<'_> {
    let mut decoder = rmp_serde::Deserializer::from_read_ref(bytes);
    decoder.set_max_depth(depth_max);
    decoder
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Default, PartialEq, Deserialize)]
    #[serde(default)]
    struct Pair {
        a: u8,
        b: u8,
    }

    fn check(bytes: &[u8]) {
        let text = |error: Error| error.to_string();
        let read = Pair::deserialize(&mut Payload::new(bytes)).map_err(text);
        match Pair::deserialize(&mut decoder(bytes, DEPTH_MAX)) {
            Err(Error::Utf8Error(_)) => assert!(read.is_err(), "{bytes:x?}"),
            expected => assert_eq!(read, expected.map_err(text), "{bytes:x?}"),
        }
    }

    #[test]
    fn struct_is_read_as_by_rmp_serde_with_any_marker_for_it_or_its_key() {
        for marker in 0..=u8::MAX {
            for length in [&[][..], &[2], &[0, 2], &[0, 0, 0, 2]] {
                for fields in [&b"\xa1b\x07\xa1a\x08"[..], b"\x01\x07\x00\x08"] {
                    let bytes = [&[0x81, marker][..], length, fields].concat();
                    for end in 1..=bytes.len() {
                        check(&bytes[..end]);
                        check(&bytes[1..end]);
                    }
                }
            }
        }
    }

    #[test]
    fn outer_struct_counts_as_a_level_of_nesting() {
        for depth in DEPTH_MAX - 3..=DEPTH_MAX {
            check(&[b"\x81\xa1c".to_vec(), vec![0x91; depth], vec![0]].concat());
        }
    }
}
