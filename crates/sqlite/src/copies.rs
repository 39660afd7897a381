//! Copies tables page for page, so that the unchanged parts of two copies are equal.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::Arc;

use catga_vocabulary::{TableCopies, TableError, TablePlace, TableStore};
use rusqlite::Connection;
use rusqlite::backup::{Backup, StepResult};

use crate::error::store_error;
use crate::files::{TableFiles, unavailable};
use crate::location::Location;
use crate::store::SqliteStore;
use crate::{Sqlite, checksum};

/// The pages between two syncs of a copy, 16 MiB. More unwritten data could delay the syncs of the journal.
const STEP_PAGES: i32 = 4096;

impl TableCopies for Sqlite {
    fn open_copy(
        &self,
        place: &TablePlace,
        copy: &Path,
    ) -> Result<Arc<dyn TableStore>, TableError> {
        let location = Location::File(copy.to_owned());
        verify(copy).map_err(|error| store_error(&error, &location))?;
        Ok(Arc::new(SqliteStore::open(location, place)?))
    }

    fn adopt_copy(&self, place: &TablePlace, copy: &Path) -> Result<(), TableError> {
        let in_memory = || TableError::Settings("a table in memory has no file".to_owned());
        let path = TableFiles::new(place.dir.as_deref().ok_or_else(in_memory)?, place).path();
        // The copy would lose the transactions in its log, or be damaged by those of the former table.
        for database in [copy, &path] {
            if let Some(log) = Location::File(database.to_owned()).log().filter(|log| log.exists())
            {
                let why = "another process has the database open, or the disk is full";
                return Err(unavailable(&log, &io::Error::other(why)));
            }
        }
        move_file(copy, &path).map_err(|error| unavailable(&path, &error))
    }
}

/// Writes `table` to the new file `copy`, and verifies that.
pub(crate) fn write(table: &Location, copy: &Path) -> Result<(), TableError> {
    copy_pages(table, copy)?;
    verify(copy).map_err(|error| store_error(&error, table))
}

fn copy_pages(table: &Location, copy: &Path) -> Result<(), TableError> {
    let failed = |error| store_error(&error, table);
    let file = File::create_new(copy).map_err(|error| unavailable(copy, &error))?;
    let mut target = Connection::open(copy).map_err(failed)?;
    target.execute_batch("pragma journal_mode = off; pragma synchronous = off").map_err(failed)?;
    // Without a read transaction around all steps, each fold would make the copy begin again.
    let reader = table.reader().map_err(failed)?;
    reader.execute_batch("begin").map_err(failed)?;
    reader.query_row("select count(*) from catga_progress", [], |_| Ok(())).map_err(failed)?;
    let pages = Backup::new(&reader, &mut target).map_err(failed)?;
    loop {
        let stepped = match pages.step(STEP_PAGES).map_err(failed)? {
            StepResult::Done => return Ok(()),
            StepResult::More => file.sync_data(),
            _ => Err(io::ErrorKind::ResourceBusy.into()),
        };
        stepped.map_err(|error| unavailable(copy, &error))?;
    }
}

fn verify(copy: &Path) -> rusqlite::Result<()> {
    checksum::verify(&mut Location::File(copy.to_owned()).reader()?)
}

/// Replaces `to` atomically and durably, also on another volume.
fn move_file(from: &Path, to: &Path) -> io::Result<()> {
    File::open(from)?.sync_all()?;
    match fs::rename(from, to) {
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {
            let beside = to.with_extension("new");
            fs::copy(from, &beside)?;
            File::open(&beside)?.sync_all()?;
            fs::rename(&beside, to)?;
        }
        renamed => renamed?,
    }
    // The directory of the tables may be new too.
    let mut dirs = to.ancestors().skip(1).take(2).filter(|dir| dir.is_dir());
    dirs.try_for_each(|dir| File::open(dir)?.sync_all())
}

#[cfg(test)]
mod tests {
    use catga_vocabulary::{Offset, TableBackend, TableFuture, rows};
    use futures_util::FutureExt;

    use super::*;

    fn done<T>(call: TableFuture<'_, Result<T, TableError>>) -> T {
        call.now_or_never().expect("it blocks").expect("it succeeds")
    }

    fn place(dir: &Path, incarnation: u64) -> TablePlace {
        let mut place = TablePlace::new("sales", 1, incarnation, "create table sales (sku, scan)");
        place.dir = Some(dir.to_owned());
        place
    }

    #[test]
    fn a_copy_has_only_committed_transactions_and_is_adopted_in_another_incarnation() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = done(Sqlite.open(place(dir.path(), 1)));
        let copy = dir.path().join("copy");
        // More than one step.
        let sold = rows!("insert into sales values ('tea', zeroblob(17 << 20))");
        done(store.begin(Offset(0), Offset(5)));
        done(store.run(sold.statements()));
        done(store.commit_with(&[("proof", vec![7])]));
        done(store.begin(Offset(5), Offset(6)));
        store.write_copy(&copy).expect("it does not wait for the transaction");

        let other = place(dir.path(), 2);
        let former = done(Sqlite.open(other.clone()));
        assert!(matches!(Sqlite.adopt_copy(&other, &copy), Err(TableError::Unavailable(_))));
        drop(former);
        Sqlite.adopt_copy(&other, &copy).expect("both are closed");
        let adopted = done(Sqlite.open(other));
        assert_eq!(
            (done(adopted.position()), done(adopted.note("proof"))),
            (Offset(5), Some(vec![7]))
        );
    }

    #[test]
    fn a_changed_row_is_neither_copied_nor_taken_in() {
        let dir = tempfile::tempdir().expect("a directory");
        let place = place(dir.path(), 1);
        let copy = dir.path().join("copy");
        let store = done(Sqlite.open(place.clone()));
        let other = Connection::open(dir.path().join("sales.1-1.db")).expect("opened");
        other.execute_batch("insert into sales values ('tea', null)").expect("changed");
        assert!(matches!(store.write_copy(&copy), Err(TableError::Damaged(_))));
        assert!(matches!(Sqlite.open_copy(&place, &copy), Err(TableError::Damaged(_))));
    }
}
