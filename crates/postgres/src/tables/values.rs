use std::error::Error;
use std::fmt;

use bytes::BytesMut;
use catga_vocabulary::{SqlValue, Timestamp};
use tokio_postgres::Row;
use tokio_postgres::types::{Format, FromSql, IsNull, Kind, ToSql, Type, to_sql_checked};
use uuid::Uuid;

use crate::tables::value_error::{ValueError, cast};
use crate::tables::{array, numeric};

/// Microseconds from 1970 to 2000, where PostgreSQL's times begin.
const EPOCH_MICROS: i64 = 946_684_800_000_000;

/// Days from 1970 to 2000.
const EPOCH_DAYS: i64 = 10_957;

/// The value of a placeholder.
///
/// It is sent as text, which the server reads as the type that it has inferred, as in `insert into a values ('7')`. So
/// a text can be a number, a date, JSON or a value of an enum.
#[derive(Debug)]
pub(crate) struct Param<'a> {
    /// `$1` is the first.
    number: usize,
    value: &'a SqlValue,
    may_read_clock: bool,
}

impl<'a> Param<'a> {
    /// The parameters of a query.
    pub(crate) fn all(values: &'a [SqlValue]) -> impl ExactSizeIterator<Item = Self> {
        values.iter().enumerate().map(|(index, value)| Self {
            number: index + 1,
            value,
            may_read_clock: true,
        })
    }

    /// The parameters of a statement whose rows must follow from its event alone.
    pub(crate) fn of_fold(values: &'a [SqlValue]) -> impl ExactSizeIterator<Item = Self> {
        Self::all(values).map(|param| Self { may_read_clock: false, ..param })
    }

    /// Writes `items` as the text of an array whose items have the type `ty`, such as `{"tea",NULL}`.
    fn write_array(
        &self,
        items: &[SqlValue],
        ty: &Type,
        out: &mut BytesMut,
    ) -> Result<(), Box<dyn Error + Sync + Send>> {
        let mut text = BytesMut::new();
        out.extend_from_slice(b"{");
        for (index, item) in items.iter().enumerate() {
            if index > 0 {
                out.extend_from_slice(b",");
            }
            match item {
                SqlValue::Null => out.extend_from_slice(b"NULL"),
                SqlValue::List(inner) if !is_json(ty) => self.write_array(inner, ty, out)?,
                _ => {
                    text.clear();
                    Param { value: item, ..*self }.to_sql(ty, &mut text)?;
                    if is_bytes(ty) {
                        write_quoted(format!("\\x{text:x}").as_bytes(), out);
                    } else {
                        write_quoted(&text, out);
                    }
                }
            }
        }
        out.extend_from_slice(b"}");
        Ok(())
    }

    /// Writes a list as an array if PostgreSQL expects one, and otherwise as JSON.
    fn write_list(
        &self,
        items: &[SqlValue],
        ty: &Type,
        out: &mut BytesMut,
    ) -> Result<(), Box<dyn Error + Sync + Send>> {
        if let Kind::Array(item_type) = base(ty).kind() {
            return self.write_array(items, item_type, out);
        }
        let json = self.value.to_json().ok_or_else(|| {
            self.error("is a list with bytes, NaN or infinity, which JSON cannot have: cast it to an array")
        })?;
        out.extend_from_slice(json.as_bytes());
        Ok(())
    }

    fn error(&self, problem: impl fmt::Display) -> Box<dyn Error + Sync + Send> {
        Box::new(ValueError(format!("the value of `${}` {problem}", self.number)))
    }
}

