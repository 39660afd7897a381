//! Reads the TOML file, and the files of secrets.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use catga_host::{decode_text, trimmed};
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use crate::Origin;
use crate::entry::{SettingKey, SourceEntry, Value};

/// The maximum size of a file.
const BYTES_MAX: usize = 64 << 10;

/// Reads a text file.
pub(crate) fn read(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?.take(BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > BYTES_MAX {
        return Err(io::Error::other(format!("it has more than {BYTES_MAX} bytes")));
    }
    Ok(decode_text(&bytes)?)
}

/// What a TOML file contains.
#[derive(Default)]
pub(crate) struct FileContents {
    pub(crate) entries: Vec<SourceEntry>,
    pub(crate) empty_tables: Vec<(SettingKey, Origin)>,
}

/// Parses `text`, which is the file at `path`.
pub(crate) fn parse(path: &Path, text: &str) -> Result<FileContents, String> {
    let mut parser = Parser { path, text, contents: FileContents::default() };
    match DeTable::parse(text) {
        Ok(table) => parser.add_table(&SettingKey::default(), table.get_ref()),
        // The `Display` of the error quotes the line, which may have a secret.
        Err(error) => {
            let origin = parser.origin(error.span().unwrap_or_default().start);
            return Err(format!("{origin}: invalid TOML: {}", error.message()));
        }
    }
    Ok(parser.contents)
}

/// Turns a text that is a TOML array into a list. Other items may have brackets too, as `[::1]` has.
pub(crate) fn parse_array(value: &mut Value) -> Result<(), &'static str> {
    let expected = r#"it must be a list of plain values, such as a,b or ["a","b"]"#;
    let Value::Text(text) = value else { return Ok(()) };
    let text = trimmed(text).to_owned();
    let Some(inner) = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) else {
        return Ok(());
    };
    match DeValue::parse(&text).map(Spanned::into_inner) {
        Ok(DeValue::Array(items)) => {
            let items: Option<_> = items.iter().map(|item| scalar(item.get_ref())).collect();
            *value = Value::List(items.ok_or(expected)?);
            Ok(())
        }
        // Splitting it at commas would part the two brackets.
        _ if inner.contains(',') && !inner.contains(']') => Err(expected),
        _ => Ok(()),
    }
}

struct Parser<'a> {
    path: &'a Path,
    text: &'a str,
    contents: FileContents,
}

impl Parser<'_> {
    /// The TOML parser limits the recursion depth.
    fn add_table(&mut self, key: &SettingKey, table: &DeTable<'_>) {
        for (name, value) in table {
            self.add(key.child(name.get_ref()), value);
        }
    }

    fn add(&mut self, key: SettingKey, spanned: &Spanned<DeValue<'_>>) {
        let value = match spanned.get_ref() {
            DeValue::Table(table) if table.is_empty() => {
                let origin = self.origin(spanned.span().start);
                return self.contents.empty_tables.push((key, origin));
            }
            DeValue::Table(table) => return self.add_table(&key, table),
            DeValue::Array(items) => {
                let scalars = items.iter().map(|item| scalar(item.get_ref()));
                let scalars = scalars.collect::<Option<Vec<_>>>();
                if scalars.is_none() {
                    for (index, item) in items.iter().enumerate() {
                        self.add(key.child(&index.to_string()), item);
                    }
                }
                scalars.map(Value::List)
            }
            other => scalar(other),
        };
        let origin = self.origin(spanned.span().start);
        let entry = value.map(|value| SourceEntry { key, value, origin, is_alias: false });
        self.contents.entries.extend(entry);
    }

    fn origin(&self, at: usize) -> Origin {
        let line_ends = self.text.bytes().take(at).filter(|byte| *byte == b'\n').count();
        Origin::File(self.path.to_owned(), line_ends + 1)
    }
}

fn scalar(value: &DeValue<'_>) -> Option<Value> {
    Some(match value {
        DeValue::String(text) => Value::Text(text.to_string()),
        DeValue::Datetime(time) => Value::Text(time.to_string()),
        DeValue::Integer(number) => {
            let decimal = i128::from_str_radix(number.as_str(), number.radix());
            Value::Literal(
                decimal.map_or_else(|_| number.to_string(), |decimal| decimal.to_string()),
            )
        }
        DeValue::Float(number) => Value::Literal(number.as_str().to_owned()),
        DeValue::Boolean(value) => Value::Literal(value.to_string()),
        DeValue::Array(_) | DeValue::Table(_) => return None,
    })
}
