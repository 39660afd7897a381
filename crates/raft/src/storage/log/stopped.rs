//! Reads the end of a stopped node's log, for a backup.

use std::path::Path;

use catga_host::Files;
use catga_journal::{LogIndex, LogTail};

use super::StorageError;
use super::entries::Entries;
use super::recover::entries_from;
use super::replay::Replay;
use super::survey::survey;
use crate::LogId;
use crate::raft::batch::log_index;

/// The log of a stopped node, without the incomplete last write of a crash.
pub(crate) struct ReadOnlyLog<'a> {
    dir: &'a Path,
    entries: Entries,
    has_segments: bool,
}

impl<'a> ReadOnlyLog<'a> {
    /// Checks the log in `dir`, without changing it.
    pub(crate) fn open(files: &dyn Files, dir: &'a Path) -> Result<Self, StorageError> {
        // Without a cache, since the checkpoint covers most entries.
        let mut replay = Replay::new(0);
        let has_segments = !survey(files, dir, &mut replay)?.used.is_empty();
        Ok(Self { dir, entries: replay.entries, has_segments })
    }

    pub(crate) fn has_segments(&self) -> bool {
        self.has_segments
    }

    /// The entry after which the log begins.
    pub(crate) fn purged(&self) -> Option<LogId> {
        self.entries.purged
    }

    /// The entries that continue the state at `checkpoint`.
    pub(crate) fn after(mut self, checkpoint: Option<LogIndex>) -> Result<LogTail, StorageError> {
        // A crash may come after the checkpoint of a leader's snapshot is durable, and before the log is dropped. If
        // the log has another entry at that index, its later entries belong to a deposed leader.
        if let Some(checkpoint) = checkpoint
            && let Some(own) = self.entries.log_id(checkpoint.index)
            && log_index(&own) != checkpoint
        {
            return Ok(LogTail::default());
        }
        let next = checkpoint.map_or(0, |checkpoint| checkpoint.index + 1);
        let last = self.entries.last().filter(|last| last.index >= next);
        let entries = entries_from(&mut self.entries, next, self.dir)?;
        Ok(LogTail { entries, last: last.as_ref().map(log_index) })
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::raft::records::{EntryKind, entry};

    /// The indexes of the entries that follow `checkpoint` in a log of the term 2, and its last index.
    fn after(checkpoint: LogIndex) -> (Vec<u64>, Option<u64>) {
        let mut entries = Entries::new(usize::MAX);
        for index in 1..=4 {
            let kind = if index == 4 { EntryKind::Blank } else { EntryKind::Normal };
            let entry = entry(kind, (2, 1), index, Bytes::new()).expect("an entry");
            entries.append(&[entry]).expect("the next entry");
        }
        let log = ReadOnlyLog { dir: Path::new("/log"), entries, has_segments: true };
        let tail = log.after(Some(checkpoint)).expect("all are cached");
        let indexes = tail.entries.iter().map(|delivered| delivered.index.index).collect();
        (indexes, tail.last.map(|last| last.index))
    }

    #[test]
    fn log_continues_only_a_checkpoint_of_its_own_entries() {
        assert_eq!(after(LogIndex { term: 2, index: 2 }), (vec![3], Some(4)));
        assert_eq!(after(LogIndex { term: 3, index: 2 }), (vec![], None), "of another leader");
        assert_eq!(after(LogIndex { term: 3, index: 9 }), (vec![], None), "beyond the log");
    }
}
