//! Fills the data directory of a starting node from a checkpoint in the store.
//!
//! The node loads the newest checkpoint that the tape continues, if its directory is empty or the tape was cut beyond
//! it. It keeps its own views and cursors. If the checkpoint is replaced meanwhile, it begins again. An empty directory
//! is filled even without `journal.checkpoint_in_database`.

use std::io::ErrorKind;

use catga_journal::segment::SegmentError;
use catga_journal::{BackupError, LogIndex, Which};
use catga_vocabulary::Fault;

use super::{Checkpoint, Checkpoints, store_error};
use crate::incarnation::Setup;
use crate::shared::TapeShared;
use crate::{DataDir, StoreError, refill};

/// Does nothing if the directory has a state that the tape continues, or the store has no usable checkpoint. Blocks.
pub(crate) async fn load_checkpoint(shared: &TapeShared, dir: &DataDir) -> Result<(), Fault> {
    let Some(checkpoints) = Checkpoints::of(shared) else { return Ok(()) };
    let setup = Setup { host: &*shared.host, store: &*shared.store, options: &shared.options };
    if dir.has_checkpoint()? {
        if !shared.options.keeps_checkpoint_in_store {
            return Ok(());
        }
        let latest = dir.bookmark(Some(LogIndex { term: u64::MAX, index: u64::MAX }))?;
        let own_place = latest.map_or(0, |bookmark| bookmark.cursor.at.place);
        let first = setup.retry(|| shared.tape().ends()).await?.first;
        if first <= own_place.max(1) {
            return Ok(());
        }
    }
    setup.retry(|| Box::pin(load_newest(shared, &checkpoints, dir))).await?;
    shared.view().progress_at = shared.host.now();
    Ok(())
}

async fn load_newest(
    shared: &TapeShared,
    checkpoints: &Checkpoints,
    dir: &DataDir,
) -> Result<(), StoreError> {
    let node = shared.name();
    let all = checkpoints.list()?;
    for checkpoint in &all {
        let number = checkpoint.backup.number;
        if !checkpoint.is_continued(shared).await? {
            tracing::warn!(%node, number, "the log does not continue a checkpoint in the database");
            continue;
        }
        match Box::pin(copy(shared, checkpoints, checkpoint, dir)).await {
            Ok(()) => {
                let position = checkpoint.backup.position;
                tracing::info!(%node, number, %position, "loaded the checkpoint in the database");
                return Ok(());
            }
            Err(error) if is_lost(&error) => {
                tracing::warn!(%node, number, %error, "cannot load a checkpoint in the database");
            }
            Err(error) => return Err(store_error(error)),
        }
    }
    if checkpoints.list()? != all {
        let why =
            "the leader has replaced the checkpoint in the database while this node loaded it";
        return Err(StoreError::Unavailable(why.to_owned()));
    }
    Ok(())
}

/// Replaces the journal in `dir`. The views, the tables and the cursors there stay, and are checked as at any start.
async fn copy(
    shared: &TapeShared,
    checkpoints: &Checkpoints,
    checkpoint: &Checkpoint,
    dir: &DataDir,
) -> Result<(), BackupError> {
    let which = Which::Number(checkpoint.backup.number);
    let whole = checkpoints.backups.whole(&checkpoints.files, which)?;
    // First, so that a start after a crash finds no state, and loads the checkpoint again.
    remove_own_checkpoints(dir).await?;
    dir.remove_partial_journal()?;
    dir.save_bookmark(&checkpoint.bookmark).await?;
    let copied = refill::copy(shared, &whole, dir).await;
    if copied.is_err() && !dir.has_checkpoint()? {
        // The node may go on without a checkpoint, and write its history from the tape.
        dir.remove_partial_journal()?;
    }
    copied
}

async fn remove_own_checkpoints(dir: &DataDir) -> Result<(), SegmentError> {
    let files = dir.files();
    let journal = dir.path().join("journal");
    let failed = |source| SegmentError::Io { path: journal.clone(), source };
    for name in files.list(&journal).map_err(failed)? {
        if name.ends_with(".checkpoint") {
            files.remove(&journal.join(name)).map_err(failed)?;
        }
    }
    files.sync_dir(&journal).await.map_err(failed)
}

/// True if an object of the checkpoint is missing or corrupt, so that only another checkpoint can help.
fn is_lost(error: &BackupError) -> bool {
    match error {
        BackupError::File(SegmentError::Io { source, .. }) => source.kind() == ErrorKind::NotFound,
        BackupError::File(SegmentError::Damaged { .. })
        | BackupError::Damaged { .. }
        | BackupError::NoSuchBackup { .. } => true,
        _ => false,
    }
}
