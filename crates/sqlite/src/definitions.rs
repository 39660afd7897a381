//! Detects that another program has changed the schema, after which the same statements may give other rows.

use std::collections::BTreeMap;

use rusqlite::{Connection, Result};

/// Plain indexes change no rows. The tables behind a virtual table depend on the version of SQLite.
const SELECT: &str = "select type, name, sql, tbl_name from main.sqlite_schema
    where name not glob 'sqlite_*' and name not glob 'catga_*' and sql not like 'create index%'
        and name not in (select name from pragma_table_list where type = 'shadow')";

/// The definitions of the objects of a database and the names of their tables, by their types and names.
pub(crate) struct Definitions(BTreeMap<(String, String), (String, String)>);

impl Definitions {
    pub(crate) fn of(database: &Connection) -> Result<Self> {
        let mut select = database.prepare_cached(SELECT)?;
        let rows = select.query_map([], |row| {
            Ok((
                (row.get(0)?, row.get(1)?),
                (without_layout(&row.get::<_, String>(2)?), row.get(3)?),
            ))
        })?;
        rows.collect::<Result<_>>().map(Self)
    }

    /// Says how `found` differs from these. Further tables and views do not count, since no fold uses them.
    pub(crate) fn change(&self, found: &Self) -> Option<String> {
        self.0.keys().chain(found.0.keys()).find_map(|key @ (kind, name)| {
            let verb = match (self.0.get(key), found.0.get(key)) {
                (Some(_), None) => "dropped",
                (Some(declared), Some(found)) if declared != found => "changed",
                (None, Some((_, table)))
                    if self
                        .0
                        .values()
                        .any(|definition| definition.1.eq_ignore_ascii_case(table)) =>
                {
                    "added"
                }
                _ => return None,
            };
            Some(format!(
                "another program has {verb} the {kind} `{name}`; if the rows are right, undo that"
            ))
        })
    }
}

/// Removes comments and blanks, which a release may change without a new version.
fn without_layout(mut sql: &str) -> String {
    let mut text = String::new();
    while let Some(first) = sql.chars().next() {
        let (opening, closing, is_kept) = match first {
            '-' if sql.starts_with("--") => (2, "\n", false),
            '/' if sql.starts_with("/*") => (2, "*/", false),
            '\'' | '"' | '`' => (1, &sql[..1], true),
            '[' => (1, "]", true),
            _ => (first.len_utf8(), "", true),
        };
        let end = sql[opening..].find(closing).map_or(sql.len(), |at| opening + at + closing.len());
        if is_kept {
            // Also within quotes: `create table … as` names a column by the text of its expression.
            text.extend(sql[..end].split_whitespace());
        }
        sql = &sql[end..];
    }
    text
}
