use std::fmt;
use std::future::poll_fn;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};
use std::time::Duration;

use super::sql::{check_query, schema_hash};
use crate::{Offset, RowSet, SqlValue, Statement, TableCopies};

/// A boxed future, as the ports of tables return it.
pub type TableFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A kind of database that can store tables.
pub trait TableBackend: fmt::Debug + Send + Sync + 'static {
    /// Opens the table at `place`, and creates it from its schema if it does not exist. May block: it is called on
    /// a thread of its own.
    ///
    /// # Errors
    /// When the database cannot be opened, its rows were made by [another schema](TableError::OtherSchema), or
    /// the schema is invalid.
    fn open(&self, place: TablePlace) -> TableFuture<'_, Result<Arc<dyn TableStore>, TableError>>;

    /// Lists the stored tables that differ from `place` at most in their version and their
    /// [`rebuild`](TablePlace::rebuild). May block, as [`open`](Self::open).
    ///
    /// # Errors
    /// When the database cannot be read, or has the table at `place` with another schema.
    fn stored<'a>(
        &'a self,
        place: &'a TablePlace,
    ) -> TableFuture<'a, Result<Vec<TablePlace>, TableError>> {
        let _ = place;
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    /// Copies its tables. Without that, they are in no backup, and no node fetches them from a member.
    fn copies(&self) -> Option<&dyn TableCopies> {
        None
    }
}

