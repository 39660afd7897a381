use std::fmt;
use std::fs::OpenOptions;
use std::future::ready;
use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use catga_vocabulary::{
    Cancelled, Offset, RowSet, Statement, TableError, TableFuture, TablePlace, TableQuery,
    TableStore,
};
use parking_lot::Mutex;
use rusqlite::{Connection, OptionalExtension, Result};

use crate::checksum::{self, RunningSum};
use crate::connection_state;
use crate::copies;
use crate::definitions::Definitions;
use crate::error::{reason, statement_error, store_error};
use crate::location::Location;
use crate::log_limit::LogLimit;
use crate::query;
use crate::scrub::Scrub;
use crate::statement_timer::StatementTimer;
use crate::statements::Statements;

/// One table in its own database. Its row in `catga_progress` has the position, and a hash of the schema.
pub(crate) struct SqliteStore {
    name: &'static str,
    location: Location,
    scrub: Scrub,
    sum: Option<RunningSum>,
    /// What the schema creates.
    declared: Definitions,
    /// The names under which the schema has attached other files.
    attached: Vec<String>,
    /// Connections for queries that are not in use. Closed before the writer, which then removes the log.
    readers: Mutex<Vec<Connection>>,
    writer: Mutex<Connection>,
    /// Dropped after all connections.
    log_limit: Mutex<LogLimit>,
    statement_timeout: Duration,
}

const CREATE_PROGRESS: &str = "create table if not exists catga_progress (
    name text primary key, position integer not null, schema text not null, created_ms integer not null
) without rowid, strict;
create table if not exists catga_notes (name text primary key, value blob not null) strict";

/// 8 MiB hold the inner pages of some million rows, and the pages that a large transaction changes. A schema may set
/// another size.
const WRITER_CACHE: &str = "pragma cache_size = -8192";

impl SqliteStore {
    /// Opens the database at `location`, and creates the table if it does not exist.
    pub(crate) fn open(location: Location, place: &TablePlace) -> Result<Self, TableError> {
        let failed = |error: rusqlite::Error| store_error(&error, &location);
        let scrub = Scrub::start(&location)?;
        let mut writer = location.writer().map_err(failed)?;
        // A statement with triggers has a journal of its own, and there may be no directory for temporary files.
        // This drops all temporary objects, so it comes before the schema.
        writer.execute_batch("pragma temp_store = memory").map_err(failed)?;
        writer.execute_batch(WRITER_CACHE).map_err(failed)?;
        let schema = format!("{:016x}", place.schema_hash());
        let create = writer.transaction().map_err(failed)?;
        create.execute_batch(CREATE_PROGRESS).map_err(failed)?;
        let select = "select schema from catga_progress where name = ?1";
        let found: Option<String> =
            create.query_row(select, [place.name], |row| row.get(0)).optional().map_err(failed)?;
        let declared = match found {
            Some(found) if found != schema => return Err(TableError::OtherSchema),
            Some(_) => {
                let fresh = fresh_database(place.schema).map_err(failed)?;
                if let Some(name) = connection_state::hidden_table(&fresh).map_err(failed)? {
                    return Err(TableError::Schema(format!(
                        "the temporary table `{name}` has lost its rows, and folds would now use the stored `{name}`; \
                         remove it, and raise `version`"
                    )));
                }
                connection_state::restore(&create, &fresh).map_err(failed)?;
                Definitions::of(&fresh).map_err(failed)?
            }
            None => {
                create.execute_batch(place.schema).map_err(|error| {
                    match store_error(&error, &location) {
                        TableError::Statement { .. } => TableError::Schema(reason(&error)),
                        error => error,
                    }
                })?;
                let insert = "insert into catga_progress values (?1, 0, ?2, ?3)";
                create
                    .execute(insert, (place.name, &schema, place.now_ms as i64))
                    .map_err(failed)?;
                Definitions::of(&create).map_err(failed)?
            }
        };
        create.commit().map_err(failed)?;
        let sum = match location {
            Location::File(_) => RunningSum::follow(&writer).map_err(failed)?,
            Location::Memory(_) => None,
        };
        if is_sealed(&location, sum.as_ref()) {
            checksum::seal(&mut writer).map_err(failed)?;
        }
        let attached = connection_state::attached(&writer).map_err(failed)?;
        let readers = Mutex::default();
        let writer = Mutex::new(writer);
        let log_limit = Mutex::new(LogLimit::new(&location));
        let TablePlace { name, statement_timeout, .. } = *place;
        Ok(Self {
            name,
            location,
            scrub,
            sum,
            declared,
            attached,
            readers,
            writer,
            log_limit,
            statement_timeout,
        })
    }

