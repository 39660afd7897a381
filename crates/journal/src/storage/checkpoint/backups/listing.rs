//! Lists the backups, for which it reads their manifests.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::{panic, thread};

use catga_host::Files;

use super::store::BackupStore;
use super::{Backup, BackupError, Backups};

/// The most requests that a list has open at a bucket.
const READERS_MAX: usize = 16;

/// The backups by number, with an error for each manifest that cannot be read.
type Listed = BTreeMap<u64, Result<Backup, BackupError>>;

impl Backups {
    /// Lists the backups by number, oldest first, with an error for each manifest that cannot be
    /// read. Reads only the manifests; use [`verify`](Self::verify) for the pieces.
    ///
    /// # Errors
    /// When the directory does not contain backups.
    pub fn list(
        &self,
        files: &Arc<dyn Files>,
    ) -> Result<BTreeMap<u64, Result<Backup, BackupError>>, BackupError> {
        let store = BackupStore::open(files, self)?;
        read_in_turn(&store, &store.numbers()?)
    }

    /// As [`list`](Self::list), for the newest `count` backups. Also returns the number of older ones.
    ///
    /// It is for tools, and not for simulated nodes: it reads a bucket on threads that no host controls.
    #[doc(hidden)]
    pub fn list_newest(
        &self,
        files: &Arc<dyn Files>,
        count: usize,
    ) -> Result<(Listed, usize), BackupError> {
        // Without further attempts, so that a wrong address is reported soon.
        let numbers = BackupStore::open(files, self)?.numbers()?;
        let (older, newest) = numbers.split_at(numbers.len().saturating_sub(count));
        let store = BackupStore::new(files, &self.retrying())?;
        let listed = if store.is_directory() {
            read_in_turn(&store, newest)?
        } else {
            read_at_once(&store, newest)?
        };
        Ok((listed, older.len()))
    }
}

fn read_in_turn(store: &BackupStore, numbers: &[u64]) -> Result<Listed, BackupError> {
    let mut listed = Listed::new();
    for &number in numbers {
        let backup = match store.read_if_found(number) {
            Ok(Some(manifest)) => Ok(manifest.backup()),
            // A running node has removed it meanwhile.
            Ok(None) => continue,
            Err(error) if store.is_outage(&error) => return Err(error.into()),
            Err(error) => Err(error.into()),
        };
        listed.insert(number, backup);
    }
    Ok(listed)
}

fn read_at_once(store: &BackupStore, numbers: &[u64]) -> Result<Listed, BackupError> {
    let shares = numbers.chunks(numbers.len().div_ceil(READERS_MAX).max(1));
    thread::scope(|scope| {
        let readers =
            shares.map(|share| scope.spawn(move || read_in_turn(store, share))).collect::<Vec<_>>();
        let mut listed = Listed::new();
        for reader in readers {
            listed.extend(reader.join().unwrap_or_else(|payload| panic::resume_unwind(payload))?);
        }
        Ok(listed)
    })
}
