//! The segment files: their names and their creation.

use std::io;
use std::path::{Path, PathBuf};

use catga_host::{Files, Host};
use catga_journal::segment::{FileKind, Head, SegmentError, SegmentWriter};

use super::StorageOptions;

/// The maximum size of the first records of a new segment.
pub(super) const ROLL_BYTES: usize = 1024;

pub(super) fn segment_path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:016x}.log"))
}

/// The name of a purged segment while it gets a new head. Under either number, a start would reject one of its heads.
pub(super) fn recycling_path(dir: &Path) -> PathBuf {
    dir.join("recycling.log")
}

/// Creates a segment with space for a record of `len` bytes; durable when this returns. Replaces a
/// spare segment, or the file of a failed attempt.
pub(super) async fn create(
    host: &dyn Host,
    files: &dyn Files,
    dir: &Path,
    number: u64,
    len: usize,
    options: &StorageOptions,
) -> Result<SegmentWriter, SegmentError> {
    let path = segment_path(dir, number);
    let head = Head { kind: FileKind::Log, first: 0, salt: host.random(), note: number };
    let capacity = options.segment_bytes.max((len + 2 * ROLL_BYTES) as u64);
    match files.remove(&path) {
        Err(source) if source.kind() != io::ErrorKind::NotFound => {
            return Err(SegmentError::Io { path, source });
        }
        _ => {}
    }
    let mut writer = SegmentWriter::create(files, &path, head, capacity)?;
    if let Err(error) = writer.sync().await {
        // The next start would find a head and a length that no later sync makes durable.
        let _ = files.remove(&path);
        return Err(error);
    }
    let synced = files.sync_dir(dir).await;
    synced.map_err(|source| SegmentError::Io { path: dir.to_owned(), source })?;
    Ok(writer.padded())
}
