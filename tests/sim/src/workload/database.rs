//! The tables of one machine: SQLite in memory, whose committed transactions outlive the process.
//!
//! A start replays them into a new database. A power cut loses some of those that were not synced. No transaction
//! commits while the disk of the machine is full.

mod copies;

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::Arc;

use catga::history::Offset;
use catga::tables::{
    SqlValue, Statement, TableBackend, TableCopies, TableError, TablePlace, TableStore,
};
use catga_host::{Files, Host};
use catga_sqlite::Sqlite;
use catga_testkit::VirtualHost;
use catga_vocabulary::{Cancelled, RowSet, TableFuture, TableQuery};
use parking_lot::Mutex;

pub(crate) use self::copies::CopiedTables;
use super::coverage::Case;
use super::releases::TABLE;
use super::world::World;

/// The free space that a transaction needs: two pages of SQLite, for its rows and its position.
const TRANSACTION_BYTES: u64 = 8192;

type Notes = Vec<(&'static str, Vec<u8>)>;

#[derive(Clone, Default)]
struct Transaction {
    from: Offset,
    to: Offset,
    statements: Vec<Statement>,
    notes: Notes,
}

#[derive(Default)]
struct TableFile {
    committed: Vec<Transaction>,
    /// How many of them survive a power cut.
    synced: usize,
}

/// The name, the version and the rebuild of a table, and the incarnation of its journal.
type FileName = (&'static str, u32, u32, u64);

fn file_name(place: &TablePlace) -> FileName {
    (place.name, place.version, place.rebuild, place.incarnation)
}

#[derive(Clone)]
pub(crate) struct Database {
    world: Arc<World>,
    host: Arc<VirtualHost>,
    files: Arc<Mutex<BTreeMap<FileName, TableFile>>>,
}

impl Database {
    /// Creates an empty database on the machine `host`.
    pub(crate) fn new(world: &Arc<World>, host: &Arc<VirtualHost>) -> Self {
        Self { world: Arc::clone(world), host: Arc::clone(host), files: Arc::default() }
    }

    pub(crate) fn power_cut(&self) {
        for file in self.files.lock().values_mut() {
            let lost = self.host.random() as usize % (file.committed.len() - file.synced + 1);
            file.synced = file.committed.len() - lost;
            file.committed.truncate(file.synced);
            self.world.count(Case::LostRows, lost);
        }
    }

    pub(crate) fn wipe(&self) {
        self.files.lock().clear();
    }

    /// Opens a new database with the `committed` transactions.
    async fn replay(
        &self,
        place: &TablePlace,
        committed: &[Transaction],
    ) -> Result<Arc<dyn TableStore>, TableError> {
        let rows = Sqlite.open(TablePlace::new(place.name, place.version, 0, place.schema)).await?;
        for transaction in committed {
            store(&*rows, transaction).await?;
        }
        let (database, name) = (self.clone(), file_name(place));
        Ok(Arc::new(Store { database, name, rows, open: Mutex::default() }))
    }

    fn check_space(&self) -> Result<(), TableError> {
        let free = self.host.disk().space(Path::new("/")).expect("each disk has a root");
        if free < TRANSACTION_BYTES {
            return Err(TableError::Unavailable("the disk is full".to_owned()));
        }
        Ok(())
    }

    /// Takes the time of a call, so that tables lag behind the journal.
    async fn delay(&self) {
        self.host.sleep(self.world.bank.draw_time(0..8)).await;
    }
}

impl TableBackend for Database {
    fn open(&self, place: TablePlace) -> TableFuture<'_, Result<Arc<dyn TableStore>, TableError>> {
        Box::pin(async move {
            let committed =
                self.files.lock().entry(file_name(&place)).or_default().committed.clone();
            self.replay(&place, &committed).await
        })
    }

    fn stored<'a>(
        &'a self,
        place: &'a TablePlace,
    ) -> TableFuture<'a, Result<Vec<TablePlace>, TableError>> {
        let mut places = Vec::new();
        for &(name, version, rebuild, incarnation) in self.files.lock().keys() {
            if name == place.name && incarnation == place.incarnation {
                let mut stored = place.clone();
                stored.version = version;
                stored.rebuild = rebuild;
                places.push(stored);
            }
        }
        Box::pin(std::future::ready(Ok(places)))
    }

    fn copies(&self) -> Option<&dyn TableCopies> {
        Some(self)
    }
}

async fn store(rows: &dyn TableStore, transaction: &Transaction) -> Result<(), TableError> {
    rows.begin(transaction.from, transaction.to).await?;
    rows.run(&transaction.statements).await?;
    rows.commit_with(&transaction.notes).await
}

/// Runs a transaction in SQLite only at its commit: an open one would block the queries, and so the only thread.
struct Store {
    database: Database,
    name: FileName,
    rows: Arc<dyn TableStore>,
    open: Mutex<Transaction>,
}

impl Store {
    fn file<T>(&self, access: impl FnOnce(&mut TableFile) -> T) -> T {
        access(self.database.files.lock().entry(self.name).or_default())
    }

    fn rejects(&self, statement: &Statement) -> bool {
        let is_picked = |token: i64| self.database.world.rejects(token as u64);
        self.name.0 == TABLE
            && matches!(statement.values[0], SqlValue::Integer(it) if is_picked(it))
    }
}

impl TableStore for Store {
    fn position(&self) -> TableFuture<'_, Result<Offset, TableError>> {
        self.rows.position()
    }

    fn begin(&self, from: Offset, to: Offset) -> TableFuture<'_, Result<(), TableError>> {
        Box::pin(async move {
            *self.open.lock() = Transaction { from, to, ..Transaction::default() };
            if self.rows.position().await? == from { Ok(()) } else { Err(TableError::Fenced) }
        })
    }

    fn run<'a>(&'a self, statements: &'a [Statement]) -> TableFuture<'a, Result<(), TableError>> {
        self.open.lock().statements.extend_from_slice(statements);
        let rejected = statements.iter().position(|statement| self.rejects(statement));
        let error = |index| TableError::Statement { index, reason: "a check fails".to_owned() };
        Box::pin(std::future::ready(rejected.map(error).map_or(Ok(()), Err)))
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
        Box::pin(async move {
            let open = std::mem::take(&mut *self.open.lock());
            let transaction = Transaction { notes: notes.to_vec(), ..open };
            self.database.delay().await;
            self.database.check_space()?;
            store(&*self.rows, &transaction).await?;
            self.file(|file| file.committed.push(transaction));
            Ok(())
        })
    }

    fn note(&self, name: &'static str) -> TableFuture<'_, Result<Option<Vec<u8>>, TableError>> {
        self.rows.note(name)
    }

    fn sync(&self) -> TableFuture<'_, Result<(), TableError>> {
        Box::pin(async {
            let committed = self.file(|file| file.committed.len());
            self.database.delay().await;
            self.file(|file| file.synced = file.synced.max(committed));
            Ok(())
        })
    }

    fn write_copy(&self, copy: &Path) -> Result<(), TableError> {
        self.database.write_copy(self.file(|file| file.committed.clone()), copy)
    }

    fn query<'a>(
        &'a self,
        query: &'a TableQuery,
        cancelled: &'a Cancelled,
    ) -> TableFuture<'a, Result<RowSet, TableError>> {
        self.rows.query(query, cancelled)
    }
}

impl fmt::Debug for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Database").finish_non_exhaustive()
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Store").field(&self.name).finish()
    }
}
