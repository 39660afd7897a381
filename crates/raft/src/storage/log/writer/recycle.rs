//! Makes a purged segment the next one, and erases old frames that new ones do not overwrite soon.
//!
//! The blocks of a recycled file are already written, so its syncs change no metadata, and it needs no zeros ahead.
//!
//! | the recycled file is | its old frames go |
//! |---|---|
//! | the spare segment | with the file, after [`OLD_FRAMES_KEPT`] |
//! | the current segment | under new frames; the rest step by step after that time, or at a stop or a start |
//! | sealed | before its seal |

use std::time::Duration;

use catga_host::Open;
use catga_journal::segment::{SegmentError, SegmentWriter};

use super::super::LogShared;
use super::super::segments::{recycling_path, segment_path};
use super::{IDLE_TIMEOUT, LogWriter, REMOVAL_RETRY};

/// How long purged entries may stay in a recycled file. They may have data that has been forgotten.
const OLD_FRAMES_KEPT: Duration = Duration::from_secs(60);

/// The bytes that one step erases. It may delay one batch.
const STEP_BYTES: u64 = 512 << 10;

impl LogWriter {
    /// Replaces a new spare segment by the oldest purged one. So recycling takes no further space.
    ///
    /// # Errors
    /// On a permanent error of the disk.
    pub(super) async fn recycle_purged(&mut self, shared: &LogShared) -> Result<(), SegmentError> {
        let Some(number) = self.first_purged() else { return Ok(()) };
        let has_new_spare = self.spare.as_ref().is_some_and(|spare| !spare.has_old_frames());
        // Without the reserve the disk is nearly full, and the space must be freed.
        if !has_new_spare || !self.is_reserved {
            return Ok(());
        }
        let purged = segment_path(&self.dir, number);
        let recycling = recycling_path(&self.dir);
        let len = self.files.open(&purged, Open::Write).and_then(|file| file.len());
        let has_usual_length = len.is_ok_and(|len| len == self.options.segment_bytes);
        if !has_usual_length || self.files.rename(&purged, &recycling).is_err() {
            return Ok(());
        }
        shared.entries.lock().remove_segment(number);
        self.sealed.remove(&number);
        self.spare = None;
        match self.recycle().await {
            Ok(spare) => {
                self.spare = Some(spare);
                self.spare_expires_at = self.host.now() + OLD_FRAMES_KEPT;
                Ok(())
            }
            Err(error) => {
                let _ = self.files.remove(&recycling);
                // A new spare is created instead. The log does not need a purged segment that is corrupt.
                let is_permanent =
                    matches!(error, SegmentError::Io { .. }) && !error.is_temporary();
                if is_permanent { Err(error) } else { Ok(()) }
            }
        }
    }

    /// Makes the renamed file the next segment; durable when this returns.
    async fn recycle(&self) -> Result<SegmentWriter, SegmentError> {
        let of_dir = |source| SegmentError::Io { path: self.dir.clone(), source };
        // Otherwise the new head could reappear under the old name.
        self.files.sync_dir(&self.dir).await.map_err(of_dir)?;
        let number = self.number + 1;
        let old = recycling_path(&self.dir);
        let path = segment_path(&self.dir, number);
        let spare = SegmentWriter::recycle(&*self.files, &old, &path, number).await?;
        self.files.sync_dir(&self.dir).await.map_err(of_dir)?;
        Ok(spare)
    }

    fn has_recycled_spare(&self) -> bool {
        self.spare.as_ref().is_some_and(SegmentWriter::has_old_frames)
    }

    /// The time until old frames must be erased; the maximum if there are none.
    pub(super) fn until_erasure(&self) -> Duration {
        let current = self.segment.has_old_frames().then_some(self.erase_at);
        let spare = self.has_recycled_spare().then_some(self.spare_expires_at);
        let first = current.into_iter().chain(spare).min();
        first.map_or(Duration::MAX, |time| time.saturating_sub(self.host.now()))
    }

    /// Takes the next step of the erasure, if it is due. The caller creates a missing spare segment.
    pub(super) async fn erase_expired(&mut self) -> Result<(), SegmentError> {
        if self.has_recycled_spare() && self.spare_expires_at <= self.host.now() {
            self.remove_spare();
        }
        if self.segment.has_old_frames() && self.erase_at <= self.host.now() {
            let pause = if self.erase(STEP_BYTES).await? { IDLE_TIMEOUT } else { REMOVAL_RETRY };
            self.erase_at = self.host.now() + pause;
        }
        Ok(())
    }

    /// Erases all old frames, before the log stops.
    pub(super) async fn erase_all(&mut self, shared: &LogShared) -> Result<(), SegmentError> {
        self.erase(u64::MAX).await?;
        if self.has_recycled_spare() {
            self.remove_spare();
            self.prepare_next(shared).await?;
        }
        Ok(())
    }

    /// Erases up to `bytes` of the current segment's old frames; false if a copy-on-write disk is too full for that.
    pub(super) async fn erase(&mut self, bytes: u64) -> Result<bool, SegmentError> {
        match self.segment.erase_old_frames(bytes).await {
            Err(error) if error.is_temporary() => Ok(false),
            erased => erased.map(|()| true),
        }
    }
}
