use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rusqlite::{Connection, OpenFlags, Result};

/// Where a database is, for all of its connections.
#[derive(Clone, Debug)]
pub(crate) enum Location {
    File(PathBuf),
    /// The URI of a database in memory, which ends with its last connection.
    Memory(String),
}

/// How long a connection waits for another one. In a file only the checkpoint of a closing connection and the
/// recovery after a crash exclude others; in memory each transaction does.
pub(crate) const BUSY_WAIT: Duration = Duration::from_secs(5);

/// The capacity of a connection's prepared statement cache.
const STATEMENTS: usize = 128;

/// `wal`: queries and the transaction do not wait for each other.
///
/// `synchronous = normal`: a transaction is not synced, the log is synced before it is copied into the database, and
/// the database before the log is used again ("Pager", "sqlite3WalCheckpoint" in sqlite3.c; <https://www.sqlite.org/pragma.html#pragma_synchronous>).
/// So the newest transactions may be lost in a power failure, rows and position together, and their events are
/// folded again. `full` would sync for each transaction to no advantage; with `off` the database could be damaged.
///
/// `wal_autocheckpoint` and `journal_size_limit`: see [`LogLimit`](crate::log_limit::LogLimit).
const FILE: &str = "pragma journal_mode = wal; pragma synchronous = normal; \
                    pragma wal_autocheckpoint = 0; pragma journal_size_limit = 8388608;";

/// Up to this size, all rows of a database are read when it is opened or closed.
const SMALL_BYTES: u64 = 16 << 20;

/// A database in memory has no `wal`.
const MEMORY: &str = "pragma journal_mode = memory; pragma synchronous = off;";

impl Location {
    /// A new database in memory, which several connections can use (memdb.c in sqlite3.c).
    pub(crate) fn in_memory() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        Self::Memory(format!("file:/catga-table-{number}?vfs=memdb"))
    }

    /// Opens the connection that writes. It creates the database if it does not exist.
    pub(crate) fn writer(&self) -> Result<Connection> {
        let connection = self.connect()?;
        connection.execute_batch(match self {
            Self::File(_) => FILE,
            Self::Memory(_) => MEMORY,
        })?;
        Ok(connection)
    }

    /// Opens a connection for queries, which cannot write.
    pub(crate) fn reader(&self) -> Result<Connection> {
        let connection = self.connect()?;
        connection.execute_batch("pragma query_only = on;")?;
        Ok(connection)
    }

    fn connect(&self) -> Result<Connection> {
        // A connection is used by one thread at a time.
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE
            | OpenFlags::SQLITE_OPEN_CREATE
            | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let connection = match self {
            Self::File(path) => Connection::open_with_flags(path, flags)?,
            Self::Memory(uri) => {
                Connection::open_with_flags(uri, flags | OpenFlags::SQLITE_OPEN_URI)?
            }
        };
        connection.busy_timeout(BUSY_WAIT)?;
        // On macOS, a plain sync leaves the data in the drive's cache. Any connection may run a checkpoint.
        connection.execute_batch("pragma fullfsync = on;")?;
        connection.set_prepared_statement_cache_capacity(STATEMENTS);
        Ok(connection)
    }

    /// The path of the write-ahead log; none in memory.
    pub(crate) fn log(&self) -> Option<PathBuf> {
        self.beside("-wal")
    }

    /// The path of the database with `suffix`; none in memory.
    pub(crate) fn beside(&self, suffix: &str) -> Option<PathBuf> {
        let Self::File(path) = self else { return None };
        let mut beside = path.clone().into_os_string();
        beside.push(suffix);
        Some(beside.into())
    }

    /// The length of the database without its log; none if it has no file.
    pub(crate) fn bytes(&self) -> Option<u64> {
        Some(self.beside("")?.metadata().ok()?.len())
    }

    pub(crate) fn log_bytes(&self) -> u64 {
        self.log().and_then(|log| log.metadata().ok()).map_or(0, |log| log.len())
    }

    /// True if reading all rows would delay a start or a stop.
    pub(crate) fn is_large(&self) -> bool {
        self.bytes() > Some(SMALL_BYTES)
    }

    /// Names the database in errors.
    pub(crate) fn name(&self) -> String {
        match self {
            Self::File(path) => path.display().to_string(),
            Self::Memory(_) => "the database in memory".to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_connection_syncs_through_the_cache_of_the_drive() {
        let dir = tempfile::tempdir().expect("a directory");
        let location = Location::File(dir.path().join("a.db"));
        for connection in [location.writer(), location.reader()] {
            let is_on =
                connection.expect("open").query_row("pragma fullfsync", [], |row| row.get(0));
            assert_eq!(is_on, Ok(true));
        }
    }
}
