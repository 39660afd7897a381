//! Restores the pragmas and temporary objects of a schema, which SQLite does not store in the file. The schema runs
//! only once, so each later start copies them from a fresh database.

use rusqlite::{Connection, OptionalExtension, Result};

/// The pragmas of a connection that can change what a statement writes, and its cache. `foreign_keys` and
/// `defer_foreign_keys` are missing, since neither has an effect beyond the transaction of the schema.
const PRAGMAS: [&str; 7] = [
    "automatic_index",
    "cache_size",
    "ignore_check_constraints",
    "legacy_alter_table",
    "recursive_triggers",
    "reverse_unordered_selects",
    "trusted_schema",
];

/// Gives `writer` the pragmas and the temporary objects of `fresh`.
pub(crate) fn restore(writer: &Connection, fresh: &Connection) -> Result<()> {
    for name in PRAGMAS {
        let value: i64 = fresh.query_row(&format!("pragma {name}"), [], |row| row.get(0))?;
        writer.execute_batch(&format!("pragma {name} = {value}"))?;
    }
    // This pragma cannot be read.
    if fresh.query_row("select 'a' not like 'A'", [], |row| row.get::<_, bool>(0))? {
        writer.execute_batch("pragma case_sensitive_like = on")?;
    }
    restore_temporary(writer, fresh)
}

/// Creates the temporary views and triggers of `fresh` again. A temporary table has lost its rows, so it stays missing,
/// and its statements are refused.
fn restore_temporary(writer: &Connection, fresh: &Connection) -> Result<()> {
    let select = "select 'create temp' || substr(sql, 7) from sqlite_temp_schema where type in ('view', 'trigger')";
    let mut select = fresh.prepare(select)?;
    select
        .query_map([], |row| row.get::<_, String>(0))?
        .try_for_each(|sql| writer.execute_batch(&sql?))
}

/// A temporary table with the name of a stored one, whose statements would therefore not be refused.
pub(crate) fn hidden_table(fresh: &Connection) -> Result<Option<String>> {
    let select =
        "select name from sqlite_temp_schema where type = 'table' and name not glob 'sqlite_*'
        and lower(name) in (select lower(tbl_name) from main.sqlite_schema)";
    fresh.query_row(select, [], |row| row.get(0)).optional()
}

/// The names of the attached files, by which alone a statement can reach the tables of another program.
pub(crate) fn attached(writer: &Connection) -> Result<Vec<String>> {
    let select =
        "select name from pragma_database_list where name not in ('main', 'temp') and file <> ''";
    writer.prepare(select)?.query_map([], |row| row.get(0))?.collect()
}