/// Stores the rows of one table, with the offset up to which events are folded into them.
///
/// Its methods may block, and are called on threads of their own.
///
/// # Contract
/// 1. *One transaction.* The statements between [`begin`](Self::begin) and [`commit`](Self::commit), and the
///    position, are stored together or not at all, also if the process or the machine stops.
/// 2. *A fence.* Of two writers that begin at the same position, at most one commits.
/// 3. *A lost tail.* After a power failure the newest transactions may be missing, but none from before a
///    [`sync`](Self::sync). Their events are folded again.
/// 4. *A failed call* ends the transaction, and leaves nothing of it.
/// 5. A [`query`](Self::query) sees the rows of whole transactions, and all that were committed before it began.
///    Queries may run at once, beside a transaction. They write nothing.
/// 6. *Several writers.* Nodes may share a database. The position then moves without this store. It goes back only
///    if the database has lost its newest transactions.
/// 7. *Notes.* A store that [keeps notes](Self::keeps_notes) stores them in the transaction, like rows. They say which
///    journal and which folds the rows came from, and which effects the rows lack.
pub trait TableStore: fmt::Debug + Send + Sync + 'static {
    /// The offset up to which events are folded, as of the last commit.
    ///
    /// # Errors
    /// When it cannot be read.
    fn position(&self) -> TableFuture<'_, Result<Offset, TableError>>;

    /// Begins a transaction that moves the position from `from` to `to`. It replaces one that was not committed.
    /// The two may be equal.
    ///
    /// # Errors
    /// [`Fenced`](TableError::Fenced) if the position is not `from`.
    fn begin(&self, from: Offset, to: Offset) -> TableFuture<'_, Result<(), TableError>>;

    /// Runs `statements` in order, in the transaction.
    ///
    /// # Errors
    /// [`Statement`](TableError::Statement) if one is invalid.
    fn run<'a>(&'a self, statements: &'a [Statement]) -> TableFuture<'a, Result<(), TableError>>;

    /// Commits the transaction.
    ///
    /// # Errors
    /// When the commit fails. Nothing is stored then, unless the connection was lost during the call: check
    /// [`position`](Self::position) later.
    fn commit(&self) -> TableFuture<'_, Result<(), TableError>>;

    /// True if the store implements [`commit_with`](Self::commit_with) and [`note`](Self::note). Otherwise its table has
    /// no dead letters: a failed statement stops it.
    fn keeps_notes(&self) -> bool {
        false
    }

    /// Commits the transaction together with `notes`, each of which replaces the note of its name.
    ///
    /// # Errors
    /// As for [`commit`](Self::commit).
    fn commit_with<'a>(
        &'a self,
        notes: &'a [(&'static str, Vec<u8>)],
    ) -> TableFuture<'a, Result<(), TableError>> {
        let _ = notes;
        self.commit()
    }

    /// Reads the note `name`, as of the last commit. A transaction that has begun stays open.
    ///
    /// # Errors
    /// When it cannot be read.
    fn note(&self, name: &'static str) -> TableFuture<'_, Result<Option<Vec<u8>>, TableError>> {
        let _ = name;
        Box::pin(std::future::ready(Ok(None)))
    }

    /// Says how another program has changed the rows, and how an operator accepts that; none if no change is known.
    /// It is called outside of a transaction.
    ///
    /// # Errors
    /// When that cannot be read.
    fn foreign_change(&self) -> TableFuture<'_, Result<Option<String>, TableError>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// The names of what the statements so far can write outside of the table's own place. A rebuild does not empty that.
    fn written_outside(&self) -> Vec<String> {
        Vec::new()
    }

    /// The size of its files on this node; none if it has no such files. It must not wait for the database.
    fn file_bytes(&self) -> Option<u64> {
        None
    }

    /// Checks the statement `sql` against the schema without running it, outside of a transaction.
    ///
    /// # Errors
    /// [`Statement`](TableError::Statement) if it can never run.
    fn prepare(&self, sql: &'static str) -> TableFuture<'_, Result<(), TableError>> {
        let _ = sql;
        Box::pin(std::future::ready(Ok(())))
    }

    /// Makes all committed transactions survive a power failure. It may run beside a transaction. A node calls it
    /// before their events are forgotten.
    ///
    /// The default does nothing, which suits a store whose commits are durable.
    ///
    /// # Errors
    /// When they cannot be synced.
    fn sync(&self) -> TableFuture<'_, Result<(), TableError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Writes the table to the new file `copy`, and verifies that. Called only if its backend has
    /// [`copies`](TableBackend::copies).
    ///
    /// # Errors
    /// When the table is damaged, or the file cannot be written.
    fn write_copy(&self, copy: &Path) -> Result<(), TableError> {
        Err(TableError::Settings(format!("its database cannot write {}", copy.display())))
    }

    /// Returns the rows of `query`. Once `cancelled`, it ends early with an unspecified result.
    ///
    /// # Errors
    /// [`Statement`](TableError::Statement) if it is invalid, [`TooLarge`](TableError::TooLarge) if its result
    /// exceeds [`ROWS_MAX`](RowSet::ROWS_MAX) or [`BYTES_MAX`](RowSet::BYTES_MAX) and may not be
    /// [`partial`](TableQuery::partial).
    fn query<'a>(
        &'a self,
        query: &'a TableQuery,
        cancelled: &'a Cancelled,
    ) -> TableFuture<'a, Result<RowSet, TableError>>;
}

/// The identity, the schema and the location of a table.
///
/// Each version of a table, each rebuild of a version and each incarnation of the journal has its own place, which is
/// filled alongside the old ones.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TablePlace {
    /// The name of the table: lowercase letters, digits, `-` and `_`.
    pub name: &'static str,
    /// The version of its folds and its schema.
    pub version: u32,
    /// How often this version was rebuilt, as after a change of a fold.
    pub rebuild: u32,
    /// The incarnation of the journal.
    pub incarnation: u64,
    /// The statements that create it.
    pub schema: &'static str,
    /// The directory for its file. None if the journal is in memory; the table is then lost with the journal.
    pub dir: Option<PathBuf>,
    /// The wall-clock time in milliseconds since the Unix epoch.
    pub now_ms: u64,
    /// The time after which a statement of a fold fails with [`Statement`](TableError::Statement).
    pub statement_timeout: Duration,
}

