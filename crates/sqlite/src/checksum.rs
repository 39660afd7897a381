//! The checksum of a database: the sum of the hashes of its rows. SQLite has none, and returns a changed value as it is.
//!
//! Temporary triggers add each row that a transaction writes, and subtract each that it replaces. So a transaction costs
//! only as much as it changes, and a fold that reads a corrupt row does not make the sum fit again. SQLite's preupdate
//! hook would need no triggers, but rusqlite needs libclang to build it.

use std::sync::Arc;

use catga_vocabulary::payload_hash;
use parking_lot::Mutex;
use rusqlite::functions::FunctionFlags;
use rusqlite::types::ValueRef;
use rusqlite::{Connection, Error, OptionalExtension, Result, ffi};

/// Each transaction moves the position. So one of a release without checksums leaves none, instead of a wrong one.
const CREATE: &str = "create table if not exists catga_checksum (sum integer not null) strict;
create trigger if not exists catga_checksum_outdated after update on catga_progress
begin delete from catga_checksum; end";

/// The most columns in one hash. A table can have more columns than a function has arguments.
const COLUMNS_MAX: usize = 100;

/// The checksum within the writer's transaction; none if the database has none.
#[derive(Default)]
pub(crate) struct RunningSum(Arc<Mutex<Option<i64>>>);

/// Columns of one table that are hashed together.
struct Columns {
    /// Quoted, as are the names.
    table: String,
    names: Vec<String>,
    /// The hash of the table's definition.
    seed: i64,
}

impl RunningSum {
    /// Follows the changes of `writer`.
    ///
    /// None if the schema has triggers or virtual tables; it then has a checksum only while it is closed and small.
    /// A virtual table cannot have triggers. And the rows that `replace` deletes are seen only with
    /// `recursive_triggers`, which would change what the schema's own triggers do.
    ///
    /// The same holds if foreign keys lead to and from a table `without rowid`: triggers can make its `update or replace`
    /// fail.
    pub(crate) fn follow(writer: &Connection) -> Result<Option<Self>> {
        let obstacles = "with keys as (select name, wr, k.\"table\" as parent
                from pragma_table_list, pragma_foreign_key_list(name) k)
            select 1 from sqlite_schema where rootpage = 0 and type != 'view' and name != 'catga_checksum_outdated'
            union all select 1 from sqlite_temp_schema where type = 'trigger'
            union all select 1 from keys where wr and lower(name) in (select lower(parent) from keys)";
        if writer.prepare(obstacles)?.exists([])? {
            return Ok(None);
        }
        let this = Self::default();
        let sum = Arc::clone(&this.0);
        writer.create_scalar_function(
            "catga_add",
            -1,
            FunctionFlags::SQLITE_UTF8,
            move |call| {
                let hash = hash(call.get(1)?, (2..call.len()).map(|index| call.get_raw(index)));
                if let Some(sum) = &mut *sum.lock() {
                    *sum = sum.wrapping_add(hash.wrapping_mul(call.get(0)?));
                }
                Ok(0)
            },
        )?;
        writer.execute_batch("pragma recursive_triggers = on")?;
        for (number, Columns { table, names, seed }) in columns(writer)?.iter().enumerate() {
            let new = format!("catga_add(1, {seed}, new.{})", names.join(", new."));
            let old = format!("catga_add(-1, {seed}, old.{})", names.join(", old."));
            for (change, calls) in
                [("update", format!("{old}, {new}")), ("insert", new), ("delete", old)]
            {
                writer.execute_batch(&format!(
                    "create temp trigger catga_{change}_{number} after {change} on main.{table} \
                     begin select {calls}; end"
                ))?;
            }
        }
        Ok(Some(this))
    }

    /// The first call in a transaction.
    pub(crate) fn load(&self, writer: &Connection) -> Result<()> {
        *self.0.lock() = stored(writer)?;
        Ok(())
    }

    /// The last call in a transaction.
    pub(crate) fn store(&self, writer: &Connection) -> Result<()> {
        let sum = self.0.lock().take();
        match sum {
            Some(sum) if !writer.is_autocommit() => store(writer, sum),
            _ => Ok(()),
        }
    }
}

