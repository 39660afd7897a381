//! Begins a new incarnation of the journal with the state of a backup.

use std::path::Path;
use std::sync::Arc;

use catga_host::{BoxFuture, Host};
use catga_journal::{Backup, BackupError, Backups, WholeBackup};
use catga_vocabulary::{Fault, FaultCode};
use futures_util::future::join_all;

use crate::format::genesis::{Genesis, PointerValue};
use crate::format::record::{Header, Record, RecordKind};
use crate::incarnation::Setup;
use crate::{DataDir, FormerJournal, Options, Store, StoreError, WriteError};

/// The number of places at which an end record is attempted at once, since a leader may win the first ones.
const END_PLACES: u64 = 8;

/// Restores `backup` into the empty data directory of `options`, and makes it the state of a new
/// incarnation in `store`. Returns that incarnation. Blocks the current thread.
///
/// The nodes of the former incarnation stop, and its tape stays in the store. Start the restored
/// node first. The others start with empty data directories and fetch the state from it.
///
/// # Errors
/// When the store has a journal that runs or is ahead of the backup, unless `former` names it. Also when the options
/// name no data directory, it has data, the backup has changed, or the store is unavailable for
/// [`Options::start_wait`]. No node starts on the directory then, and the next restore replaces its files.
///
/// # Cancel safety
/// As after an error. The former incarnation may have ended.
pub fn restore<'a>(
    host: &'a Arc<dyn Host>,
    store: &'a dyn Store,
    backup: &'a WholeBackup,
    options: &'a Options,
    former: &'a FormerJournal,
) -> BoxFuture<'a, Result<u64, Fault>> {
    Box::pin(async move {
        let setup = Setup { host: &**host, store, options };
        let dir = DataDir::open_for_restore(&**host, path_of(options)?).await?;
        // Before anything is written, so that a wrong address leaves the directory as it is.
        Box::pin(former.check(setup, backup)).await?;
        let mut genesis = setup.new_genesis();
        dir.save_identity(options, &genesis, true).await?;
        let files = dir.files();
        let has_failed_before = dir.identity.is_some();
        if has_failed_before {
            let removed = WholeBackup::remove_leftovers(&*files, dir.path(), &[]).await;
            removed.map_err(|error| backup_fault(error.into()))?;
        }
        backup
            .prepare_first_start(&*files, dir.path(), genesis.incarnation)
            .await
            .map_err(backup_fault)?;
        let state = backup.restore(&files, &dir.disk(options).dir, genesis.incarnation).await;
        genesis.origin = state.map_err(backup_fault)?.upto;
        backup.restore_views(&*files, dir.path()).await.map_err(backup_fault)?;
        // Again, since the copy may have taken hours.
        Box::pin(former.check(setup, backup)).await?;
        Box::pin(switch_to(setup, &genesis)).await?;
        dir.save_identity(options, &genesis, false).await?;
        Ok(genesis.incarnation)
    })
}

/// Ends the current incarnation, if there is one, and points the store to that of `genesis`.
async fn switch_to(setup: Setup<'_>, genesis: &Genesis) -> Result<(), Fault> {
    // Create the new tape first, so that a full store keeps its current journal.
    setup.create_tape(genesis).await?;
    loop {
        let (revision, pointer) = setup.pointer().await?;
        match pointer {
            Some(pointer) if pointer.genesis == *genesis => return Ok(()),
            Some(former) => end(setup, former.genesis.incarnation).await?,
            None => {}
        }
        setup.swap(revision, &PointerValue { genesis: genesis.clone(), has_tape: true }).await?;
    }
}

async fn end(setup: Setup<'_>, incarnation: u64) -> Result<(), Fault> {
    let tape = match setup.retry(|| setup.store.open(incarnation)).await {
        Err(StoreError::Missing(_)) => return Ok(()),
        opened => opened?,
    };
    let write = || async {
        let last = tape.ends().await?.last;
        let writes = (last + 1..=last + END_PLACES).map(|place| {
            let record = Record::new(Header::unchained(RecordKind::End, place), &[]);
            tape.write(place, vec![record.bytes])
        });
        let results = join_all(writes).await;
        match &results[0] {
            _ if results.contains(&Ok(())) => Ok(()),
            Err(WriteError::Rejected(error)) => Err(error.clone()),
            _ => Err(StoreError::Unavailable(format!(
                "cannot end the journal in {}: stop the nodes that write to it",
                setup.store
            ))),
        }
    };
    Ok(setup.retry(write).await?)
}

/// Backs up the last checkpoint in the data directory of `options`, whose node is not running. It
/// needs no store, so it also serves a node that has stopped because the store lost its entries.
/// Returns the backup to restore, as [`Inspection::back_up`](crate::Inspection::back_up) does.
///
/// # Errors
/// When the directory is in use or has no checkpoint, or the backup cannot be written.
pub fn back_up_stopped<'a>(
    host: &'a Arc<dyn Host>,
    options: &'a Options,
    into: Backups,
) -> BoxFuture<'a, Result<Backup, Fault>> {
    Box::pin(async move {
        let files = host.files();
        let dir = path_of(options)?;
        let Some(inspection) = DataDir::inspect(&files, dir)? else {
            // Fails with the reason, if the directory has an identity.
            DataDir::owner(&*files, dir)?;
            return Err(backup_fault(BackupError::Nothing));
        };
        inspection.check_owner(options)?;
        Ok(inspection.back_up(host, into).await?.backup)
    })
}

fn path_of(options: &Options) -> Result<&Path, Fault> {
    let dir = options.data_dir.as_deref();
    dir.ok_or_else(|| Fault::invalid("backups need the data directory of a node"))
}

fn backup_fault(error: BackupError) -> Fault {
    Fault::new(FaultCode::BackupFailed, error.to_string())
}
