//! The result of a query. Rows of SQL values go in; the types of the caller come out, by serde.

mod conversion;
mod refusals;
mod row;
#[cfg(test)]
mod shapes;
mod value;

use std::cell::Cell;
use std::fmt;

use serde::de::value::Error as PlainError;
use serde::de::{DeserializeOwned, Expected, Unexpected};

use self::row::Row;
use crate::SqlValue;

/// The result of a query: the names of its columns, and the rows.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RowSet {
    columns: Vec<String>,
    /// The values of all rows, one row after the other.
    values: Vec<SqlValue>,
    bytes: usize,
}

/// A row cannot be read as the type that the caller wants.
#[derive(Debug, PartialEq, Eq)]
pub struct ReadRowError(String);

impl RowSet {
    /// The most rows of a result.
    pub const ROWS_MAX: usize = 10_000;
    /// The most bytes of a result: 16 MiB.
    pub const BYTES_MAX: usize = 16 << 20;
    /// The size of a value without its heap data.
    const VALUE_BYTES: usize = size_of::<SqlValue>();

    /// An empty result with these columns.
    pub fn new(columns: Vec<String>) -> Self {
        Self { columns, values: Vec::new(), bytes: 0 }
    }

    /// Adds a row, which has a value for each column.
    ///
    /// # Errors
    /// The limit as text, if the result would exceed it.
    pub fn push(&mut self, row: impl IntoIterator<Item = SqlValue>) -> Result<(), String> {
        if self.len() == Self::ROWS_MAX {
            return Err(format!("{} rows", Self::ROWS_MAX));
        }
        for value in row {
            self.bytes += Self::bytes_of(&value);
            self.values.push(value);
        }
        if self.bytes > Self::BYTES_MAX {
            return Err(format!("{} MiB", Self::BYTES_MAX >> 20));
        }
        Ok(())
    }

    /// The number of rows.
    pub fn len(&self) -> usize {
        self.values.len() / self.columns.len().max(1)
    }

    /// True if there is no row.
    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// Reads each row as an `R`.
    ///
    /// # Errors
    /// When a row cannot be read as an `R`. The error names the first such row and its column.
    pub fn read<R: DeserializeOwned>(&self) -> Result<Vec<R>, ReadRowError> {
        let _stored = crate::Decryption::allow_stored();
        let mut rows = Vec::with_capacity(self.len());
        for (values, number) in self.rows().zip(1..) {
            let mut read = None;
            let row = Row {
                columns: &self.columns,
                values,
                converted: &[],
                marked: None,
                is_first: number == 1,
                is_one_value: false,
                may_be_one_value: &Cell::new(false),
                has_read_map: &Cell::new(false),
            };
            let result = conversion::read_row(row, &mut |row| {
                let value = row.read::<R>()?;
                if row.marked.is_none() {
                    read = Some(value);
                }
                Ok(())
            });
            result.map_err(|error| error.within(format_args!("row {number}")))?;
            rows.extend(read);
        }
        Ok(rows)
    }

    /// True if the last row has exceeded [`BYTES_MAX`](Self::BYTES_MAX), so that later rows may be missing.
    pub(super) fn is_too_large(&self) -> bool {
        self.bytes > Self::BYTES_MAX
    }

    pub(super) fn columns(&self) -> &[String] {
        &self.columns
    }

    /// Keeps the first `len` rows, and of them the first `width` columns.
    pub(super) fn truncate(&mut self, len: usize, width: usize) {
        let former_width = self.columns.len();
        self.columns.truncate(width);
        self.values.truncate(len * former_width);
        let mut index = 0;
        self.values.retain(|_| {
            let column = index % former_width;
            index += 1;
            column < width
        });
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = &[SqlValue]> {
        self.values.chunks(self.columns.len().max(1))
    }

    fn bytes_of(value: &SqlValue) -> usize {
        let heap_bytes = match value {
            SqlValue::Text(text) => text.len(),
            SqlValue::Blob(bytes) => bytes.len(),
            SqlValue::List(items) => items.iter().map(Self::bytes_of).sum(),
            _ => 0,
        };
        Self::VALUE_BYTES + heap_bytes
    }
}

impl ReadRowError {
    /// The same error, after the `place` in which it has happened.
    #[cold]
    fn within(self, place: fmt::Arguments<'_>) -> Self {
        Self(format!("{place}: {self}"))
    }

