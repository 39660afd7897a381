use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use catga_host::{Files, Host};
use catga_journal::Delivered;
use catga_journal::segment::{SegmentError, SegmentWriter, Tail};
use openraft::EntryPayload;

use super::entries::Entries;
use super::replay::{CUT_SHORT, Replay, ScannedSegment};
use super::survey::{SegmentSurvey, survey};
use super::writer::LogWriter;
use super::zeros::ZerosAhead;
use super::{StorageError, StorageOptions, reserve, segments};
use crate::raft::batch::log_index;

/// The maximum bytes of recovered entries that stay cached. A checkpoint covers most of them, and
/// an idle node would never evict them.
const RECOVERED_CACHE_BYTES: usize = 1 << 20;

/// A recovered log.
pub(super) struct RecoveredLog {
    pub(super) entries: Entries,
    pub(super) writer: LogWriter,
}

pub(super) async fn recover(
    host: &Arc<dyn Host>,
    files: Arc<dyn Files>,
    dir: &Path,
    options: &StorageOptions,
    existed: bool,
) -> Result<RecoveredLog, StorageError> {
    let mut replay = Replay::new(options.cached_bytes.min(RECOVERED_CACHE_BYTES));
    let SegmentSurvey { purged, mut used, spare } = survey(&*files, dir, &mut replay)?;
    if let Some(number) = spare
        && existed
        && used.is_empty()
    {
        let path = segments::segment_path(dir, number);
        return Err(StorageError::Corrupt { path, at: 0, what: CUT_SHORT.to_owned() });
    }
    // The log is intact, so files may be changed from here on. The spare segment is created again:
    // its name or head may not be durable, and its space may be needed.
    for number in purged.into_iter().chain(spare) {
        // An open file keeps its space.
        replay.entries.remove_segment(number);
        let path = segments::segment_path(dir, number);
        files.remove(&path).map_err(|source| SegmentError::Io { path, source })?;
    }
    // Left by a crash. If it cannot be removed, the next purge replaces it.
    let _ = files.remove(&segments::recycling_path(dir));
    let open = used.pop_if(|(_, read)| !read.is_sealed());
    let has_records = open.as_ref().is_some_and(|(_, read)| read.frames > 0);
    let (number, last, segment) = match open {
        Some((number, read)) => {
            let mut segment = resume(&*files, dir, &read).await?;
            if read.is_recycled() {
                erase_rest(&mut segment).await?;
            }
            // The process may have crashed before the directory entry of a new segment was durable.
            let synced = files.sync_dir(dir).await;
            synced.map_err(|source| SegmentError::Io { path: dir.to_owned(), source })?;
            (number, read.last, segment.padded())
        }
        None => {
            let number = used.last().map_or(1, |(last, _)| last + 1);
            (number, None, segments::create(&**host, &*files, dir, number, 0, options).await?)
        }
    };
    // The seal of the previous segment may not be durable, or its file may lack the mark that the
    // next one exists.
    if let Some((_, before)) = used.last().filter(|(_, before)| !has_records || !before.has_next) {
        let mut before = resume(&*files, dir, before).await?;
        before.note_next();
        while let Err(error) = before.commit().await {
            if !free_space(&error, &*files, dir) {
                return Err(error.into());
            }
        }
    }
    let sealed: BTreeMap<_, _> =
        used.into_iter().map(|(number, read)| (number, read.last)).collect();
    let oldest = sealed.keys().next().copied().unwrap_or(number);
    replay.state.oldest.get_or_insert(oldest);
    replay.entries.add_segment(number, segment.reader().clone());
    replay.entries.evict();
    replay.entries.set_cached_max(options.cached_bytes);
    let writer = LogWriter {
        host: Arc::clone(host),
        files,
        dir: dir.to_owned(),
        options: *options,
        state: replay.state,
        encoded_state: Vec::new(),
        segment,
        number,
        spare: None,
        erase_at: Duration::ZERO,
        spare_expires_at: Duration::ZERO,
        zeros: ZerosAhead::new(options.segment_bytes),
        is_reserved: false,
        sealed,
        last,
        checked_at: Duration::ZERO,
    };
    Ok(RecoveredLog { entries: replay.entries, writer })
}

/// Continues writing after the last valid record.
async fn resume(
    files: &dyn Files,
    dir: &Path,
    read: &ScannedSegment,
) -> Result<SegmentWriter, SegmentError> {
    let end = read.end();
    let mut writer = SegmentWriter::resume(files, &read.reader, end)?;
    if matches!(read.tail, Tail::Torn { .. }) {
        let path = read.reader.path().display();
        tracing::warn!(%path, end, "truncating an incomplete write: it was never acknowledged, unless the disk has lost synced data");
    }
    loop {
        match write_end(&mut writer, read).await {
            Err(error) if free_space(&error, files, dir) => {}
            written => return written.map(|()| writer),
        }
    }
}

/// Zeroes a recycled segment after its records: parts of an incomplete write may hide among its old frames. On a full
/// copy-on-write disk the node starts anyway, and its writer does this later.
async fn erase_rest(writer: &mut SegmentWriter) -> Result<(), SegmentError> {
    let erased = match writer.cut() {
        Ok(()) => writer.sync().await,
        failed => failed,
    };
    if erased.as_ref().is_err_and(SegmentError::is_full) {
        writer.expect_old_frames();
        return Ok(());
    }
    erased
}

/// True if the disk was full and some of the reserve was released.
fn free_space(error: &SegmentError, files: &dyn Files, dir: &Path) -> bool {
    error.is_full() && reserve::release(files, dir)
}

/// Truncates an incomplete last write, and makes the scanned records durable.
async fn write_end(writer: &mut SegmentWriter, read: &ScannedSegment) -> Result<(), SegmentError> {
    if matches!(read.tail, Tail::Torn { .. }) {
        writer.cut()?;
    }
    // The records were read from the page cache and may not be on disk. Neither may the head, if no batch says so.
    writer.write_again(read.synced)?;
    writer.sync().await
}

/// Reads the application's entries in the log in `dir`, in order, without changing it.
///
/// # Errors
/// When the log is corrupted or cannot be read.
pub(crate) fn read_entries(files: &dyn Files, dir: &Path) -> Result<Vec<Delivered>, StorageError> {
    let mut replay = Replay::new(usize::MAX);
    survey(files, dir, &mut replay)?;
    entries_from(&mut replay.entries, 0, dir)
}

/// The application's entries from the index `start` on, of the log in `dir`.
pub(super) fn entries_from(
    entries: &mut Entries,
    start: u64,
    dir: &Path,
) -> Result<Vec<Delivered>, StorageError> {
    let first = entries.first().max(start);
    let end = entries.end();
    let found = if first < end { entries.read(first, end, usize::MAX) } else { Ok(Vec::new()) };
    let found = found.map_err(|source| StorageError::Directory { path: dir.to_owned(), source })?;
    let delivered = found.into_iter().filter_map(|entry| match entry.payload {
        EntryPayload::Normal(bytes) => {
            Some(Delivered { index: log_index(&entry.log_id), entry: bytes.0 })
        }
        _ => None,
    });
    Ok(delivered.collect())
}
