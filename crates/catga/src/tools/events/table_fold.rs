//! Folds a table into SQLite, in memory.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use catga_vocabulary::{
    Cancelled, FoldError, Offset, RecordedEvent, RowSet, Rows, SqlValue, Statement, TableBackend,
    TableError, TableFuture, TablePlace, TableProjection, TableQuery, TableStore, payload_hash,
};

use super::view_fold::ViewFold;

/// The number of statements after which a transaction is committed.
const BATCH: usize = 10_000;

const TABLES: &str = "select name from sqlite_master where type = 'table' \
                      and name not in ('catga_progress', 'catga_notes') and substr(name, 1, 7) <> 'sqlite_'";

/// Selects the primary key columns of a `WITHOUT ROWID` table. Returns no rows for other tables.
const KEY: &str = "select name from pragma_table_info($1) \
                   where pk > 0 and (select wr from pragma_table_list($1)) order by pk";

struct TableFold {
    store: Arc<dyn TableStore>,
    fold: fn(&RecordedEvent) -> Result<Rows, FoldError>,
    /// Counts the transactions.
    position: Offset,
    statements: Vec<Statement>,
}

pub(super) fn begin<T: TableProjection>() -> Result<Box<dyn ViewFold>, String> {
    let opened = now(catga_sqlite::Sqlite.open(TablePlace::new(T::NAME, T::VERSION, 0, T::SCHEMA)));
    let store = opened.map_err(|error| format!("SQLite cannot open it: {error}"))?;
    Ok(Box::new(TableFold { store, fold: T::fold, position: Offset::ZERO, statements: Vec::new() }))
}

impl ViewFold for TableFold {
    fn fold(&mut self, event: &RecordedEvent) -> Result<(), String> {
        let rows = (self.fold)(event).map_err(|error| error.to_string())?;
        self.statements.extend(rows.into_statements());
        if self.statements.len() >= BATCH {
            self.commit().map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    fn digest(&mut self) -> Result<u64, String> {
        self.commit().and_then(|()| self.digest_of_rows()).map_err(|error| error.to_string())
    }
}

impl TableFold {
    fn commit(&mut self) -> Result<(), TableError> {
        now(self.store.begin(self.position, self.position.next()))?;
        now(self.store.run(&std::mem::take(&mut self.statements)))?;
        self.position = self.position.next();
        now(self.store.commit())
    }

    fn digest_of_rows(&self) -> Result<u64, TableError> {
        let mut digest = 0_u64;
        for table in self.texts(TABLES, Vec::new())? {
            let name = || vec![SqlValue::Text(table.clone())];
            let columns = self.texts("select name from pragma_table_info($1)", name())?;
            let values: String = columns
                .iter()
                .map(|column| format!(" || ',' || quote({})", quoted(column)))
                .collect();
            let mut key: Vec<_> =
                self.texts(KEY, name())?.iter().map(|name| quoted(name)).collect();
            if key.is_empty() {
                key.push("_rowid_".to_owned());
            }
            let literals: Vec<_> = key.iter().map(|column| literal_of(column)).collect();
            let key = key.join(", ");
            let literals = literals.join(" || ',' || ");
            let mut after = String::new();
            let mut limit = RowSet::ROWS_MAX;
            loop {
                let sql = format!(
                    "select $1{values} as catga_row, {literals} as catga_key from {} {after} \
                     order by {key} limit {limit}",
                    quoted(&table)
                );
                let rows: Vec<(String, String)> = match self.query(&sql, name()) {
                    Err(TableError::TooLarge(_)) if limit > 1 => {
                        limit /= 2;
                        continue;
                    }
                    rows => rows?.read().map_err(|error| TableError::Damaged(error.to_string()))?,
                };
                let Some((_, last)) = rows.last() else { break };
                after = format!("where ({key}) > ({last})");
                let hashes = rows.iter().map(|(row, _)| payload_hash(row.as_bytes()));
                digest = hashes.fold(digest, u64::wrapping_add);
            }
        }
        Ok(digest)
    }

    fn query(&self, sql: &str, params: Vec<SqlValue>) -> Result<RowSet, TableError> {
        now(self.store.query(&TableQuery::new(sql, params), &Cancelled::default()))
    }

    fn texts(&self, sql: &str, params: Vec<SqlValue>) -> Result<Vec<String>, TableError> {
        let rows = self.query(sql, params)?;
        rows.read().map_err(|error| TableError::Damaged(error.to_string()))
    }
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Returns an expression that renders `column` as an SQL literal. `quote` alone would truncate text at a zero byte.
fn literal_of(column: &str) -> String {
    format!(
        "case typeof({column}) when 'text' then '(' || quote(cast({column} as blob)) || ' || '''')' \
         else quote({column}) end"
    )
}

/// Polls an SQLite call once. These calls block, and never return `Pending`.
fn now<T>(mut call: TableFuture<'_, Result<T, TableError>>) -> Result<T, TableError> {
    match call.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result,
        Poll::Pending => Err(TableError::Unavailable("SQLite has not answered".to_owned())),
    }
}
