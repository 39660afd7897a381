//! Decodes JSON in two steps: the text into a [`Value`], and that into a type.
//!
//! serde_json would compile its parser of objects again for each struct, and a second reader for a struct that is
//! written as an array. No node writes such a struct.

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, Error as _, IntoDeserializer, Visitor};
use serde::{Deserializer, forward_to_deserialize_any};
use serde_json::{Error, Result, Value};

type Names = &'static [&'static str];

/// Reads structs only from objects, also within lists and options.
pub(crate) struct Json<'v>(pub(crate) &'v Value);

pub(crate) fn from_slice<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    T::deserialize(Json(&serde_json::from_slice(bytes)?))
}

fn field<'v>((name, value): (&'v String, &'v Value)) -> (&'v str, Json<'v>) {
    (name, Json(value))
}

impl<'v> IntoDeserializer<'v, Error> for Json<'v> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'v> Deserializer<'v> for Json<'v> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'v>>(self, to: V) -> Result<V::Value> {
        self.0.deserialize_any(to)
    }

    fn deserialize_option<V: Visitor<'v>>(self, to: V) -> Result<V::Value> {
        if self.0.is_null() { to.visit_none() } else { to.visit_some(self) }
    }

    fn deserialize_seq<V: Visitor<'v>>(self, to: V) -> Result<V::Value> {
        let Value::Array(items) = self.0 else { return Err(Error::custom("expected an array")) };
        to.visit_seq(SeqDeserializer::new(items.iter().map(Json)))
    }

    fn deserialize_struct<V: Visitor<'v>>(self, _: &str, _: Names, to: V) -> Result<V::Value> {
        let Value::Object(fields) = self.0 else { return Err(Error::custom("expected an object")) };
        to.visit_map(MapDeserializer::new(fields.iter().map(field)))
    }

    fn deserialize_enum<V: Visitor<'v>>(self, _: &str, names: Names, to: V) -> Result<V::Value> {
        self.0.deserialize_enum("", names, to)
    }

    fn deserialize_newtype_struct<V: Visitor<'v>>(
        self,
        name: &'static str,
        to: V,
    ) -> Result<V::Value> {
        self.0.deserialize_newtype_struct(name, to)
    }

    forward_to_deserialize_any! {
        <V: Visitor<'v>>
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf
        unit unit_struct tuple tuple_struct map identifier ignored_any
    }
}

#[cfg(test)]
mod tests {
    use super::from_slice;
    use crate::SeriesLine;

    #[test]
    fn structs_are_read_from_objects_with_missing_and_unknown_fields() {
        let json =
            br#"[null, {"metric": "lag", "part": "a", "values": [0.1, null, 2], "new": [{}]}]"#;
        let read: Vec<Option<SeriesLine>> = from_slice(json).unwrap();
        assert_eq!(read, serde_json::from_slice::<Vec<Option<SeriesLine>>>(json).unwrap());
        assert!(from_slice::<SeriesLine>(br#"["lag", null, null, []]"#).is_err());
    }
}
