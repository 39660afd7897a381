use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{Deserializer, Error as _, Visitor};
use serde::forward_to_deserialize_any;

use super::ReadRowError;
use super::column::Column;
use crate::SqlValue;

/// Reads one row: as a struct or map by the names of the columns, as a tuple by their order, and as anything else
/// if it has one column.
#[derive(Clone, Copy)]
pub(super) struct Row<'a> {
    pub(super) columns: &'a [String],
    pub(super) values: &'a [SqlValue],
    /// All rows have the same columns, so only the first one checks their names.
    pub(super) is_first: bool,
    /// True if a type that accepts several forms gets the only column in place of a map.
    pub(super) is_one_value: bool,
}

impl<'a> Row<'a> {
    fn columns(self) -> impl ExactSizeIterator<Item = Column<'a>> {
        self.columns.iter().zip(self.values).map(|(name, value)| Column { name, value })
    }

    /// Fails if a field has got its default, while the column that was meant for it is not read.
    fn check_spelling(self, fields: &[&str]) -> Result<(), ReadRowError> {
        let unfilled = fields.iter().filter(|field| !self.columns.iter().any(|it| it == *field));
        for column in self.columns.iter().filter(|it| !fields.contains(&it.as_str())) {
            if let Some(field) = unfilled.clone().find(|field| is_meant_for(column, field)) {
                return Err(ReadRowError::custom(format_args!(
                    "no column is named `{field}`, and no field reads the column `{column}`; select it \
                     `as \"{field}\"`, or leave it out"
                )));
            }
        }
        Ok(())
    }

    fn only_column(self) -> Result<Column<'a>, ReadRowError> {
        match (self.columns, self.values) {
            ([name], [value]) => Ok(Column { name, value }),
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
            self.only_column()?.$method(visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for Row<'_> {
    type Error = ReadRowError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadRowError> {
        match self.is_one_value {
            true => self.only_column()?.deserialize_any(visitor),
            false => self.deserialize_map(visitor),
        }
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadRowError> {
        let columns = self.columns().map(|column| (column.name, column));
        visitor.visit_map(MapDeserializer::new(columns)).map_err(|error| {
            // A missing field is often a column without a name, such as `sum(cents)`.
            match error.0.starts_with("missing field") {
                true => {
                    ReadRowError(format!("{error}; its columns are {}", self.columns.join(", ")))
                }
                false => error,
            }
        })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, ReadRowError> {
        let value = self.deserialize_map(visitor)?;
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
        let mut columns = SeqDeserializer::new(self.columns());
        let value = visitor.visit_seq(&mut columns)?;
        columns.end()?;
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
        self.only_column()?.deserialize_enum(name, variants, visitor)
    }

    only_column! {
        deserialize_bool deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128 deserialize_f32
        deserialize_f64 deserialize_char deserialize_str deserialize_string deserialize_bytes
        deserialize_byte_buf deserialize_option deserialize_seq
    }

    forward_to_deserialize_any! { unit unit_struct identifier ignored_any }
}
