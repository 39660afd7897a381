//! Tells a [`Watch`] the unknown fields of a message and the place of its error.
//!
//! The adapters that find them wrap each field of a struct, and not the struct. So they are compiled for each type of
//! field instead of each message, and they do not copy the names of its fields.

use std::borrow::Cow;
use std::fmt::{self, Display};

use serde::Deserializer;
use serde::de::{DeserializeSeed, MapAccess, SeqAccess, Visitor};
use serde_ignored::Path;
use serde_path_to_error::Track;

use super::json_with_params::{KeySeed, read_key};
use super::watch::Watch;

/// The deserializer of a message, or its visitor.
pub(super) struct Watched<'a, T>(pub(super) T, pub(super) &'a Watch<'a>);

struct WatchedMap<'a, 'de, A> {
    map: A,
    watch: &'a Watch<'a>,
    key: Cow<'de, str>,
}

/// The fields of a struct that is given as an array.
struct WatchedSeq<'a, A> {
    seq: A,
    watch: &'a Watch<'a>,
    next: usize,
}

struct FieldSeed<'a, T> {
    seed: T,
    watch: &'a Watch<'a>,
    name: &'a dyn Display,
}

/// Evaluates `$read` with the adapters around `$source`. A closure could not take both of its types.
macro_rules! with_adapters {
    ($watch:expr, $start:expr, $source:ident => $read:expr) => {{
        let mut unknown: &mut dyn FnMut(Path<'_>) = &mut |path| $watch.note_unknown($start, &path);
        if $watch.place.is_none() {
            let $source = serde_ignored::Deserializer::new($source, &mut unknown);
            $read
        } else {
            let mut track = Track::new();
            let $source = serde_path_to_error::Deserializer::new($source, &mut track);
            let $source = serde_ignored::Deserializer::new($source, &mut unknown);
            let read = $read;
            if read.is_err() {
                $watch.note_error($start, track);
            }
            read
        }
    }};
}

macro_rules! watched_whole {
    ($($method:ident($($argument:ident: $type:ty),*))*) => {
        $(fn $method<V: Visitor<'de>>(self, $($argument: $type,)* visitor: V) -> Result<V::Value, D::Error> {
            let Self(source, watch) = self;
            with_adapters!(watch, None, source => source.$method($($argument,)* visitor))
        })*
    };
}

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Watched<'_, D> {
    type Error = D::Error;

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        self.0.deserialize_struct(name, fields, Watched(visitor, self.1))
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        self.0.deserialize_newtype_struct(name, Watched(visitor, self.1))
    }

    watched_whole! {
        deserialize_any() deserialize_ignored_any() deserialize_identifier()
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64() deserialize_i128()
        deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64() deserialize_u128()
        deserialize_f32() deserialize_f64() deserialize_bool() deserialize_char()
        deserialize_str() deserialize_string() deserialize_bytes() deserialize_byte_buf()
        deserialize_option() deserialize_unit() deserialize_seq() deserialize_map()
        deserialize_unit_struct(name: &'static str)
        deserialize_tuple(length: usize)
        deserialize_tuple_struct(name: &'static str, length: usize)
        deserialize_enum(name: &'static str, variants: &'static [&'static str])
    }
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Watched<'_, V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.expecting(f)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<V::Value, A::Error> {
        self.0.visit_map(&mut WatchedMap { map, watch: self.1, key: Cow::Borrowed("") })
    }

    fn visit_seq<A: SeqAccess<'de>>(self, seq: A) -> Result<V::Value, A::Error> {
        self.0.visit_seq(WatchedSeq { seq, watch: self.1, next: 0 })
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, source: D) -> Result<V::Value, D::Error> {
        self.0.visit_newtype_struct(Watched(source, self.1))
    }
}

impl<'de, A: MapAccess<'de>> WatchedMap<'_, 'de, A> {
    /// Reads the next key; false at the end.
    fn advance(&mut self) -> Result<bool, A::Error> {
        let Some(key) = self.map.next_key_seed(KeySeed)? else { return Ok(false) };
        self.key = key;
        Ok(true)
    }

    fn reject_key(&self, error: A::Error) -> A::Error {
        self.watch.note_error(Some(&self.key), Track::new());
        error
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for WatchedMap<'_, 'de, A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, A::Error> {
        if !self.advance()? {
            return Ok(None);
        }
        match read_key(&self.key, seed) {
            Ok(key) => Ok(Some(key)),
            Err(error) => Err(self.reject_key(error)),
        }
    }

    fn next_value_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value, A::Error> {
        self.map.next_value_seed(FieldSeed { seed, watch: self.watch, name: &self.key })
    }
}

impl<'de, A: SeqAccess<'de>> SeqAccess<'de> for WatchedSeq<'_, A> {
    type Error = A::Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, A::Error> {
        let (index, watch) = (self.next, self.watch);
        self.next += 1;
        self.seq.next_element_seed(FieldSeed { seed, watch, name: &format_args!("[{index}]") })
    }
}

impl<'de, T: DeserializeSeed<'de>> DeserializeSeed<'de> for FieldSeed<'_, T> {
    type Value = T::Value;

    fn deserialize<D: Deserializer<'de>>(self, source: D) -> Result<T::Value, D::Error> {
        let Self { seed, watch, name } = self;
        with_adapters!(watch, Some(name), source => seed.deserialize(source))
    }
}
