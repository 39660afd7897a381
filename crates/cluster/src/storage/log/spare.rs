//! The next segment, which a busy log fills with zeros before it is used.
//!
//! Allocating a file only reserves its blocks. The first write to each block changes the metadata
//! of the file, and its sync commits the journal of the file system: on ext4 it takes twice as long.
//!
//! Purged segments are not recycled, although that would save the writes. Their old frames would
//! look like an incomplete write, which each start would have to report and erase.

use std::io;
use std::path::Path;
use std::sync::Arc;

use catga_host::{File, Files, Host, Open};
use catga_journal::failpoints::Failpoint;
use catga_journal::segment::SegmentWriter;
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

/// The first block has the head, and is never written again.
const BLOCK_BYTES: u64 = 4096;

/// Zero-filling begins when the log has grown by this fraction of a segment. So an idle or small
/// node writes no zeros, however often it starts.
const BEGIN_FRACTION: u64 = 4;

/// A segment is zero-filled in this many synced steps. A log sync or a roll waits for one step at most.
const STEPS: u64 = 64;

/// The next segment. Its head and its name are durable.
#[derive(Debug)]
pub(super) struct SpareSegment {
    segment: SegmentWriter,
    bytes: u64,
    /// The offset in the current segment at which zero-filling begins; none once it has begun.
    begin_at: Option<u64>,
    zeroing: Option<Zeroing>,
}

/// The task that writes the zeros.
#[derive(Debug)]
struct Zeroing {
    /// Dropping it stops the task after its current step.
    running: oneshot::Sender<()>,
    ended: oneshot::Receiver<io::Result<()>>,
}

impl SpareSegment {
    /// Wraps a new `segment` of size `bytes`. `log_end` is the end of the current segment.
    pub(super) fn new(segment: SegmentWriter, bytes: u64, log_end: u64) -> Self {
        let begin_at = (bytes > BLOCK_BYTES).then_some(log_end + bytes / BEGIN_FRACTION);
        Self { segment, bytes, begin_at, zeroing: None }
    }

    pub(super) fn path(&self) -> &Path {
        self.segment.reader().path()
    }

    /// Begins zero-filling if `log_end`, the end of the current segment, has advanced far enough.
    pub(super) fn zero_when_due(&mut self, host: &dyn Host, files: &dyn Files, log_end: u64) {
        if self.begin_at.take_if(|at| log_end >= *at).is_none() {
            return;
        }
        // The segment works without zeros, so too many open files are no error.
        let Ok(file) = files.open(self.path(), Open::Write) else { return };
        let ((running, stop), (end, ended)) = (oneshot::channel(), oneshot::channel());
        let bytes = self.bytes;
        let task = async move {
            // The log may have stopped.
            let _ = end.send(write_zeros(file, bytes, stop).await);
        };
        // Not with a lower priority, since a roll may wait for it.
        drop(host.spawn_thread("log-zeros", Box::pin(task)));
        self.zeroing = Some(Zeroing { running, ended });
    }

    /// Stops zero-filling and waits for its last write and sync, since a late write would erase
    /// records. None if zero-filling failed, which leaves the state of the file unknown.
    pub(super) async fn finish(self) -> Option<SegmentWriter> {
        let Self { segment, zeroing, .. } = self;
        let Some(Zeroing { running, ended }) = zeroing else { return Some(segment) };
        if Failpoint::ZerosAfterRoll.is_active() {
            std::mem::forget(running);
            return Some(segment);
        }
        drop(running);
        let ended = ended.await.unwrap_or_else(|_| Err(io::Error::other("the task has ended")));
        if let Err(error) = ended {
            let path = segment.reader().path().display();
            tracing::warn!(%path, %error, "cannot prepare the next log segment: discarding it");
            return None;
        }
        Some(segment)
    }
}

/// Writes and syncs zeros from the second block up to `end`, or until the sender of `stop` is dropped.
async fn write_zeros(
    file: Arc<dyn File>,
    end: u64,
    mut stop: oneshot::Receiver<()>,
) -> io::Result<()> {
    let step = (end / STEPS).next_multiple_of(BLOCK_BYTES).min(1 << 20);
    let zeros = vec![0; usize::try_from(step).unwrap_or_default()];
    let mut at = BLOCK_BYTES;
    while at < end && stop.try_recv() == Err(TryRecvError::Empty) {
        // Steps end at multiples of their size, as the pages of the cache do.
        let next = (at + 1).next_multiple_of(step).min(end);
        file.write_at(&zeros[..usize::try_from(next - at).unwrap_or_default()], at)?;
        file.sync().await?;
        at = next;
    }
    Ok(())
}