/// Gives the database the checksum of its rows, unless it has one.
pub(crate) fn seal(writer: &mut Connection) -> Result<()> {
    let transaction = writer.transaction()?;
    transaction.execute_batch(CREATE)?;
    if stored(&transaction)?.is_none() {
        store(&transaction, compute(&transaction)?)?;
    }
    transaction.commit()
}

/// Reads all rows, and compares them with their indexes and with the checksum, if there is one.
pub(crate) fn verify(reader: &mut Connection) -> Result<()> {
    let corrupt = |why| Err(Error::SqliteFailure(ffi::Error::new(ffi::SQLITE_CORRUPT), Some(why)));
    reader.execute_batch("pragma ignore_check_constraints = on")?;
    let snapshot = reader.transaction()?;
    // One table at a time, since the check of a virtual table also reports mistakes of its folds.
    // That of `sqlite_schema` includes the list of free pages.
    let tables = columns(&snapshot)?.into_iter().map(|columns| columns.table);
    for table in tables.chain(["sqlite_schema".to_owned()]) {
        let check = format!("pragma integrity_check({table})");
        let found: String = snapshot.query_row(&check, [], |row| row.get(0))?;
        if found != "ok" {
            return corrupt(found);
        }
    }
    if snapshot.prepare("select 1 from sqlite_schema where name = 'catga_checksum'")?.exists([])?
        && let Some(sum) = stored(&snapshot)?
        && sum != compute(&snapshot)?
    {
        return corrupt("its rows do not match their checksum".to_owned());
    }
    Ok(())
}

fn stored(connection: &Connection) -> Result<Option<i64>> {
    connection
        .prepare_cached("select sum from catga_checksum")?
        .query_row([], |row| row.get(0))
        .optional()
}

fn store(writer: &Connection, sum: i64) -> Result<()> {
    writer.prepare_cached("insert into catga_checksum values (?1)")?.execute([sum]).map(drop)
}

fn compute(connection: &Connection) -> Result<i64> {
    let mut sum = 0_i64;
    for Columns { table, names, seed } in columns(connection)? {
        let mut select =
            connection.prepare(&format!("select {} from main.{table}", names.join(", ")))?;
        let mut rows = select.raw_query();
        while let Some(row) = rows.next()? {
            sum = sum
                .wrapping_add(hash(seed, (0..names.len()).map(|index| row.get_ref_unwrap(index))));
        }
    }
    Ok(sum)
}

/// The stored columns of all tables, including the position and the notes.
fn columns(connection: &Connection) -> Result<Vec<Columns>> {
    let quoted = |name: String| format!("\"{}\"", name.replace('"', "\"\""));
    let mut tables = connection.prepare(
        "select name, sql from sqlite_schema where type = 'table' and rootpage > 0 \
         and name not glob 'sqlite_*' and name != 'catga_checksum'",
    )?;
    // 2 is a column that is computed when it is read.
    let mut names = connection
        .prepare("select name from pragma_table_xinfo(?1) where hidden != 2 order by cid")?;
    let mut all = Vec::new();
    for table in tables.query_map([], |row| Ok((row.get(0)?, row.get(1)?)))? {
        let (table, definition): (String, String) = table?;
        let names: Vec<_> =
            names.query_map([&table], |row| row.get(0).map(quoted))?.collect::<Result<_>>()?;
        let table = quoted(table);
        let seed = payload_hash(definition.as_bytes()) as i64;
        all.extend(names.chunks(COLUMNS_MAX).map(|names| Columns {
            table: table.clone(),
            names: names.to_vec(),
            seed,
        }));
    }
    Ok(all)
}

fn hash<'a>(seed: i64, values: impl Iterator<Item = ValueRef<'a>>) -> i64 {
    values.fold(seed, |hash, value| {
        let (kind, bits) = match value {
            ValueRef::Null => (0, 0),
            ValueRef::Integer(value) => (1, value as u64),
            // SQLite may store a whole number as an integer, which loses the sign of a zero.
            ValueRef::Real(value) if value == (value as i64) as f64 => (1, (value as i64) as u64),
            ValueRef::Real(value) => (2, value.to_bits()),
            ValueRef::Text(bytes) => (3, payload_hash(bytes)),
            ValueRef::Blob(bytes) => (4, payload_hash(bytes)),
        };
        payload_hash([hash as u64, kind, bits].map(u64::to_le_bytes).as_flattened()) as i64
    })
}
