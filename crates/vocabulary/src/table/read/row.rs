use std::cell::Cell;

use serde::de::value::StrDeserializer;
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, Error as _, MapAccess, SeqAccess, Visitor,
};
use serde::forward_to_deserialize_any;

use super::ReadRowError;
use super::value::Value;
use crate::SqlValue;
use crate::table::json::Json;

/// Reads one row: as a struct or map by the names of the columns, as a tuple by their order, and as anything else
/// if it has one column.
#[derive(Clone, Copy)]
pub(super) struct Row<'a> {
    pub(super) columns: &'a [String],
    pub(super) values: &'a [SqlValue],
    /// For each column, what takes the place of its value. It is empty if the type has refused nothing.
    pub(super) converted: &'a [Option<Json>],
    /// The column that is replaced by the marker.
    pub(super) marked: Option<usize>,
    /// All rows have the same columns, so only the first one checks their names.
    pub(super) is_first: bool,
    /// True if a type that accepts several forms gets the only column in place of a map.
    pub(super) is_one_value: bool,
    /// Is set if the type has got a map, and could have meant the only column.
    pub(super) may_be_one_value: &'a Cell<bool>,
    /// Is set if the type has asked for a map, as a struct with a flattened part does.
    pub(super) has_read_map: &'a Cell<bool>,
}

impl<'a> Row<'a> {
    pub(super) fn read<R: DeserializeOwned>(mut self) -> Result<R, ReadRowError> {
        self.may_be_one_value.set(false);
        loop {
            match R::deserialize(self) {
                // A type such as `Personal` does not say whether it wants the row or its only value.
                Err(_) if self.may_be_one_value.take() => self.is_one_value = true,
                result => return result,
            }
        }
    }

    /// True if the row has one column, with the text of a JSON object.
    pub(super) fn is_one_object(self) -> bool {
        matches!(self.values, [value] if Value::stored(value).is_object_text())
    }

    fn value(self, column: usize) -> Value<'a> {
        if self.marked == Some(column) {
            return Value::MARKER;
        }
        match self.converted.get(column) {
            Some(Some(json)) => Value::converted(json),
            _ => Value::stored(&self.values[column]),
        }
    }

    fn visit_map<'de, V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadRowError> {
        visitor.visit_map(Columns::of(self)).map_err(|error| self.with_columns(error))
    }

    /// A missing field is often a column without a name, such as `sum(cents)`.
    fn with_columns(self, error: ReadRowError) -> ReadRowError {
        if !error.0.starts_with("missing field") {
            return error;
        }
        ReadRowError(format!("{error}; its columns are {}", self.columns.join(", ")))
    }

    /// Fails if a field has got its default, while the column that was meant for it is not read.
    fn check_spelling(self, fields: &[&str]) -> Result<(), ReadRowError> {
        let unfilled =
            fields.iter().filter(|field| !self.columns.iter().any(|column| column == *field));
        for column in self.columns.iter().filter(|column| !fields.contains(&column.as_str())) {
            if let Some(field) = unfilled.clone().find(|field| is_meant_for(column, field)) {
                return Err(ReadRowError::custom(format_args!(
                    "no column is named `{field}`, and no field reads the column `{column}`; select it \
                     `as \"{field}\"`, or leave it out"
                )));
            }
        }
        Ok(())
    }

    fn only_column<T>(
        self,
        read: impl FnOnce(Value<'a>) -> Result<T, ReadRowError>,
    ) -> Result<T, ReadRowError> {
        match (self.columns, self.values) {
            ([name], [_]) => self.value(0).read(read).map_err(|error| error.in_column(name)),
            _ => Err(ReadRowError::custom(format_args!(
                "it has {} columns ({}), and one value is wanted",
                self.columns.len(),
                self.columns.join(", ")
            ))),
        }
    }
}

/// True if `column` is `field` in another case, or a function of it such as `max(field)`.
fn is_meant_for(column: &str, field: &str) -> bool {
    let letters = |name: &str| name.replace(['_', '-', '"'], "").to_lowercase();
    let mut words = column.split(['(', ')', ',', '.']);
    words.any(|word| letters(word.trim()) == letters(field))
}

macro_rules! only_column {
    ($($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadRowError> {
            self.only_column(|value| value.$method(visitor))
        }
    )*};
}

impl<'de> Deserializer<'de> for Row<'_> {
    type Error = ReadRowError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadRowError> {
        if self.is_one_value {
            return self.only_column(|value| value.deserialize_any(visitor));
        }
        self.may_be_one_value.set(self.values.len() == 1);
        self.visit_map(visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadRowError> {
        self.has_read_map.set(true);
        self.visit_map(visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, ReadRowError> {
        // The only column may have the whole struct, as in `select document from orders`.
        if self.is_one_object() && !fields.contains(&self.columns[0].as_str()) {
            self.check_spelling(fields)?;
            return self.only_column(|value| value.deserialize_struct(name, fields, visitor));
        }
        let value = self.visit_map(visitor)?;
        if self.is_first {
            self.check_spelling(fields)?;
        }
        Ok(value)
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        self,
        _len: usize,
        visitor: V,
    ) -> Result<V::Value, ReadRowError> {
        let mut columns = Columns::of(self);
        let value = visitor.visit_seq(&mut columns)?;
        if columns.peek().is_some() {
            return Err(ReadRowError::invalid_length(self.values.len(), &"fewer columns"));
        }
        Ok(value)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, ReadRowError> {
        self.deserialize_tuple(len, visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, ReadRowError> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, ReadRowError> {
        self.only_column(|value| value.deserialize_enum(name, variants, visitor))
    }

    only_column! {
        deserialize_bool deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128 deserialize_f32
        deserialize_f64 deserialize_char deserialize_str deserialize_string deserialize_bytes
        deserialize_byte_buf deserialize_option deserialize_seq
    }

    forward_to_deserialize_any! { unit unit_struct identifier ignored_any }
}

/// The columns of a row, in order. An error names its column.
struct Columns<'a> {
    row: Row<'a>,
    next: usize,
}

impl<'a> Columns<'a> {
    fn of(row: Row<'a>) -> Self {
        Self { row, next: 0 }
    }

    /// The name of the next column.
    fn peek(&self) -> Option<&'a str> {
        self.row.values.get(self.next)?;
        self.row.columns.get(self.next).map(String::as_str)
    }
}

impl<'de> SeqAccess<'de> for Columns<'_> {
    type Error = ReadRowError;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, ReadRowError> {
        let Some(name) = self.peek() else { return Ok(None) };
        let value = self.row.value(self.next);
        self.next += 1;
        value.read(|value| seed.deserialize(value)).map(Some).map_err(|error| error.in_column(name))
    }
}

impl<'de> MapAccess<'de> for Columns<'_> {
    type Error = ReadRowError;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, ReadRowError> {
        self.peek().map(|name| seed.deserialize(StrDeserializer::new(name))).transpose()
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<S::Value, ReadRowError> {
        self.next_element_seed(seed)?.ok_or_else(|| ReadRowError::custom("the row has ended"))
    }
}
