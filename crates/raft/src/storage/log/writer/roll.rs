//! Creates the next segment, and removes purged ones.

use catga_journal::segment::{SegmentError, SegmentWriter};

use super::super::records::{STATE, encode_state};
use super::super::segments::{ROLL_BYTES, create, segment_path};
use super::super::{FULL_DISK_RETRY, LogShared, reserve};
use super::LogWriter;
use crate::LogId;

impl LogWriter {
    /// Seals the segment and continues in the next one, which has space for `len` bytes.
    pub(super) async fn roll(
        &mut self,
        len: usize,
        shared: &LogShared,
    ) -> Result<(), SegmentError> {
        let next = match self.spare.take().filter(|spare| spare.has_room(len + ROLL_BYTES)) {
            Some(spare) => spare,
            None => {
                // The collected records need not wait for the space of the next segment.
                self.commit(shared).await?;
                self.create_when_possible(len, shared).await?
            }
        };
        self.erase(u64::MAX).await?;
        // The next segment is durable, so a later start can report it as missing. The current segment must be synced
        // before the next gets records: recovery then assumes that it is complete.
        self.segment.seal();
        self.segment.note_next();
        self.commit(shared).await?;
        self.sealed.insert(self.number, self.last.take());
        self.segment = next;
        self.erase_at = self.spare_expires_at;
        self.number += 1;
        shared.entries.lock().add_segment(self.number, self.segment.reader().clone());
        self.segment.push(STATE, 0, &[&encode_state(&self.state)]);
        Ok(())
    }

    /// Creates the next segment. Its first records are already accepted, so this waits until there
    /// is space, and later requests wait behind it.
    async fn create_when_possible(
        &self,
        len: usize,
        shared: &LogShared,
    ) -> Result<SegmentWriter, SegmentError> {
        loop {
            match self.create(len).await {
                Err(error) if shared.should_retry(&error) => {
                    shared.record_blocked(&error);
                    self.host.sleep(FULL_DISK_RETRY).await;
                }
                created => return created,
            }
        }
    }

    /// Creates the next segment if there is none, or records why that fails.
    ///
    /// # Errors
    /// On a permanent error.
    pub(super) async fn prepare_next(&mut self, shared: &LogShared) -> Result<(), SegmentError> {
        if self.spare.is_some() {
            return Ok(());
        }
        match self.create(0).await {
            Ok(spare) => {
                let bytes = self.options.segment_bytes;
                self.spare = Some(spare);
                if !self.is_reserved {
                    self.is_reserved = reserve::fill(&*self.files, &self.dir, bytes).await;
                }
                shared.record_resumed(&self.dir);
            }
            Err(error) if error.is_full() => shared.record_blocked(&error),
            // Too many open files. The segment is not needed yet, so this is tried again.
            Err(error) if error.is_temporary() => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Creates the next segment, with space for a record of `len` bytes; durable when this returns.
    async fn create(&self, len: usize) -> Result<SegmentWriter, SegmentError> {
        let number = self.number + 1;
        create(&*self.host, &*self.files, &self.dir, number, len, &self.options).await
    }

    /// Deletes the spare segment; false if there is none.
    pub(super) fn remove_spare(&mut self) -> bool {
        // It is closed first, since an open file keeps its space.
        let had_spare = self.spare.take().is_some();
        if had_spare {
            let _ = self.files.remove(&segment_path(&self.dir, self.number + 1));
        }
        had_spare
    }

    /// The oldest sealed segment, if it is purged.
    pub(super) fn first_purged(&self) -> Option<u64> {
        let (first, _) = self.sealed.first_key_value()?;
        (*first < self.state.oldest?).then_some(*first)
    }

    /// The first segment that may have entries above `upto`.
    pub(super) fn oldest_above(&self, upto: LogId) -> u64 {
        let is_needed = |last: &Option<u64>| last.is_some_and(|last| last > upto.index);
        let needed = self.sealed.iter().find(|(_, last)| is_needed(last));
        needed.map_or(self.number, |(number, _)| *number)
    }

    /// Deletes the files of purged segments, after the log has recorded the purge.
    pub(super) fn remove_purged(&mut self, shared: &LogShared) {
        while let Some(number) = self.first_purged() {
            let path = segment_path(&self.dir, number);
            // An operator may have removed it after a failure.
            if let Err(error) = self.files.remove(&path)
                && error.kind() != std::io::ErrorKind::NotFound
            {
                tracing::warn!(path = %path.display(), %error, "cannot remove a purged log segment");
                let why = format!(
                    "cannot remove the old file {}: {error}; check its permissions and the disk",
                    path.display()
                );
                *shared.removal_error.lock() = Some(why);
                return;
            }
            shared.entries.lock().remove_segment(number);
            self.sealed.remove(&number);
        }
        *shared.removal_error.lock() = None;
    }
}
