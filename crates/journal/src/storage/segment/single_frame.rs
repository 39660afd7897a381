use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use catga_host::{BoxFuture, File, Files, Open};

use super::frame::{FRAME_BYTES, frame_end, put};
use super::head::HEAD_BYTES;
use super::{AtPath, FileKind, FrameKind, Head, SYNC_BYTES, SegmentError, SegmentReader};
use crate::failpoints::Failpoint;

pub(crate) const UNFINISHED: &str = "new";

/// Atomically replaces a small file by one with a single frame. The file and its name are durable
/// on return.
///
/// # Errors
/// On an I/O error. The former file is unchanged.
pub fn write_whole<'a>(
    files: &'a dyn Files,
    path: &'a Path,
    kind: FileKind,
    position: u64,
    payload: &'a [u8],
) -> BoxFuture<'a, Result<(), SegmentError>> {
    Box::pin(write_whole_noted(files, path, kind, (position, 0), payload))
}

/// As [`write_whole`], with a [note](Head::note) in the header, which [`read_whole`] ignores.
///
/// # Errors
/// On an I/O error. The former file is unchanged.
pub async fn write_whole_noted(
    files: &dyn Files,
    path: &Path,
    kind: FileKind,
    (position, note): (u64, u64),
    payload: &[u8],
) -> Result<(), SegmentError> {
    let new = unfinished(files, path).at(path)?;
    let bytes = encode_whole(kind, (position, note), payload);
    let file = files.open(&new, Open::Create).at(path)?;
    let written = write_synced(&*file, &bytes, !unsynced(kind)).await;
    if let Err(error) = written {
        let _ = files.remove(&new);
        return Err(error).at(path);
    }
    files.rename(&new, path).at(path)?;
    if unsynced(kind) {
        return Ok(());
    }
    files.sync_dir(path.parent().unwrap_or(Path::new(""))).await.at(path)
}

/// The contents of a file with a single frame.
pub(crate) fn encode_whole(
    kind: FileKind,
    (position, note): (u64, u64),
    payload: &[u8],
) -> Vec<u8> {
    let salt = catga_vocabulary::payload_hash(payload);
    let mut bytes = Head { kind, first: position, salt, note }.encode().to_vec();
    put(&mut bytes, salt, HEAD_BYTES as u64, FrameKind::OWNER, position, &[payload]);
    bytes
}

/// The temporary path for a file at `path`. Removes what a failed attempt left there.
pub(crate) fn unfinished(files: &dyn Files, path: &Path) -> io::Result<PathBuf> {
    let new = path.with_extension(UNFINISHED);
    remove_if_found(files, &new).map(|()| new)
}

pub(crate) fn remove_if_found(files: &dyn Files, path: &Path) -> io::Result<()> {
    match files.remove(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

pub(crate) fn list_if_found(files: &dyn Files, dir: &Path) -> io::Result<Vec<String>> {
    match files.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        listed => listed,
    }
}

/// Removes unfinished files of [`write_whole`] from `dir`, which a crash may leave behind.
///
/// # Errors
/// On an I/O error.
pub fn remove_unfinished(files: &dyn Files, dir: &Path) -> Result<(), SegmentError> {
    remove_with_extension(files, dir, UNFINISHED)
}

pub(crate) fn remove_with_extension(
    files: &dyn Files,
    dir: &Path,
    extension: &str,
) -> Result<(), SegmentError> {
    for name in files.list(dir).at(dir)? {
        if Path::new(&name).extension().is_some_and(|end| end == extension) {
            files.remove(&dir.join(name)).at(dir)?;
        }
    }
    Ok(())
}

/// Writes `bytes`, with a sync after each part.
pub(crate) async fn write_synced(file: &dyn File, bytes: &[u8], synced: bool) -> io::Result<()> {
    for (piece, at) in bytes.chunks(SYNC_BYTES as usize).zip((0..).step_by(SYNC_BYTES as usize)) {
        file.write_at(piece, at)?;
        if synced {
            file.sync().await?;
        }
    }
    Ok(())
}

fn unsynced(kind: FileKind) -> bool {
    kind == FileKind::Checkpoint && Failpoint::CheckpointNotSynced.is_active()
}

/// Reads the position and the payload of a file that [`write_whole`] wrote; none if it does not
/// exist.
///
/// # Errors
/// When the file cannot be read, is corrupt, or is of another kind.
pub fn read_whole(
    files: &dyn Files,
    path: &Path,
    kind: FileKind,
) -> Result<Option<(u64, Bytes)>, SegmentError> {
    let reader = match SegmentReader::open(files, path, kind) {
        Ok(reader) => reader,
        Err(error) if error.is_not_found() => return Ok(None),
        Err(error) => return Err(error),
    };
    only_frame(&reader).map(Some)
}

/// The position and the payload of a file with a single frame.
pub(crate) fn only_frame(reader: &SegmentReader) -> Result<(u64, Bytes), SegmentError> {
    let frame = reader.read(HEAD_BYTES as u64)?;
    let len = reader.len()?;
    if len != frame_end(HEAD_BYTES as u64, frame.payload.len()) {
        return Err(reader.corrupt(len, "the file does not end after its frame"));
    }
    debug_assert!(frame.at + FRAME_BYTES as u64 <= len);
    Ok((frame.position, frame.payload))
}
