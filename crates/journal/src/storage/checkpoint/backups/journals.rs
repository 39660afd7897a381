//! A directory may have the backups of several journals: after a restore, after a start on empty
//! data directories, or when it is shared by mistake. Only their incarnations tell them apart, so a
//! restored journal is unrelated to its predecessor here.

use super::store::BackupStore;
use crate::storage::segment::SegmentError;

impl BackupStore {
    /// The numbers of the readable backups that are not of the journal `incarnation`.
    pub(super) fn of_other_journals(&self, incarnation: u64) -> Result<Vec<u64>, SegmentError> {
        let mut numbers = self.numbers()?;
        numbers.retain(|number| {
            self.read(*number).is_ok_and(|backup| backup.manifest.incarnation != incarnation)
        });
        Ok(numbers)
    }

    /// Logs the backups that are not of the journal `incarnation`, if there are any.
    pub(super) fn warn_of_other_journals(&self, incarnation: u64) {
        // The next backup reports a directory that cannot be listed.
        let others = self.of_other_journals(incarnation).unwrap_or_default();
        if let Some(newest) = others.last() {
            tracing::warn!(
                dir = %self.dir.display(),
                count = others.len(),
                newest,
                "the directory has backups of another journal, which are never removed \
                 automatically. After a restore this is expected: delete their `.backup` files \
                 when you no longer need them. Otherwise check that this node has its data, and \
                 that no other service uses the directory"
            );
        }
    }
}