impl TablePlace {
    /// The place of a table in memory.
    pub fn new(name: &'static str, version: u32, incarnation: u64, schema: &'static str) -> Self {
        Self {
            name,
            version,
            rebuild: 0,
            incarnation,
            schema,
            dir: None,
            now_ms: 0,
            statement_timeout: Duration::MAX,
        }
    }

    /// A hash of the schema. Comments, blanks and line ends do not change it.
    pub fn schema_hash(&self) -> u64 {
        schema_hash(self.schema)
    }
}

/// A query with its values.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct TableQuery {
    /// The text, in which `$1` is the first value.
    pub sql: String,
    /// The values.
    pub params: Vec<SqlValue>,
    /// True if only the first row is wanted.
    pub first: bool,
    /// True if a result that exceeds a limit of [`RowSet`] is no error. It then ends as the failed
    /// [`push`](RowSet::push) has left it.
    pub partial: bool,
}

impl TableQuery {
    /// A query for all rows.
    pub fn new(sql: impl Into<String>, params: Vec<SqlValue>) -> Self {
        Self { sql: sql.into(), params, first: false, partial: false }
    }

    /// Checks that this is one statement that reads rows, with a placeholder for each value.
    ///
    /// # Errors
    /// What is wrong, and how to write it.
    pub fn check(&self) -> Result<(), &'static str> {
        check_query(&self.sql, self.params.len())
    }
}

/// Signals to a running query that its caller has cancelled it.
#[derive(Clone, Debug, Default)]
pub struct Cancelled(Arc<Cancellation>);

#[derive(Debug, Default)]
struct Cancellation {
    is_cancelled: AtomicBool,
    /// The waker of the task that waits for the cancellation.
    waker: Mutex<Option<Waker>>,
}

impl Cancelled {
    /// Ends the query.
    pub fn cancel(&self) {
        self.0.is_cancelled.store(true, Ordering::Release);
        let waker = self.waker().take();
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// True once [`cancel`](Self::cancel) was called.
    pub fn is_cancelled(&self) -> bool {
        self.0.is_cancelled.load(Ordering::Acquire)
    }

    /// Waits until [`cancel`](Self::cancel) is called. Only the task that runs the query may wait.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub async fn wait(&self) {
        poll_fn(|cx| {
            // Store the waker before the check, so that a concurrent `cancel` is not missed.
            *self.waker() = Some(cx.waker().clone());
            if self.is_cancelled() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    fn waker(&self) -> MutexGuard<'_, Option<Waker>> {
        self.0.waker.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Why the database of a table has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TableError {
    /// The settings of the database are invalid, such as its URL.
    Settings(String),
    /// A statement is invalid or breaks a constraint. It fails each time.
    Statement {
        /// Its index among those of the call.
        index: usize,
        /// The error of the database.
        reason: String,
    },
    /// The schema is invalid.
    Schema(String),
    /// The rows were made by another schema under the same version.
    OtherSchema,
    /// Another process has moved the position, such as another node that shares the database.
    Fenced,
    /// The result of a query exceeds this limit.
    TooLarge(String),
    /// The database cannot be used now, as when its disk is full. A retry may succeed.
    Unavailable(String),
    /// The database is damaged. It must be removed, and is then made again.
    Damaged(String),
}

impl fmt::Display for TableError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Settings(reason) | Self::Statement { reason, .. } | Self::Unavailable(reason) => {
                f.write_str(reason)
            }
            Self::Schema(reason) => write!(f, "its schema is invalid: {reason}"),
            Self::OtherSchema => {
                f.write_str("its rows were made by another schema: raise its version")
            }
            Self::Fenced => {
                f.write_str("another process writes to this table's database: stop that process")
            }
            Self::TooLarge(limit) => {
                write!(f, "the result has more than {limit}: use `limit`, or read it in parts")
            }
            Self::Damaged(reason) => write!(f, "its database is damaged: {reason}"),
        }
    }
}

impl std::error::Error for TableError {}
