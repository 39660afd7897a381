//! Reads one value: that of a column, or an item of a list or an object within a column.

use serde::de::value::{MapAccessDeserializer, SeqDeserializer, StrDeserializer};
use serde::de::{
    DeserializeSeed, Deserializer, Error as _, MapAccess, SeqAccess, Unexpected, Visitor,
};
use serde::forward_to_deserialize_any;

use super::ReadRowError;
use super::refusals::{self, ADVICE, MARKER, Refusal};
use crate::SqlValue;
use crate::table::json::Json;

/// One value of a row.
#[derive(Clone, Copy)]
pub(super) struct Value<'a> {
    data: Data<'a>,
    /// The number of lists and objects around it.
    depth: usize,
}

#[derive(Clone, Copy)]
enum Data<'a> {
    Sql(&'a SqlValue),
    /// A whole number in JSON that is above `i64::MAX`.
    Large(u64),
    Array(&'a [Json]),
    Object(&'a [(String, Json)]),
    /// The key of an object. JSON writes it as a text, also if it is a number.
    Key(&'a str),
    /// See [`MARKER`].
    Marker,
}

impl<'a> From<&'a Json> for Data<'a> {
    fn from(json: &'a Json) -> Self {
        match json {
            Json::Scalar(value) => Self::Sql(value),
            Json::Large(number) => Self::Large(*number),
            Json::Array(items) => Self::Array(items),
            Json::Object(entries) => Self::Object(entries),
        }
    }
}

impl<'a> Value<'a> {
    pub(super) const MARKER: Self = Self { data: Data::Marker, depth: 0 };

    pub(super) fn stored(value: &'a SqlValue) -> Self {
        Self { data: Data::Sql(value), depth: 0 }
    }

    pub(super) fn converted(json: &'a Json) -> Self {
        Self { data: Data::from(json), depth: 0 }
    }

    /// Passes the value to `read`. Fails if the type has refused something within the value, even if it has dropped
    /// that error: a flattened `Option<Part>` would be `None` only because its `bool` is 1.
    pub(super) fn read<T>(
        self,
        read: impl FnOnce(Self) -> Result<T, ReadRowError>,
    ) -> Result<T, ReadRowError> {
        let (result, refused) = refusals::during(|| read(self));
        if !refused.is_empty() {
            self.check(refused, result.as_ref().err())?;
        }
        result
    }

    #[cold]
    fn check(
        self,
        mut refused: Vec<Refusal>,
        error: Option<&ReadRowError>,
    ) -> Result<(), ReadRowError> {
        let is_of_self = |refusal: &Refusal| match self.data {
            Data::Sql(value) => refusal.is_of(value),
            Data::Array(_) | Data::Object(_) => false,
            Data::Large(_) | Data::Key(_) | Data::Marker => true,
        };
        if error.is_none() {
            refused.retain(|refusal| !refusal.is_of_text());
        }
        if let Some(within) = refused.iter().find(|refusal| !is_of_self(refusal)) {
            return Err(ReadRowError(match error {
                Some(error) => format!("{error}; {ADVICE}"),
                None => format!("a value in it is not {}; {ADVICE}", within.expected),
            }));
        }
        // Otherwise an `untagged` enum has tried its variants, and the value must stay as it is.
        if error.is_some() && refused.len() == 1 {
            refusals::put_back(refused.remove(0));
        }
        Ok(())
    }

    /// True if it is the text of a JSON object.
    pub(super) fn is_object_text(self) -> bool {
        self.text().is_some_and(|text| text.trim_ascii_start().starts_with('{'))
    }

    /// A value within this one.
    fn child(self, data: Data<'a>) -> Self {
        Self { data, depth: self.depth + 1 }
    }

    fn text(self) -> Option<&'a str> {
        match self.data {
            Data::Sql(SqlValue::Text(text)) => Some(text),
            Data::Key(text) => Some(text),
            _ => None,
        }
    }

    fn parse(self) -> Result<Json, ReadRowError> {
        Json::parse(self.text().unwrap_or_default(), self.depth).map_err(ReadRowError::custom)
    }

    /// Passes the value as it is.
    fn visit<'de, V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadRowError> {
        let len = match self.data {
            Data::Sql(SqlValue::Null) => return visitor.visit_unit(),
            Data::Object(entries) => return visitor.visit_map(Entries::new(self, entries)),
            Data::Sql(SqlValue::List(items)) => items.len(),
            Data::Array(items) => items.len(),
            _ => return self.visit_scalar(visitor),
        };
        let mut items = Items { list: self, len, next: 0 };
        let read = visitor.visit_seq(&mut items)?;
        if items.next < len {
            return Err(ReadRowError::invalid_length(len, &"fewer items"));
        }
        Ok(read)
    }

    /// Passes the value to a type that is neither optional nor a collection.
    fn visit_scalar<'de, V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadRowError> {
        let found = match self.data {
            Data::Sql(SqlValue::Bool(value)) => return visitor.visit_bool(*value),
            // Types such as `Timestamp` accept `u64` but not `i64`.
            Data::Sql(SqlValue::Integer(value)) => match u64::try_from(*value) {
                Ok(value) => return visitor.visit_u64(value),
                Err(_) => return visitor.visit_i64(*value),
            },
            Data::Large(value) => return visitor.visit_u64(value),
            Data::Sql(SqlValue::Real(value)) => return visitor.visit_f64(*value),
            Data::Sql(SqlValue::Text(value)) => return visitor.visit_str(value),
            Data::Key(value) => return visitor.visit_str(value),
            Data::Sql(SqlValue::Blob(value)) => return visitor.visit_bytes(value),
            Data::Marker => return visitor.visit_bytes(MARKER),
            Data::Sql(SqlValue::Uuid(value)) => return visitor.visit_str(&value.to_string()),
            Data::Sql(SqlValue::Timestamp(value)) => return visitor.visit_str(&value.to_string()),
            Data::Sql(SqlValue::Null) => Unexpected::Other("null"),
            Data::Sql(SqlValue::List(_)) | Data::Array(_) => Unexpected::Seq,
            Data::Object(_) => Unexpected::Map,
        };
        Err(ReadRowError::invalid_type(found, &visitor))
    }

    fn visit_integer<'de, V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadRowError> {
        if let Data::Key(key) = self.data
            && let Ok(number) = Json::parse(key, self.depth)
        {
            return Value { data: Data::from(&number), ..self }.visit_scalar(visitor);
        }
        self.visit_scalar(visitor)
    }

    /// Passes the value to a list, a map or a struct, for which a text can be JSON.
    fn visit_collection<'de, V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadRowError> {
        match self.text() {
            Some(text) if text.trim_ascii_start().starts_with(['[', '{']) => {
                self.visit_json(visitor)
            }
            _ => self.deserialize_any(visitor),
        }
    }

    fn visit_json<'de, V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadRowError> {
        let json = self.parse()?;
        Value { data: Data::from(&json), ..self }.visit(visitor)
    }
}

