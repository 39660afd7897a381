use serde::de::value::{SeqDeserializer, StrDeserializer};
use serde::de::{Deserializer, Error as _, IntoDeserializer, Unexpected, Visitor};
use serde::forward_to_deserialize_any;

use super::ReadRowError;
use crate::SqlValue;

/// Reads one value. An error names the column.
#[derive(Clone, Copy)]
pub(super) struct Column<'a> {
    pub(super) name: &'a str,
    pub(super) value: &'a SqlValue,
}

impl Column<'_> {
    fn named(self, error: &ReadRowError) -> ReadRowError {
        ReadRowError::custom(format_args!("column `{}`: {error}", self.name))
    }

    /// Reads a value of a non-optional type, and rejects null.
    fn typed<'de, V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadRowError> {
        if *self.value == SqlValue::Null {
            let error = ReadRowError::invalid_type(Unexpected::Other("null"), &visitor);
            return Err(self.named(&error));
        }
        self.deserialize_any(visitor)
    }
}

macro_rules! typed {
    ($($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadRowError> {
            self.typed(visitor)
        }
    )*};
}

fn visit<'de, V: Visitor<'de>>(value: &SqlValue, visitor: V) -> Result<V::Value, ReadRowError> {
    match value {
        SqlValue::Null => visitor.visit_unit(),
        SqlValue::Bool(value) => visitor.visit_bool(*value),
        // Types such as `Timestamp` accept `u64` but not `i64`.
        SqlValue::Integer(value) => match u64::try_from(*value) {
            Ok(value) => visitor.visit_u64(value),
            Err(_) => visitor.visit_i64(*value),
        },
        SqlValue::Real(value) => visitor.visit_f64(*value),
        SqlValue::Text(value) => visitor.visit_str(value),
        SqlValue::Blob(value) => visitor.visit_bytes(value),
        SqlValue::Uuid(value) => visitor.visit_str(&value.to_string()),
        SqlValue::Timestamp(value) => visitor.visit_str(&value.to_string()),
    }
}

impl<'de> Deserializer<'de> for Column<'_> {
    type Error = ReadRowError;

    /// Null is a unit, as types with `#[serde(flatten)]` or `untagged` expect it.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadRowError> {
        visit(self.value, visitor).map_err(|error| self.named(&error))
    }

    /// Accepts 0 and 1, since SQLite has no other booleans.
    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadRowError> {
        match self.value {
            SqlValue::Integer(value @ 0..=1) => visitor.visit_bool(*value == 1),
            _ => self.typed(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadRowError> {
        match self.value {
            SqlValue::Null => visitor.visit_none(),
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

    /// Accepts bytes, as for `Vec<u8>`.
    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadRowError> {
        let SqlValue::Blob(bytes) = self.value else { return self.typed(visitor) };
        visitor
            .visit_seq(SeqDeserializer::new(bytes.iter().copied()))
            .map_err(|error| self.named(&error))
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        self,
        _len: usize,
        visitor: V,
    ) -> Result<V::Value, ReadRowError> {
        self.deserialize_seq(visitor)
    }

    /// Accepts the name of a variant without fields.
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, ReadRowError> {
        let SqlValue::Text(name) = self.value else { return self.typed(visitor) };
        let name: StrDeserializer<'_, ReadRowError> = name.as_str().into_deserializer();
        visitor.visit_enum(name).map_err(|error| self.named(&error))
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(
        self,
        visitor: V,
    ) -> Result<V::Value, ReadRowError> {
        visitor.visit_unit()
    }

    typed! {
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128 deserialize_u8
        deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128 deserialize_f32 deserialize_f64
        deserialize_char deserialize_str deserialize_string deserialize_bytes deserialize_byte_buf
        deserialize_map deserialize_identifier
    }

    forward_to_deserialize_any! { unit unit_struct tuple_struct struct }
}

impl<'de> IntoDeserializer<'de, ReadRowError> for Column<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}
