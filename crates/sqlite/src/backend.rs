use std::future::ready;
use std::sync::Arc;

use catga_vocabulary::{
    TableBackend, TableCopies, TableError, TableFuture, TablePlace, TableStore,
};

use crate::files::TableFiles;
use crate::location::Location;
use crate::store::SqliteStore;

/// Stores each table in an SQLite database of its own, in the directory `tables` of the node's data. A node without
/// data on disk has them in memory.
///
/// The file of the table `sales` is `sales.VERSION-INCARNATION.db`, and that of its second rebuild
/// `sales.VERSION-INCARNATION-2.db`. It may be removed while the node is stopped: the next start makes it again. A
/// damaged file is replaced at the start, and kept as `….damaged`.
///
/// Temporary tables and attached files are not available after a restart. A file of up to 16 MiB is checked against its
/// checksum at the start, and each file in the background. Rows that another program changes count as corrupt, unless
/// its transaction also runs `delete from catga_checksum`.
///
/// The file of a former version stays for a week. Keep a file that has folded forgotten events, since no start can make
/// it again. In a large table, prefer keys that ascend: scattered keys write a page of the file for each row.
///
/// A program links only one SQLite, so this crate accepts any rusqlite from 0.39 to 0.44. That fits sqlx 0.9, but not
/// 0.8.
///
/// Folds sort in memory. Large sorts of a query use files in `SQLITE_TMPDIR`, `TMPDIR`, a temporary directory of the
/// system or the working directory. If none is writable, all SQLite connections of the process use `tables`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sqlite;

impl TableBackend for Sqlite {
    fn open(&self, place: TablePlace) -> TableFuture<'_, Result<Arc<dyn TableStore>, TableError>> {
        Box::pin(ready(open(&place).map(|store| Arc::new(store) as Arc<dyn TableStore>)))
    }

    fn stored<'a>(
        &'a self,
        place: &'a TablePlace,
    ) -> TableFuture<'a, Result<Vec<TablePlace>, TableError>> {
        Box::pin(ready(stored(place)))
    }

    fn copies(&self) -> Option<&dyn TableCopies> {
        Some(self)
    }
}

fn stored(place: &TablePlace) -> Result<Vec<TablePlace>, TableError> {
    let Some(dir) = &place.dir else { return Ok(Vec::new()) };
    let files = TableFiles::new(dir, place);
    files.create_dir()?;
    let mut places = files.list()?;
    places.retain(|other| other.incarnation == place.incarnation);
    Ok(places)
}

fn open(place: &TablePlace) -> Result<SqliteStore, TableError> {
    let Some(dir) = &place.dir else {
        return SqliteStore::open(Location::in_memory(), place);
    };
    let files = TableFiles::new(dir, place);
    files.create_dir()?;
    let path = files.path();
    let store = match SqliteStore::open(Location::File(path.clone()), place) {
        Err(TableError::Damaged(reason)) => {
            let file = path.display();
            tracing::warn!(%file, reason, "replacing a damaged table: all events are folded again");
            files.set_aside()?;
            SqliteStore::open(Location::File(path), place)?
        }
        opened => opened?,
    };
    // An empty table supersedes nothing: the start that has created it may have been refused.
    if store.has_folded()? {
        files.remove_superseded(store.created_ms()?, place.now_ms);
    }
    Ok(store)
}