    /// When the table was created, in milliseconds since the Unix epoch.
    pub(crate) fn created_ms(&self) -> Result<u64, TableError> {
        let created = self.progress("select created_ms from catga_progress where name = ?1");
        created.map(|created| created.try_into().unwrap_or_default())
    }

    pub(crate) fn has_folded(&self) -> Result<bool, TableError> {
        Ok(self.progress("select position from catga_progress where name = ?1")? > 0)
    }

    fn progress(&self, select: &str) -> Result<i64, TableError> {
        self.scrub.check()?;
        let value = self.writer.lock().query_row(select, [self.name], |row| row.get(0));
        value.map_err(|error| store_error(&error, &self.location))
    }

    fn begin_at(&self, from: Offset, to: Offset) -> Result<(), TableError> {
        self.scrub.check()?;
        let writer = self.writer.lock();
        roll_back(&writer);
        self.log_limit.lock().apply(&writer);
        let begin = || {
            writer.prepare_cached("begin immediate")?.execute([])?;
            self.sum.iter().try_for_each(|sum| sum.load(&writer))?;
            let update =
                "update catga_progress set position = ?1 where name = ?2 and position = ?3";
            writer.prepare_cached(update)?.execute((to.0 as i64, self.name, from.0 as i64))
        };
        let error = match begin() {
            Ok(1) => return Ok(()),
            Ok(_) => TableError::Fenced,
            Err(error) => store_error(&error, &self.location),
        };
        roll_back(&writer);
        Err(error)
    }

    fn run_all(&self, statements: &[Statement]) -> Result<(), TableError> {
        let mut writer = self.writer.lock();
        let timer = StatementTimer::start(&mut writer, self.statement_timeout);
        let timer = timer.map_err(|error| store_error(&error, &self.location))?;
        let mut prepared = Statements::new(timer.connection);
        for (index, statement) in statements.iter().enumerate() {
            timer.begin(index);
            if let Err(error) = prepared.run(statement) {
                drop(prepared);
                drop(timer);
                roll_back(&writer);
                return Err(statement_error(&error, index, &self.location));
            }
        }
        Ok(())
    }

    fn commit_all(&self, notes: &[(&str, Vec<u8>)]) -> Result<(), TableError> {
        let writer = self.writer.lock();
        let commit = || {
            for (name, value) in notes {
                writer
                    .prepare_cached("replace into catga_notes values (?1, ?2)")?
                    .execute((name, value))?;
            }
            self.sum.iter().try_for_each(|sum| sum.store(&writer))?;
            writer.prepare_cached("commit")?.execute([])
        };
        commit().map(drop).map_err(|error| {
            roll_back(&writer);
            store_error(&error, &self.location)
        })
    }

    /// Syncs the log file directly, since a checkpoint would wait for queries. A committed transaction is in the log
    /// or in the synced database. Closing the file is safe: SQLite holds no lock on the log.
    fn sync_log(&self) -> Result<(), TableError> {
        self.scrub.check()?;
        let Some(log) = self.location.log() else { return Ok(()) };
        match OpenOptions::new().write(true).open(&log).and_then(|file| file.sync_all()) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(TableError::Unavailable(format!("cannot sync {}: {error}", log.display())))
            }
            _ => Ok(()),
        }
    }

    fn read(&self, query: &TableQuery, cancelled: &Cancelled) -> Result<RowSet, TableError> {
        self.scrub.check()?;
        let idle = self.readers.lock().pop();
        let mut reader = match idle {
            Some(reader) => reader,
            None => {
                self.location.reader().map_err(|error| query::not_open(&error, &self.location))?
            }
        };
        let result = query::run(&mut reader, query, cancelled, &self.location);
        self.readers.lock().push(reader);
        result.inspect_err(|error| self.scrub.note(error))
    }
}