    fn in_column(self, name: &str) -> Self {
        self.within(format_args!("column `{name}`"))
    }
}

impl serde::de::Error for ReadRowError {
    fn custom<T: fmt::Display>(message: T) -> Self {
        Self(message.to_string())
    }

    fn invalid_type(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        refusals::note(found, expected);
        Self::custom(PlainError::invalid_type(found, expected))
    }

    fn invalid_value(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        // A `String` refuses the marker in this way.
        if let Unexpected::Bytes(_) = found {
            refusals::note(found, expected);
        }
        Self::custom(PlainError::invalid_value(found, expected))
    }

    fn unknown_variant(variant: &str, expected: &'static [&'static str]) -> Self {
        // The text may be the JSON of a variant with fields. These are the words in which serde's buffer refuses a
        // marker for an enum.
        refusals::note(Unexpected::Str(variant), &"string or map");
        Self::custom(PlainError::unknown_variant(variant, expected))
    }
}

crate::format_by!(Display for ReadRowError, |error, f| f.write_str(&error.0));

impl std::error::Error for ReadRowError {}

#[cfg(test)]
mod tests {
    use serde::Deserialize;
    use uuid::Uuid;

    use super::*;
    use crate::{Timestamp, ToSqlValue};

    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(rename_all = "lowercase")]
    enum State {
        Open,
        Closed,
    }

    #[derive(Debug, PartialEq, Deserialize)]
    struct Id(Uuid);

    #[derive(Debug, PartialEq, Deserialize)]
    struct Order {
        id: Id,
        cents: u64,
        share: f64,
        note: Option<String>,
        paid: bool,
        state: State,
        at: Timestamp,
        hash: Vec<u8>,
        #[serde(default)]
        missing: u8,
    }

    const COLUMNS: [&str; 9] =
        ["paid", "id", "cents", "share", "note", "state", "at", "hash", "other"];

    fn result(columns: &[&str], row: &[&dyn ToSqlValue]) -> RowSet {
        let mut rows = RowSet::new(columns.iter().map(|&name| name.to_owned()).collect());
        rows.push(row.iter().map(|value| value.to_sql_value())).expect("small");
        rows
    }

    #[test]
    fn a_row_is_read_by_the_names_of_its_columns() {
        let id = Uuid::from_u128(7);
        let at = Timestamp::from_millis(1_795_253_400_120);
        // As SQLite returns them.
        let id_text = id.to_string();
        let at_text = at.to_string();
        let row: [&dyn ToSqlValue; 9] =
            [&1, &id_text, &250, &3, &None::<u8>, &"closed", &at_text, &vec![1u8, 2], &"ignored"];
        let order = Order {
            id: Id(id),
            cents: 250,
            share: 3.0,
            note: None,
            paid: true,
            state: State::Closed,
            at,
            hash: vec![1, 2],
            missing: 0,
        };
        assert_eq!(result(&COLUMNS, &row).read(), Ok(vec![order]));
        // As a database with such types returns them.
        let row: [&dyn ToSqlValue; 9] =
            [&true, &id, &250, &3, &"new", &"open", &at, &vec![1u8, 2], &"ignored"];
        let order: Vec<Order> = result(&COLUMNS, &row).read().expect("an order");
        assert_eq!((order[0].at, order[0].note.as_deref()), (at, Some("new")));
    }

    #[test]
    fn an_optional_field_does_not_hide_its_misnamed_column() {
        #[derive(Debug, PartialEq, Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Line {
            #[serde(alias = "ended_at")]
            cancelled_at: Option<u32>,
        }
        let read = |column| result(&[column], &[&7]).read::<Line>();
        for column in ["cancelled_at", "cancelledat", "max(o.cancelled_at)"] {
            let error = read(column).expect_err(column).to_string();
            assert!(error.contains("`cancelledAt`") && error.contains(column), "{error}");
        }
        assert_eq!(read("ended_at"), Ok(vec![Line { cancelled_at: Some(7) }]));
        assert_eq!(read("cancelled"), Ok(vec![Line { cancelled_at: None }]));
    }

    #[test]
    fn a_row_is_read_as_a_tuple_or_as_its_only_value() {
        let two = result(&["sku", "cents"], &[&"tea", &250]);
        assert_eq!(two.read(), Ok(vec![("tea".to_owned(), 250u32)]));
        assert!(two.read::<(String,)>().is_err(), "a value would be lost");
        let error = two.read::<u64>().expect_err("two values").to_string();
        assert_eq!(error, "row 1: it has 2 columns (sku, cents), and one value is wanted");
        assert_eq!(result(&["count"], &[&3]).read(), Ok(vec![3u64]));
        assert_eq!(result(&["sum"], &[&None::<u8>]).read(), Ok(vec![None::<u64>]));
        assert_eq!(result(&["sum"], &[&3]).read(), Ok(vec![Some(3u64)]));
        assert_eq!(result(&["id"], &[&"x"]).read(), Ok(vec!["x".to_owned()]));
    }

    #[test]
    fn null_is_read_by_types_without_a_fixed_shape() {
        #[derive(Debug, PartialEq, Deserialize)]
        struct Details {
            note: Option<String>,
            pieces: Option<u32>,
        }
        #[derive(Debug, PartialEq, Deserialize)]
        struct Line {
            sku: String,
            #[serde(flatten)]
            details: Details,
        }
        #[derive(Debug, PartialEq, Deserialize)]
        #[serde(untagged)]
        enum Cell {
            Number(i64),
            Text(String),
            Nothing(()),
        }
        let line = result(&["sku", "note", "pieces"], &[&"tea", &None::<u8>, &3]);
        let details = Details { note: None, pieces: Some(3) };
        assert_eq!(line.read(), Ok(vec![Line { sku: "tea".to_owned(), details }]));
        let cells = (Cell::Text("tea".to_owned()), Cell::Nothing(()), Cell::Number(3));
        assert_eq!(line.read(), Ok(vec![cells]));
    }

    #[test]
    fn an_error_names_the_column() {
        #[derive(Debug, Deserialize)]
        struct Sum {
            _cents: u8,
        }
        let read = |name: &str, value: &dyn ToSqlValue| {
            result(&[name], &[value]).read::<Sum>().expect_err("invalid").to_string()
        };
        let error = read("_cents", &"many");
        assert_eq!(error, "row 1: column `_cents`: invalid type: string \"many\", expected u8");
        assert!(read("_cents", &-1).contains("column `_cents`: invalid value: integer `-1`"));
        assert!(read("_cents", &None::<u8>).contains("column `_cents`: invalid type: null"));
        let error = read("sum(cents)", &3);
        assert_eq!(error, "row 1: missing field `_cents`; its columns are sum(cents)");
    }

    #[test]
    fn a_result_has_a_limit_of_rows_and_of_bytes() {
        let mut rows = RowSet::new(vec!["a".to_owned()]);
        for _ in 0..RowSet::ROWS_MAX {
            assert_eq!(rows.push([SqlValue::Null]), Ok(()));
        }
        assert_eq!(rows.push([SqlValue::Null]), Err("10000 rows".to_owned()));
        assert_eq!(rows.len(), RowSet::ROWS_MAX);
        let mut rows = RowSet::new(vec!["a".to_owned()]);
        let large = SqlValue::Blob(vec![0; RowSet::BYTES_MAX]);
        assert_eq!(rows.push([large.clone()]), Err("16 MiB".to_owned()));
        let mut rows = RowSet::new(vec!["a".to_owned()]);
        assert_eq!(rows.push([SqlValue::List(vec![large])]), Err("16 MiB".to_owned()));
    }
}
