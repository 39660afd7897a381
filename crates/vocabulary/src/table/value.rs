use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use uuid::Uuid;

use super::json;
use crate::{MessageId, NodeName, Offset, Position, StreamName, Timestamp};

/// A value in SQL.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum SqlValue {
    /// No value.
    Null,
    /// True or false; 1 or 0 in SQLite.
    Bool(bool),
    /// A whole number.
    Integer(i64),
    /// A floating point number. In SQLite, a fold with `NaN` makes a dead letter.
    Real(f64),
    /// Text.
    Text(String),
    /// Bytes.
    Blob(Vec<u8>),
    /// A UUID; in SQLite its text with hyphens.
    Uuid(Uuid),
    /// A time; in SQLite its text, such as `2026-11-21T09:30:00.000Z`, which its functions for dates accept.
    Timestamp(Timestamp),
    /// A list. It is an array where PostgreSQL expects or returns one, and otherwise [its JSON](Self::to_json).
    List(Vec<SqlValue>),
}

impl SqlValue {
    /// Returns the value as JSON, for a database that takes a list in that form. None if the value has bytes or a
    /// number that is not finite, which JSON cannot express.
    pub fn to_json(&self) -> Option<String> {
        let mut text = String::new();
        json::write(&mut text, self).ok()?;
        Some(text)
    }
}

/// Can be a value of a statement or a query: a number, text, bytes, a `bool`, a `Uuid`, a [`Timestamp`], a type
/// with `#[derive(Id)]`, [`Personal`](crate::Personal) data, which stays encrypted, or an `Option` of them.
///
/// A `Vec`, a slice, an array or a `BTreeSet` of them is one value, a [list](SqlValue::List). Only a `Vec`, a slice or
/// an array of `u8` is bytes. A `HashSet` is no value, since its order differs between nodes.
///
/// ```
/// # use catga_vocabulary::rows;
/// # let article = 7;
/// let tags = vec!["tea", "milk"];
/// let in_sqlite = rows!("insert into tags select $1, value from json_each($2)", article, tags);
/// let in_postgres = rows!("insert into tags select $1, unnest($2::text[])", article, tags);
/// ```
///
/// `u64` and `usize` do not implement it, since SQL integers end at `i64::MAX`. The table could not store an event
/// with a larger number:
///
/// ```compile_fail
/// # use catga_vocabulary::rows;
/// # let cents = 250_u64;
/// rows!("insert into sales values ($1)", cents);
/// ```
///
/// Use an `i64` or a `u32` for amounts in events. A numeric identifier can be stored as text:
///
/// ```
/// # use catga_vocabulary::rows;
/// # let (cents, account) = (250_u32, u64::MAX);
/// rows!("insert into sales values ($1, $2)", cents, account.to_string());
/// ```
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be a value in SQL",
    note = "use a number, text, bytes, a `bool`, a `Uuid`, a `Timestamp`, a type with `#[derive(Id)]`, or an \
            `Option`, a `Vec` or a `BTreeSet` of them; other types have a text, such as `value.to_string()`",
    note = "the numbers of SQL end at that of an `i64`: in place of `u64` and `usize` use `i64` or `u32`"
)]
pub trait ToSqlValue {
    /// Returns the value in SQL.
    fn to_sql_value(&self) -> SqlValue;

    /// Returns the value of a slice of this type. Only `u8` overrides it, since a `Vec<u8>` is bytes and no list.
    #[doc(hidden)]
    fn slice_to_sql_value(items: &[Self]) -> SqlValue
    where
        Self: Sized,
    {
        SqlValue::List(items.iter().map(Self::to_sql_value).collect())
    }
}

macro_rules! values {
    ($($type:ty: $value:ident => $sql:expr;)*) => {$(
        impl ToSqlValue for $type {
            fn to_sql_value(&self) -> SqlValue {
                let $value = self;
                $sql
            }
        }
    )*};
}

values! {
    SqlValue: value => value.clone();
    bool: value => SqlValue::Bool(*value);
    i8: value => SqlValue::Integer((*value).into());
    i16: value => SqlValue::Integer((*value).into());
    i32: value => SqlValue::Integer((*value).into());
    i64: value => SqlValue::Integer(*value);
    isize: value => SqlValue::Integer(*value as i64);
    u16: value => SqlValue::Integer((*value).into());
    u32: value => SqlValue::Integer((*value).into());
    f32: value => SqlValue::Real((*value).into());
    f64: value => SqlValue::Real(*value);
    str: value => SqlValue::Text(value.to_owned());
    String: value => SqlValue::Text(value.clone());
    char: value => SqlValue::Text(value.to_string());
    bytes::Bytes: value => SqlValue::Blob(value.to_vec());
    Uuid: value => SqlValue::Uuid(*value);
    Timestamp: value => SqlValue::Timestamp(*value);
    // Offsets count effects, so they never reach `i64::MAX`.
    Offset: value => SqlValue::Integer(value.0.try_into().unwrap_or(i64::MAX));
    Position: value => SqlValue::Text(value.to_string());
    MessageId: value => SqlValue::Text(value.to_string());
    NodeName: value => value.as_str().to_sql_value();
    StreamName: value => value.as_str().to_sql_value();
}