/// Implements methods of `Deserializer` by one of the `visit` methods of [`Value`].
macro_rules! by {
    ($visit:ident: $($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadRowError> {
            self.$visit(visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for Value<'_> {
    type Error = ReadRowError;

    /// Null is a unit, as types with `#[serde(flatten)]` or `untagged` expect it.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadRowError> {
        self.visit(visitor)
    }

    /// Accepts 0 and 1, since SQLite has no other booleans.
    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadRowError> {
        match self.data {
            Data::Sql(SqlValue::Integer(value @ 0..=1)) => visitor.visit_bool(*value == 1),
            _ => self.visit_scalar(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadRowError> {
        match self.data {
            Data::Sql(SqlValue::Null) => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, ReadRowError> {
        visitor.visit_newtype_struct(self)
    }

    /// Also accepts bytes, as for `Vec<u8>`.
    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadRowError> {
        match self.data {
            Data::Sql(SqlValue::Blob(bytes)) => {
                visitor.visit_seq(SeqDeserializer::new(bytes.iter().copied()))
            }
            Data::Sql(SqlValue::Null) => self.visit_scalar(visitor),
            _ => self.visit_collection(visitor),
        }
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        self,
        _len: usize,
        visitor: V,
    ) -> Result<V::Value, ReadRowError> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _len: usize,
        visitor: V,
    ) -> Result<V::Value, ReadRowError> {
        self.visit_collection(visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadRowError> {
        match self.data {
            Data::Sql(SqlValue::Null) => self.visit_scalar(visitor),
            _ => self.visit_collection(visitor),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, ReadRowError> {
        self.visit_collection(visitor)
    }

    /// Accepts the name of a variant without fields, or an object whose only key is the name of a variant.
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, ReadRowError> {
        if let Data::Object(entries @ [_]) = self.data {
            return visitor.visit_enum(MapAccessDeserializer::new(Entries::new(self, entries)));
        }
        let Some(text) = self.text() else { return self.visit_scalar(visitor) };
        if self.is_object_text()
            && !variants.contains(&text)
            && let Ok(json) = self.parse()
        {
            let object = Value { data: Data::from(&json), ..self };
            return object.deserialize_enum(name, variants, visitor);
        }
        visitor.visit_enum(StrDeserializer::<ReadRowError>::new(text))
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(
        self,
        visitor: V,
    ) -> Result<V::Value, ReadRowError> {
        visitor.visit_unit()
    }

    by! { visit_integer:
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128 deserialize_u8
        deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128
    }

    by! { visit_scalar:
        deserialize_f32 deserialize_f64 deserialize_char deserialize_str deserialize_string
        deserialize_bytes deserialize_byte_buf deserialize_identifier
    }

    forward_to_deserialize_any! { unit unit_struct }
}

/// The items of an array of JSON or of PostgreSQL.
struct Items<'a> {
    list: Value<'a>,
    len: usize,
    next: usize,
}

impl<'a> Items<'a> {
    fn next_item(&mut self) -> Option<Value<'a>> {
        let data = match self.list.data {
            Data::Sql(SqlValue::List(items)) => Data::Sql(items.get(self.next)?),
            Data::Array(items) => Data::from(items.get(self.next)?),
            _ => return None,
        };
        self.next += 1;
        Some(self.list.child(data))
    }
}

impl<'de> SeqAccess<'de> for Items<'_> {
    type Error = ReadRowError;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, ReadRowError> {
        let Some(item) = self.next_item() else { return Ok(None) };
        let read = item.read(|item| seed.deserialize(item));
        read.map(Some).map_err(|error| error.within(format_args!("item {}", self.next)))
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.len - self.next)
    }
}

/// The entries of a JSON object.
struct Entries<'a> {
    object: Value<'a>,
    entries: &'a [(String, Json)],
    next: usize,
}

impl<'a> Entries<'a> {
    fn new(object: Value<'a>, entries: &'a [(String, Json)]) -> Self {
        Self { object, entries, next: 0 }
    }
}

impl<'de> MapAccess<'de> for Entries<'_> {
    type Error = ReadRowError;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, ReadRowError> {
        let Some((key, _)) = self.entries.get(self.next) else { return Ok(None) };
        seed.deserialize(self.object.child(Data::Key(key))).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<S::Value, ReadRowError> {
        let entry = self.entries.get(self.next);
        let (key, json) = entry.ok_or_else(|| ReadRowError::custom("the object has ended"))?;
        self.next += 1;
        let read = self.object.child(Data::from(json)).read(|value| seed.deserialize(value));
        read.map_err(|error| error.within(format_args!("key `{key}`")))
    }
}
