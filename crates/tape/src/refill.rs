//! Fills an empty data directory from a backup, if the tape lacks its beginning and no peer has the state.
//!
//! Unlike a restore, this keeps the incarnation and loses nothing: the node reads the rest from the tape.

use catga_journal::{Backup, BackupError, Backups, Which, WholeBackup};
use catga_vocabulary::{Fault, FaultCode};

use crate::DataDir;
use crate::format::bookmark::Bookmark;
use crate::incarnation::Setup;
use crate::peers::heartbeats;
use crate::shared::TapeShared;

/// Does nothing unless only a backup can start the node. Blocks.
pub(crate) async fn refill(shared: &TapeShared, dir: &DataDir) -> Result<(), Fault> {
    let TapeShared { host, store, options, .. } = shared;
    let backups = options.backups.as_ref().or(options.unscheduled_backups.as_ref());
    let Some(backups) = backups else { return Ok(()) };
    if dir.has_checkpoint()? {
        return Ok(());
    }
    let setup = Setup { host: &**host, store: &**store, options };
    let first = setup.retry(|| shared.tape().ends()).await?.first;
    if first <= 1 && shared.genesis().origin.is_none() {
        return Ok(());
    }
    heartbeats::survey(shared).await;
    if !shared.members.lock().candidates(host.now()).is_empty() {
        return Ok(());
    }
    let node = shared.name();
    let from = backups.dir().display();
    let failed = |error: BackupError| {
        Fault::new(
            FaultCode::BackupFailed,
            format!("cannot start from a backup in {from}: {error}"),
        )
    };
    let backup = newest(shared, backups).map_err(failed)?;
    let bookmark = backup.as_ref().and_then(WholeBackup::bookmark).and_then(Bookmark::decode);
    match backup.zip(bookmark.filter(|bookmark| bookmark.cursor.at.place + 1 >= first)) {
        Some((backup, bookmark)) => {
            let number = backup.backup().number;
            tracing::info!(%node, %from, number, "filling the empty data directory from a backup");
            dir.remove_partial_journal()?;
            dir.save_bookmark(&bookmark).await?;
            copy(shared, &backup, dir).await.map_err(failed)?;
        }
        None => tracing::warn!(%node, %from, "the log continues no backup; waiting for a peer"),
    }
    shared.view().progress_at = host.now();
    Ok(())
}

/// The newest backup of this journal.
fn newest(shared: &TapeShared, backups: &Backups) -> Result<Option<WholeBackup>, BackupError> {
    let files = shared.host.files();
    let is_own = |backup: &Backup| backup.position.incarnation == shared.genesis().incarnation;
    let own = match backups.newest(&files)? {
        Some(other) if !is_own(&other) => {
            backups.newest_of(&files, shared.genesis().incarnation)?
        }
        newest => newest,
    };
    own.map(|backup| backups.whole(&files, Which::Number(backup.number))).transpose()
}

/// Writes the checkpoint last, so that the next start repeats an interrupted copy.
pub(crate) async fn copy(
    shared: &TapeShared,
    backup: &WholeBackup,
    dir: &DataDir,
) -> Result<(), BackupError> {
    let disk = dir.disk(&shared.options);
    backup.restore_views(&*disk.files, dir.path()).await?;
    backup.restore(&disk.files, &disk.dir, shared.genesis().incarnation).await.map(drop)
}