impl ToSqlValue for u8 {
    fn to_sql_value(&self) -> SqlValue {
        SqlValue::Integer((*self).into())
    }

    fn slice_to_sql_value(items: &[Self]) -> SqlValue {
        SqlValue::Blob(items.to_vec())
    }
}

impl<T: ToSqlValue> ToSqlValue for [T] {
    fn to_sql_value(&self) -> SqlValue {
        T::slice_to_sql_value(self)
    }
}

impl<T: ToSqlValue> ToSqlValue for Vec<T> {
    fn to_sql_value(&self) -> SqlValue {
        self[..].to_sql_value()
    }
}

impl<T: ToSqlValue> ToSqlValue for BTreeSet<T> {
    fn to_sql_value(&self) -> SqlValue {
        SqlValue::List(self.iter().map(T::to_sql_value).collect())
    }
}

impl<T: ToSqlValue, const N: usize> ToSqlValue for [T; N] {
    fn to_sql_value(&self) -> SqlValue {
        self[..].to_sql_value()
    }
}

impl<T: ToSqlValue> ToSqlValue for Option<T> {
    fn to_sql_value(&self) -> SqlValue {
        self.as_ref().map_or(SqlValue::Null, T::to_sql_value)
    }
}

impl<T: ToSqlValue + ?Sized> ToSqlValue for &T {
    fn to_sql_value(&self) -> SqlValue {
        (**self).to_sql_value()
    }
}

impl<T: ToSqlValue + ?Sized> ToSqlValue for Arc<T> {
    fn to_sql_value(&self) -> SqlValue {
        (**self).to_sql_value()
    }
}

impl<T: ToSqlValue + ?Sized> ToSqlValue for Box<T> {
    fn to_sql_value(&self) -> SqlValue {
        (**self).to_sql_value()
    }
}

impl<T: ToSqlValue + ToOwned + ?Sized> ToSqlValue for Cow<'_, T> {
    fn to_sql_value(&self) -> SqlValue {
        (**self).to_sql_value()
    }
}

/// Formats the value as an SQL literal.
impl fmt::Display for SqlValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => f.write_str("null"),
            Self::Bool(value) => value.fmt(f),
            Self::Integer(value) => value.fmt(f),
            Self::Real(value) => write!(f, "{value:?}"),
            Self::Text(value) => write!(f, "'{}'", value.replace('\'', "''")),
            Self::Blob(value) => write!(f, "x'{}'", hex::encode(value)),
            Self::Uuid(value) => write!(f, "'{value}'"),
            Self::Timestamp(value) => write!(f, "'{value}'"),
            Self::List(items) => {
                f.write_str("array[")?;
                for (index, item) in items.iter().enumerate() {
                    write!(f, "{}{item}", if index == 0 { "" } else { ", " })?;
                }
                f.write_str("]")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_never_changes_its_value() {
        assert_eq!(u32::MAX.to_sql_value(), SqlValue::Integer(u32::MAX.into()));
        assert_eq!(i64::MIN.to_sql_value(), SqlValue::Integer(i64::MIN));
        assert_eq!(0.1f32.to_sql_value(), SqlValue::Real(0.1f32.into()));
    }

    #[test]
    fn only_a_sequence_of_u8_is_bytes() {
        assert_eq!(vec![1_u8, 2].to_sql_value(), SqlValue::Blob(vec![1, 2]));
        assert_eq!(Vec::<u8>::new().to_sql_value(), SqlValue::Blob(Vec::new()));
        assert_eq!(vec![1_u16, 2].to_sql_value().to_string(), "array[1, 2]");
        assert_eq!(BTreeSet::from(["b", "a"]).to_sql_value().to_string(), "array['a', 'b']");
    }

    #[test]
    fn values_are_shown_as_in_sql() {
        let shown = [
            Some("it's").to_sql_value(),
            None::<u8>.to_sql_value(),
            b"\x01\xff".to_sql_value(),
            2.0.to_sql_value(),
            Timestamp::from_millis(0).to_sql_value(),
        ];
        let shown = shown.map(|value| value.to_string());
        assert_eq!(shown, ["'it''s'", "null", "x'01ff'", "2.0", "'1970-01-01T00:00:00.000Z'"]);
    }
}
