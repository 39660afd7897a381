use catga_host::BoxFuture;
use catga_runtime::{Backup, Backups, CheckpointDatabase, DatabaseCheckpoint};
use catga_tape::{CheckpointKeeper, KeptCheckpoint};
use catga_vocabulary::Fault;

/// Connects the runtime with the checkpoint that the store keeps beside its tape.
#[derive(Debug)]
pub(super) struct TapeCheckpoint(pub(super) CheckpointKeeper);

impl CheckpointDatabase for TapeCheckpoint {
    fn backups(&self) -> Backups {
        self.0.backups()
    }

    fn maintain(&self) -> BoxFuture<'static, Result<DatabaseCheckpoint, Fault>> {
        let maintained = self.0.maintain();
        Box::pin(async move {
            let KeptCheckpoint { newest, is_accepted, is_due, .. } = maintained.await?;
            Ok(DatabaseCheckpoint { newest, is_accepted, is_due })
        })
    }

    fn accept(&self, backup: &Backup) -> BoxFuture<'static, Result<(), Fault>> {
        self.0.accept(backup)
    }

    fn discard(&self, backup: &Backup) -> BoxFuture<'static, Result<(), Fault>> {
        self.0.discard(backup)
    }
}
