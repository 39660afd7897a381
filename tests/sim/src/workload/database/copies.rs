//! The copies of simulated tables. The file of a copy has only its number, and the world keeps its transactions. So the
//! file takes the real way through backups and between members.

use std::io;
use std::path::Path;
use std::sync::Arc;

use catga::tables::{TableCopies, TableError, TablePlace, TableStore};
use catga_host::{Files, Open};
use catga_journal::WholeBackup;
use futures_util::FutureExt;
use parking_lot::Mutex;

use super::{Database, TableFile, Transaction, file_name};
use crate::workload::coverage::Case;

/// The transactions of each copy that a machine has written.
#[derive(Default)]
pub(crate) struct CopiedTables(Mutex<Vec<Vec<Transaction>>>);

impl Database {
    pub(super) fn write_copy(
        &self,
        committed: Vec<Transaction>,
        path: &Path,
    ) -> Result<(), TableError> {
        let mut all = self.world.copied_tables.0.lock();
        let bytes = encode(all.len() as u64);
        all.push(committed);
        let file = self.host.disk().open(path, Open::Create).map_err(unavailable)?;
        file.write_at(&bytes, 0).map_err(unavailable)
    }

    fn read_copy(&self, path: &Path) -> Result<Vec<Transaction>, TableError> {
        let file = self.host.disk().open(path, Open::Read).map_err(unavailable)?;
        let mut bytes = vec![0; file.len().map_err(unavailable)? as usize];
        file.read_at(&mut bytes, 0).map_err(unavailable)?;
        let number = bytes.first_chunk().map(|first| u64::from_le_bytes(*first));
        let number = number.filter(|number| encode(*number) == bytes);
        let number = number.ok_or_else(|| TableError::Damaged("it is no copy".to_owned()))?;
        Ok(self.world.copied_tables.0.lock()[number as usize].clone())
    }
}

impl TableCopies for Database {
    fn open_copy(
        &self,
        place: &TablePlace,
        copy: &Path,
    ) -> Result<Arc<dyn TableStore>, TableError> {
        let committed = self.read_copy(copy)?;
        self.replay(place, &committed).now_or_never().expect("SQLite answers at once")
    }

    fn adopt_copy(&self, place: &TablePlace, copy: &Path) -> Result<(), TableError> {
        let committed = self.read_copy(copy)?;
        self.host.disk().remove(copy).map_err(unavailable)?;
        let file = TableFile { synced: committed.len(), committed };
        self.files.lock().insert(file_name(place), file);
        let is_restored = copy.parent().is_some_and(|dir| dir.ends_with(WholeBackup::VIEWS_DIR));
        self.world.count(if is_restored { Case::RestoredTable } else { Case::FetchedTable }, 1);
        Ok(())
    }
}

/// The complement reveals an incomplete file.
fn encode(number: u64) -> Vec<u8> {
    [number, !number].map(u64::to_le_bytes).concat()
}

fn unavailable(error: io::Error) -> TableError {
    TableError::Unavailable(error.to_string())
}
