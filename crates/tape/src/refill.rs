//! Fills an empty data directory from a backup, if the tape lacks its beginning and no peer has the state.
//!
//! Unlike a restore, this keeps the incarnation and loses nothing: the node reads the rest from the tape.

use catga_core::{Fault, FaultCode};
use catga_journal::{BackupError, Backups, Which, WholeBackup};

use crate::DataDir;
use crate::format::bookmark::Bookmark;
use crate::incarnation::Setup;
use crate::peers::heartbeats;
use crate::shared::TapeShared;

/// How many of the newest backups are tried. Each attempt may read a whole backup.
const ATTEMPTS: usize = 3;

/// Does nothing unless only a backup can start the node. Blocks.
pub(crate) async fn refill(shared: &TapeShared, dir: &DataDir) -> Result<(), Fault> {
    let TapeShared { host, store, options, .. } = shared;
    let Some(backups) = &options.backups else { return Ok(()) };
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
    let (node, from) = (shared.name(), backups.dir().display());
    match find(shared, backups, first) {
        Ok((backup, bookmark)) => {
            let number = backup.backup().number;
            tracing::info!(%node, %from, number, "filling the empty data directory from a backup");
            dir.remove_partial_journal()?;
            dir.save_bookmark(&bookmark).await?;
            copy(shared, &backup, dir).await.map_err(|error| {
                let why = format!("cannot start from backup {number} in {from}: {error}");
                Fault::new(FaultCode::BackupFailed, why)
            })?;
        }
        // A peer may still start.
        Err(why) => tracing::warn!(%node, %from, why, "cannot start from a backup"),
    }
    shared.view().progress_at = host.now();
    Ok(())
}

/// The newest intact backup of this journal that the tape continues, if that begins at the place `first`.
fn find(
    shared: &TapeShared,
    backups: &Backups,
    first: u64,
) -> Result<(WholeBackup, Bookmark), String> {
    let (files, incarnation) = (shared.host.files(), shared.genesis().incarnation);
    let all = backups.list(&files).map_err(|error| error.to_string())?;
    let own = all.values().rev().flatten().filter(|it| it.position.incarnation == incarnation);
    let mut why = None;
    for number in own.map(|it| it.number).take(ATTEMPTS) {
        let unusable = match backups.whole(&files, Which::Number(number)) {
            Ok(backup) => match backup.bookmark().and_then(Bookmark::decode) {
                Some(mark) if mark.cursor.at.place + 1 >= first => return Ok((backup, mark)),
                _ => format!("the log does not continue backup {number}, so it needs `restore`"),
            },
            Err(error) => error.to_string(),
        };
        why.get_or_insert(unusable);
    }
    Err(why.unwrap_or_else(|| "there is no backup of this journal".to_owned()))
}

/// Writes the checkpoint last, so that the next start repeats an interrupted copy.
async fn copy(shared: &TapeShared, backup: &WholeBackup, dir: &DataDir) -> Result<(), BackupError> {
    let disk = dir.disk(&shared.options);
    backup.restore_views(&*disk.files, dir.path()).await?;
    backup.restore(&disk.files, &disk.dir, shared.genesis().incarnation).await.map(drop)
}
