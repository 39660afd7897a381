//! Makes the private copy of a history on which a check may write.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use catga_host::{Disk, Host, TokioHost};
use catga_journal::{Backups, Which};
use catga_vocabulary::{Fault, FaultCode, NodeName};

/// A restored backup.
pub(super) struct PrivateCopy {
    pub(super) data_dir: PathBuf,
    /// The name of the node that can open `data_dir`.
    pub(super) node: NodeName,
    /// The incarnation of the journal that was copied.
    pub(super) original: u64,
    /// The directory of the backups, and the one that was restored.
    pub(super) backups: PathBuf,
    pub(super) which: Which,
}

impl PrivateCopy {
    /// Copies `dir` into the new directory `into`. `dir` is a directory of backups, of which `which` chooses one, or
    /// the data directory of a stopped node.
    pub(super) async fn make(dir: &Path, which: Option<Which>, into: &Path) -> Result<Self, Fault> {
        let host: Arc<dyn Host> = Arc::new(TokioHost::current());
        std::fs::create_dir(into).map_err(|error| {
            unreadable(format!("cannot copy {} to {}: {error}", dir.display(), into.display()))
        })?;

        let mut backups = dir.to_owned();
        if super::backups_in(&Disk, dir).is_none() {
            // Only a backup turns a member of a cluster into a node that runs alone.
            backups = into.join("backups");
            Box::pin(super::back_up_stopped_on(&host, dir, Backups::new(&backups))).await?;
            super::check_no_backup(dir, which)?;
        }

        let data_dir = into.join("data");
        let which = which.unwrap_or_default();
        let restoring = super::restore_on(&host, &backups, which, &data_dir, "check");
        let restored = Box::pin(restoring).await.map_err(|error| unreadable(error.to_string()))?;
        let which = Which::Number(restored.backup.number);
        let original = restored.backup.position.incarnation;
        Ok(Self { data_dir, node: restored.node, original, backups, which })
    }
}

fn unreadable(why: String) -> Fault {
    Fault::new(FaultCode::Unreadable, why)
}