impl TableStore for SqliteStore {
    fn position(&self) -> TableFuture<'_, Result<Offset, TableError>> {
        let position = self.progress("select position from catga_progress where name = ?1");
        Box::pin(ready(position.map(|position| Offset(position.try_into().unwrap_or_default()))))
    }

    fn begin(&self, from: Offset, to: Offset) -> TableFuture<'_, Result<(), TableError>> {
        Box::pin(ready(self.begin_at(from, to).inspect_err(|error| self.scrub.suspect(error))))
    }

    fn run<'a>(&'a self, statements: &'a [Statement]) -> TableFuture<'a, Result<(), TableError>> {
        Box::pin(ready(self.run_all(statements).inspect_err(|error| self.scrub.suspect(error))))
    }

    fn commit(&self) -> TableFuture<'_, Result<(), TableError>> {
        self.commit_with(&[])
    }

    fn keeps_notes(&self) -> bool {
        true
    }

    fn commit_with<'a>(
        &'a self,
        notes: &'a [(&'static str, Vec<u8>)],
    ) -> TableFuture<'a, Result<(), TableError>> {
        Box::pin(ready(self.commit_all(notes).inspect_err(|error| self.scrub.suspect(error))))
    }

    fn note(&self, name: &'static str) -> TableFuture<'_, Result<Option<Vec<u8>>, TableError>> {
        let select = "select value from catga_notes where name = ?1";
        let value = self.writer.lock().query_row(select, [name], |row| row.get(0)).optional();
        Box::pin(ready(value.map_err(|error| store_error(&error, &self.location))))
    }

    fn foreign_change(&self) -> TableFuture<'_, Result<Option<String>, TableError>> {
        let change = match self.location {
            Location::File(_) => {
                Definitions::of(&self.writer.lock()).map(|found| self.declared.change(&found))
            }
            Location::Memory(_) => Ok(None),
        };
        Box::pin(ready(change.map_err(|error| store_error(&error, &self.location))))
    }

    fn written_outside(&self) -> Vec<String> {
        self.attached.clone()
    }

    fn file_bytes(&self) -> Option<u64> {
        Some(self.location.bytes()? + self.location.log_bytes())
    }

    fn prepare(&self, sql: &'static str) -> TableFuture<'_, Result<(), TableError>> {
        let prepared = self.writer.lock().prepare_cached(sql).map(drop);
        Box::pin(ready(prepared.map_err(|error| store_error(&error, &self.location))))
    }

    fn sync(&self) -> TableFuture<'_, Result<(), TableError>> {
        Box::pin(ready(self.sync_log()))
    }

    fn write_copy(&self, copy: &Path) -> Result<(), TableError> {
        self.scrub.check()?;
        copies::write(&self.location, copy).inspect_err(|error| self.scrub.note(error))
    }

    fn query<'a>(
        &'a self,
        query: &'a TableQuery,
        cancelled: &'a Cancelled,
    ) -> TableFuture<'a, Result<RowSet, TableError>> {
        Box::pin(ready(self.read(query, cancelled)))
    }
}

impl Drop for SqliteStore {
    fn drop(&mut self) {
        self.log_limit.get_mut().close();
        let writer = self.writer.get_mut();
        roll_back(writer);
        if is_sealed(&self.location, self.sum.as_ref())
            && let Err(error) = checksum::seal(writer)
        {
            tracing::warn!(table = self.name, %error, "cannot store the checksum of a table");
        }
    }
}

impl fmt::Debug for SqliteStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SqliteStore")
            .field("table", &self.name)
            .field("location", &self.location)
            .finish_non_exhaustive()
    }
}

/// True if the database gets a checksum where it lacks one. Without a running `sum`, that reads all rows at each stop.
fn is_sealed(location: &Location, sum: Option<&RunningSum>) -> bool {
    matches!(location, Location::File(_)) && (sum.is_some() || !location.is_large())
}

/// A database in memory that has only what `schema` creates.
fn fresh_database(schema: &str) -> Result<Connection> {
    let fresh = Connection::open_in_memory()?;
    // The schema may fill and index a large table, and there may be no directory for temporary files.
    fresh.execute_batch("pragma temp_store = memory")?;
    fresh.execute_batch(&format!("{WRITER_CACHE}; begin; {CREATE_PROGRESS}; {schema}"))?;
    Ok(fresh)
}

/// Ends the transaction, if there is one.
fn roll_back(writer: &Connection) {
    if !writer.is_autocommit()
        && let Err(error) = writer.execute_batch("rollback")
    {
        // The next transaction fails, and is retried.
        tracing::warn!(%error, "cannot roll back a transaction of a table");
    }
}