impl ToSql for Param<'_> {
    fn to_sql(
        &self,
        ty: &Type,
        out: &mut BytesMut,
    ) -> Result<IsNull, Box<dyn Error + Sync + Send>> {
        let mut write =
            |value: &dyn fmt::Display| fmt::Write::write_fmt(out, format_args!("{value}"));
        match self.value {
            SqlValue::Null => return Ok(IsNull::Yes),
            SqlValue::Text(value) if value.contains('\0') && !is_bytes(ty) => {
                return Err(self.error(
                    "has a NUL character, which PostgreSQL cannot store in a text: remove it, or store bytes",
                ));
            }
            SqlValue::Text(value) if !self.may_read_clock && is_time(ty) && names_clock(value) => {
                return Err(self.error(format_args!(
                    "depends on the clock as a `{ty}`: take the time from the event"
                )));
            }
            SqlValue::Text(value) => out.extend_from_slice(value.as_bytes()),
            SqlValue::Blob(value) if is_bytes(ty) => out.extend_from_slice(value),
            SqlValue::Blob(_) => {
                return Err(self.error(format_args!("is bytes, and PostgreSQL expects `{ty}`")));
            }
            SqlValue::Bool(value) if is_number(ty) => write(&u8::from(*value))?,
            SqlValue::Bool(value) => write(value)?,
            SqlValue::Integer(value) => write(value)?,
            SqlValue::Real(value) => write(value)?,
            SqlValue::Uuid(value) => write(value)?,
            SqlValue::Timestamp(value) => write(value)?,
            SqlValue::List(items) => self.write_list(items, ty, out)?,
            other => return Err(self.error(format_args!("is {other}: convert it to text"))),
        }
        Ok(IsNull::No)
    }

    fn accepts(_ty: &Type) -> bool {
        true
    }

    fn encode_format(&self, ty: &Type) -> Format {
        if is_bytes(ty) { Format::Binary } else { Format::Text }
    }

    to_sql_checked!();
}

/// Writes an item of an array in quotes, so that commas, braces and the word `NULL` stay text.
fn write_quoted(text: &[u8], out: &mut BytesMut) {
    out.extend_from_slice(b"\"");
    for byte in text {
        if matches!(byte, b'"' | b'\\') {
            out.extend_from_slice(b"\\");
        }
        out.extend_from_slice(&[*byte]);
    }
    out.extend_from_slice(b"\"");
}

/// The type behind a domain.
fn base(ty: &Type) -> &Type {
    match ty.kind() {
        Kind::Domain(ty) => base(ty),
        _ => ty,
    }
}

fn is_bytes(ty: &Type) -> bool {
    *base(ty) == Type::BYTEA
}

fn is_json(ty: &Type) -> bool {
    [Type::JSON, Type::JSONB].contains(base(ty))
}

/// True for dates and times, and for arrays and ranges of them.
fn is_time(ty: &Type) -> bool {
    match ty.kind() {
        Kind::Domain(ty) | Kind::Array(ty) | Kind::Range(ty) | Kind::Multirange(ty) => is_time(ty),
        _ => {
            [Type::DATE, Type::TIME, Type::TIMETZ, Type::TIMESTAMP, Type::TIMESTAMPTZ].contains(ty)
        }
    }
}

/// True if PostgreSQL reads the clock for `time`, as for `tomorrow 12:00`.
fn names_clock(time: &str) -> bool {
    time.split(|character: char| !character.is_ascii_alphabetic()).any(|word| {
        ["now", "today", "tomorrow", "yesterday"]
            .iter()
            .any(|relative| word.eq_ignore_ascii_case(relative))
    })
}

fn is_number(ty: &Type) -> bool {
    let ty = base(ty);
    [Type::INT2, Type::INT4, Type::INT8, Type::FLOAT4, Type::FLOAT8, Type::NUMERIC].contains(ty)
}

/// Returns the value in column `index` of `row`.
///
/// # Errors
/// When the value cannot be read. The error names the column and suggests a cast.
pub(crate) fn read(row: &Row, index: usize) -> Result<SqlValue, String> {
    row.try_get::<_, Value>(index).map(|Value(value)| value).map_err(|error| {
        let column = &row.columns()[index];
        let reason = error.source().map_or_else(String::new, ToString::to_string);
        format!("the column `{}` {reason}", column.name())
    })
}

/// A value of a result.
struct Value(SqlValue);

