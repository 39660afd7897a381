//! Remembers the directories whose old files cannot be removed. They fill the disk, and may hold forgotten events.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

/// The number of failures in a row that degrade a replica.
const LASTING: u32 = 3;

/// The number of failures in a row and the last error, by directory.
#[derive(Debug, Default)]
pub(crate) struct Removals(Mutex<BTreeMap<PathBuf, (u32, String)>>);

impl Removals {
    /// Notes how the removal of the old files in `dir` has ended.
    pub(crate) fn note(&self, dir: &Path, removed: Result<(), impl Display>) {
        let mut failing = self.0.lock();
        let before = failing.remove(dir).map_or(0, |(count, _)| count);
        if let Err(error) = removed {
            tracing::warn!(%error, dir = %dir.display(), "cannot remove old files; retrying later");
            failing.insert(dir.to_owned(), (before.saturating_add(1), error.to_string()));
        }
    }

    /// Describes a failure that lasts.
    pub(crate) fn degraded(&self) -> Option<String> {
        let failing = self.0.lock();
        let (dir, (_, error)) = failing.iter().find(|(_, (count, _))| *count >= LASTING)?;
        Some(format!(
            "cannot remove old files in {}: {error}; check their permissions and the disk",
            dir.display()
        ))
    }
}
