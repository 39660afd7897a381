//! Converts the columns of a row for a type that does not say what it wants.
//!
//! SQLite returns `true` as 1, and both databases return a list as JSON text. An ordinary field asks for a `bool` or a
//! sequence, and gets it. But for `#[serde(flatten)]` and `#[serde(tag)]`, serde first copies the values into a buffer,
//! without their types. The number 1 may then be meant for a `bool` or a `u32`, and `["tea"]` for a `Vec` or a `String`.
//!
//! So a row is read as the database has returned it. If the type refuses a value, its column is converted, and the row
//! is read again. A refusal does not name its column, and several may have that value. So each of them is replaced by a
//! marker for one read, whose refusal says what the type expects there.
//!
//! Only whole columns are converted, and each row begins anew. So the number of reads depends on the number of columns,
//! and not on the size of their JSON.

use super::ReadRowError;
use super::refusals::{self, ADVICE, Refusal};
use super::row::Row;
use crate::SqlValue;
use crate::table::json::Json;

/// Reads a row once. It keeps the result unless the row has a marker.
pub(super) type Read<'a> = dyn FnMut(Row<'_>) -> Result<(), ReadRowError> + 'a;

/// Reads `row`, as often as it takes to convert its columns.
pub(super) fn read_row(row: Row<'_>, read: &mut Read<'_>) -> Result<(), ReadRowError> {
    let (mut result, mut refused) = refusals::during(|| read(row));
    if refused.is_empty() {
        return result.and_then(|()| check_is_read(row, read));
    }
    let mut search = Search::of(row);
    let mut last_json = None;
    while let Some(column) = search.refused_column(&refused, read) {
        search.convert(column).map_err(|error| error.in_column(&row.columns[column]))?;
        if matches!(row.values[column], SqlValue::Text(_)) {
            last_json = Some(&row.columns[column]);
        }
        (result, refused) = refusals::during(|| read(search.row()));
    }
    search.remove_untagged(&mut refused);
    if result.is_ok() {
        // An item of PostgreSQL's `array_agg` of JSON still fails, or a flattened `Option` would be `None`.
        let is_item = |refusal: &Refusal| row.values.iter().any(|value| has_item(value, refusal));
        refused.retain(|refusal| !refusal.is_of_text() || is_item(refusal));
    }
    // What is still refused is no column. It is an item of an array, or in the JSON that was converted last.
    let Some(refusal) = refused.first() else { return result };
    let list = row.values.iter().position(|value| has_item(value, refusal));
    let Some(column) = list.map(|column| &row.columns[column]).or(last_json) else { return result };
    let error = format!("a value in it is not {}; {ADVICE}", refusal.expected);
    Err(ReadRowError(error).in_column(column))
}

/// True if `value` is an array of PostgreSQL that contains what was refused.
fn has_item(value: &SqlValue, refusal: &Refusal) -> bool {
    let SqlValue::List(items) = value else { return false };
    items.iter().any(|item| refusal.is_of(item) || has_item(item, refusal))
}

/// Fails if a struct with a flattened part has got only defaults, while its fields are in the JSON of the only column.
/// Such a struct asks for a map, and does not name its fields.
fn check_is_read(row: Row<'_>, read: &mut Read<'_>) -> Result<(), ReadRowError> {
    if !row.has_read_map.get() || !row.is_one_object() {
        return Ok(());
    }
    let (result, refused) = refusals::during(|| read(Row { marked: Some(0), ..row }));
    if result.is_err() || !refused.is_empty() {
        return Ok(());
    }
    let error =
        "no field reads it; to read its JSON as the whole type, use a tuple such as `(Settings,)`";
    Err(ReadRowError(error.to_owned()).in_column(&row.columns[0]))
}

/// What is known about the columns of one row.
struct Search<'a> {
    stored: Row<'a>,
    converted: Vec<Option<Json>>,
    /// What the type has expected in place of the marker: one text for a field, and one for each variant of an
    /// `untagged` enum. It is empty until the type gets as far as the column.
    expected: Vec<Vec<String>>,
}

impl<'a> Search<'a> {
    fn of(stored: Row<'a>) -> Self {
        let converted = stored.values.iter().map(|_| None).collect();
        Self { stored, converted, expected: vec![Vec::new(); stored.values.len()] }
    }

    fn row(&self) -> Row<'_> {
        Row { converted: &self.converted, ..self.stored }
    }

    /// The first column whose field has made one of the refusals.
    fn refused_column(&mut self, refused: &[Refusal], read: &mut Read<'_>) -> Option<usize> {
        for (column, value) in self.stored.values.iter().enumerate() {
            let mut of_value = refused.iter().filter(|refusal| refusal.is_of(value)).peekable();
            if self.converted[column].is_some() || of_value.peek().is_none() {
                continue;
            }
            if self.expected[column].is_empty() {
                let row = Row { marked: Some(column), ..self.row() };
                let (_, probed) = refusals::during(|| read(row));
                let of_marker = probed.into_iter().filter(|refusal| refusal.value.is_none());
                self.expected[column] = of_marker.map(|refusal| refusal.expected).collect();
            }
            // An `untagged` enum chooses its variant by the value, so 1 must stay a number.
            if let [expected] = self.expected[column].as_slice()
                && of_value.any(|refusal| refusal.expected == *expected)
            {
                return Some(column);
            }
        }
        None
    }

    fn convert(&mut self, column: usize) -> Result<(), ReadRowError> {
        self.converted[column] = Some(match &self.stored.values[column] {
            SqlValue::Text(text) => {
                Json::parse(text, 0).map_err(|error| ReadRowError(error.to_string()))?
            }
            number => Json::Scalar(SqlValue::Bool(*number == SqlValue::Integer(1))),
        });
        Ok(())
    }

    /// Removes the refusals by which `untagged` enums have chosen the variants of whole columns.
    fn remove_untagged(&self, refused: &mut Vec<Refusal>) {
        for (column, value) in self.stored.values.iter().enumerate() {
            let [first_variant, _, ..] = self.expected[column].as_slice() else { continue };
            let is_of_first_variant =
                |refusal: &Refusal| refusal.is_of(value) && refusal.expected == *first_variant;
            if matches!(value, SqlValue::Text(_)) {
                refused.retain(|refusal| !refusal.is_of(value));
            } else if let Some(index) = refused.iter().position(is_of_first_variant) {
                // Only one, since another refusal of 1 may come from the JSON of another column.
                refused.remove(index);
            }
        }
    }
}