impl<'a> FromSql<'a> for Value {
    fn from_sql(ty: &Type, raw: &'a [u8]) -> Result<Self, Box<dyn Error + Sync + Send>> {
        let ty = base(ty);
        let text = || String::from_utf8(raw.to_vec()).map(SqlValue::Text);
        if let Kind::Enum(_) = ty.kind() {
            return Ok(Self(text()?));
        }
        if let Kind::Array(item_type) = ty.kind() {
            let read_item = |item: &[u8]| Value::from_sql(item_type, item).map(|value| value.0);
            return array::read(raw, &read_item).map(Self);
        }
        Ok(Self(match *ty {
            Type::BOOL => SqlValue::Bool(bool::from_sql(ty, raw)?),
            Type::INT2 => SqlValue::Integer(i16::from_sql(ty, raw)?.into()),
            Type::INT4 => SqlValue::Integer(i32::from_sql(ty, raw)?.into()),
            Type::INT8 => SqlValue::Integer(i64::from_sql(ty, raw)?),
            Type::OID => SqlValue::Integer(u32::from_sql(ty, raw)?.into()),
            Type::FLOAT4 => SqlValue::Real(f32::from_sql(ty, raw)?.into()),
            Type::FLOAT8 => SqlValue::Real(f64::from_sql(ty, raw)?),
            Type::NUMERIC => numeric::read(raw)?,
            Type::TEXT | Type::VARCHAR | Type::BPCHAR | Type::NAME | Type::UNKNOWN | Type::JSON => {
                text()?
            }
            // After a byte with the version of the format.
            Type::JSONB => {
                SqlValue::Text(String::from_utf8(raw.get(1..).unwrap_or_default().to_vec())?)
            }
            Type::BYTEA => SqlValue::Blob(raw.to_vec()),
            Type::UUID => SqlValue::Uuid(Uuid::from_slice(raw)?),
            Type::TIMESTAMPTZ | Type::TIMESTAMP => {
                SqlValue::Timestamp(timestamp(i64::from_be_bytes(raw.try_into()?))?)
            }
            Type::DATE => date(i32::from_be_bytes(raw.try_into()?))?,
            Type::VOID => SqlValue::Null,
            // An extension for text that ignores the case.
            _ if ty.name() == "citext" => text()?,
            _ => {
                return Err(cast(format_args!("has the type `{ty}`, which a row cannot have")));
            }
        }))
    }

    fn from_sql_null(_ty: &Type) -> Result<Self, Box<dyn Error + Sync + Send>> {
        Ok(Self(SqlValue::Null))
    }

    fn accepts(_ty: &Type) -> bool {
        true
    }
}

/// Converts a PostgreSQL time to a [`Timestamp`], rounding down to milliseconds.
fn timestamp(micros: i64) -> Result<Timestamp, ValueError> {
    if micros == i64::MAX || micros == i64::MIN {
        return Err(cast("is infinite"));
    }
    let millis = micros.saturating_add(EPOCH_MICROS).div_euclid(1000);
    let time = u64::try_from(millis).map(Timestamp::from_millis).ok();
    // `from_millis` clamps times after the year 9999.
    time.filter(|time| time.as_millis() as i64 == millis)
        .ok_or_else(|| cast("has a time that is not between 1970 and 9999"))
}

/// A date, as SQLite has it: `2026-11-21`.
fn date(days: i32) -> Result<SqlValue, ValueError> {
    if days == i32::MAX || days == i32::MIN {
        return Err(cast("is infinite"));
    }
    let millis = (i64::from(days) + EPOCH_DAYS) * 24 * 60 * 60 * 1000;
    let midnight = timestamp(millis.saturating_mul(1000).saturating_sub(EPOCH_MICROS))?;
    let text = midnight.to_string();
    Ok(SqlValue::Text(text.split('T').next().unwrap_or_default().to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_outside_of_a_timestamp_are_errors() {
        let at = |micros| timestamp(micros).map(|time| time.to_string());
        assert_eq!(at(0).expect("2000"), "2000-01-01T00:00:00.000Z");
        assert_eq!(at(1_999).expect("2000"), "2000-01-01T00:00:00.001Z");
        assert_eq!(at(-EPOCH_MICROS).expect("1970"), "1970-01-01T00:00:00.000Z");
        for micros in [-EPOCH_MICROS - 1, i64::MAX - 1, i64::MAX, i64::MIN] {
            let error = at(micros).expect_err("out of range").to_string();
            assert!(error.ends_with("cast it, as in `column::text`"), "{error}");
        }
    }
}
