//! Prints the result of a command, as text or as JSON.

use std::error::Error;
use std::fmt::Display;
use std::io::{self, Write};

use clap::{Args, ValueEnum};
use comfy_table::{Table, presets};
use serde::Serialize;
use serde_json::Value;

/// The result of a command. False is a failure that the output already describes.
pub(crate) type Done = Result<bool, Box<dyn Error>>;

/// The output options of a command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Args)]
pub struct Output {
    /// The format of the output.
    #[arg(
        short = 'o',
        long = "output",
        value_name = "FORMAT",
        global = true,
        default_value = "text"
    )]
    pub format: OutputFormat,
}

/// The formats of the output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum OutputFormat {
    /// Lines and tables for people. They may change with each release.
    #[default]
    Text,
    /// A JSON value with the field names of the HTTP API.
    Json,
}

impl Output {
    /// Writes `json` or `text` to standard output, depending on the format.
    pub(crate) fn write(self, json: &Value, text: impl FnOnce() -> String) -> Done {
        match self.format {
            OutputFormat::Json => write_json(json),
            OutputFormat::Text => write_lines(&text()),
        }
    }
}

fn write_json(json: &Value) -> Done {
    write_lines(&format!("{json:#}"))
}

pub(crate) fn write_lines(text: &str) -> Done {
    let mut out = io::stdout().lock();
    // Tables pad each line with spaces.
    let mut lines = text.trim_end().lines().map(str::trim_end);
    match lines.try_for_each(|line| writeln!(out, "{}", printable(line))) {
        // The reader, such as `head`, has closed the pipe.
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(true),
    }
}

/// A table without borders.
pub(crate) fn table(head: &[&str]) -> Table {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header(head);
    table
}

/// Compiled once, unlike `Table::add_row`.
pub(crate) fn add_row(table: &mut Table, cells: &[&dyn Display]) {
    table.add_row(cells);
}

/// The cells of a line of a table, each with the name of its field. [`row!`] makes it.
pub(crate) type Row = Vec<(&'static str, Value)>;

/// The [`Row`] with these fields of an item, as in `row!(send; name, last_error, due: send.due.is_some())`. A field
/// with an expression shows that in place of its own value.
macro_rules! row {
    (@value $item:expr, $field:ident) => { &$item.$field };
    (@value $item:expr, $field:ident, $value:expr) => { &$value };
    ($item:expr; $($field:ident $(: $value:expr)?),+ $(,)?) => {
        vec![$((
            stringify!($field),
            $crate::output::value_of($crate::output::row!(@value $item, $field $(, $value)?)),
        )),+]
    };
}
pub(crate) use row;

/// The JSON of a field. Only the variant `Unknown` of an enum, which stands for a later release's, has none.
pub(crate) fn value_of(field: &(impl Serialize + ?Sized)) -> Value {
    serde_json::to_value(field).unwrap_or_else(|_| "unknown".into())
}

/// A table of `rows`, which all have the same fields.
pub(crate) fn table_of(rows: &[Row]) -> String {
    let fields = rows.first().into_iter().flatten();
    let head = Vec::from_iter(fields.map(|(field, _)| json_name(field)));
    let cells = |row: &Row| Vec::from_iter(row.iter().map(|(_, value)| cell(value)));
    let head = Vec::from_iter(head.iter().map(String::as_str));
    crate::table::of_rows(&head, rows.iter().map(cells).collect())
}

/// Removes each of these `fields` from the `rows` if no row has a value for it.
pub(crate) fn hide_if_empty(rows: &mut [Row], fields: &[&str]) {
    for field in fields {
        if rows.iter().flatten().all(|(name, value)| name != field || value.is_null()) {
            rows.iter_mut().for_each(|row| row.retain(|(name, _)| name != field));
        }
    }
}

/// A line for each field of `row` that has a value.
pub(crate) fn lines_of(row: &Row) -> String {
    let given = row.iter().filter(|(_, value)| !value.is_null());
    given.map(|(field, value)| format!("{:<10} {}\n", json_name(field), cell(value))).collect()
}

/// The name that a field has in JSON: `lastError` for `last_error`.
fn json_name(field: &str) -> String {
    let mut words = field.split('_');
    let first = words.next().unwrap_or_default().to_owned();
    words.fold(first, |name, word| name + &word[..1].to_uppercase() + &word[1..])
}

fn cell(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => printable(text),
        other => printable(&other.to_string()),
    }
}

/// Escapes the characters that control a terminal or the direction of text. It does so as JSON does, so a line of
/// JSON keeps its meaning.
pub(crate) fn printable(text: &str) -> String {
    let mut printable = String::with_capacity(text.len());
    for char in text.chars() {
        if char.is_control() || matches!(char, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}') {
            printable += &format!("\\u{:04x}", u32::from(char));
        } else {
            printable.push(char);
        }
    }
    printable
}

/// Quotes a word for a shell if necessary.
pub(crate) fn quoted(word: &str) -> String {
    let is_plain = |char: char| char.is_alphanumeric() || "/._-".contains(char);
    if word.chars().all(is_plain) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_with_special_characters_is_quoted_for_a_shell() {
        assert_eq!(quoted("data/node1"), "data/node1");
        assert_eq!(quoted("node 1"), "'node 1'");
        assert_eq!(quoted("ann's; node"), r"'ann'\''s; node'");
    }
}
