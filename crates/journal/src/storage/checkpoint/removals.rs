//! Remembers the directories whose old files cannot be removed. They fill the disk, and may hold forgotten events.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use catga_host::Host;
use catga_vocabulary::Timestamp;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The number of failures in a row that degrade a replica.
const LASTING: u32 = 3;

/// How long a directory of backups is named after its last backup. The node may never use it again.
const BACKUPS_SHOWN_MS: u64 = 48 * 60 * 60 * 1000;

#[derive(Debug, Default)]
pub(crate) struct Removals {
    /// The failures in a row, by directory.
    failing: Mutex<BTreeMap<PathBuf, Failures>>,
    /// Notified after a failure in the journal's own directory.
    pub(crate) failed: Notify,
}

#[derive(Debug)]
struct Failures {
    count: u32,
    error: String,
    backup_at: Option<Timestamp>,
}

impl Removals {
    /// Notes how the removal of the old files in `dir` has ended, and the time of the backup that it has followed.
    pub(crate) fn note(
        &self,
        dir: &Path,
        backup_at: Option<Timestamp>,
        removed: Result<(), String>,
    ) {
        let mut failing = self.failing.lock();
        let count = failing.remove(dir).map_or(1, |before| before.count.saturating_add(1));
        if let Err(error) = removed {
            tracing::warn!(%error, dir = %dir.display(), "cannot remove old files; retrying later");
            failing.insert(dir.to_owned(), Failures { count, error, backup_at });
            if backup_at.is_none() {
                self.failed.notify_one();
            }
        }
    }

    /// Describes a failure that lasts.
    pub(crate) fn degraded(&self, host: &dyn Host) -> Option<String> {
        let is_recent =
            |at: Timestamp| host.wall_ms().saturating_sub(at.as_millis()) < BACKUPS_SHOWN_MS;
        let failing = self.failing.lock();
        let (dir, Failures { error, .. }) = failing.iter().find(|(_, failures)| {
            failures.count >= LASTING && failures.backup_at.is_none_or(is_recent)
        })?;
        Some(format!(
            "cannot remove old files in {}: {error}; check their permissions and the disk",
            dir.display()
        ))
    }
}
