//! The files with the cursors of subscribers with `each = "node"`: a cursor goes in, and comes out only for the same
//! subscriber and journal.

#[cfg(test)]
mod fuzz;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use catga_core::sorted::VecMap;
use catga_core::{Offset, payload_hash};
use catga_host::Files;
use catga_journal::segment::{FileKind, SegmentError, SlotFile, read_whole, write_whole};
use prost::Message;

use crate::base::named_files::{NamedFiles, ReadError, WriteError, check_layout, may_pass};
use crate::subscribers::cursors::cursor::Cursor;
use crate::subscribers::renames::former_names::FormerNames;

const LOG_TARGET: &str = "catga_runtime::read::subscription::cursor_store";

const EXTENSION: &str = ".cursor";

/// The layout of a cursor within its file.
const LAYOUT: u32 = 1;

/// Stores the cursors of subscribers with `each = "node"` in a directory, one file for each subscriber.
///
/// After a clean shutdown, no event is redelivered. A process crash redelivers the events of the last milliseconds,
/// and a power loss those of the last second or two.
#[derive(Clone, Debug)]
pub struct CursorStore {
    cursors: NamedFiles,
    /// The incarnation in which each subscriber has had a cursor, which tells a lost file from a new subscriber.
    /// The position of the file is the offset after which the subscriber began.
    known: NamedFiles,
    /// The former names of each successor. The position of the file is the incarnation.
    former: NamedFiles,
}

/// Identifies the subscriber and the journal of a cursor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CursorKey {
    pub(crate) subscriber: &'static str,
    /// The incarnation of the journal.
    pub(crate) incarnation: u64,
}

#[derive(Debug)]
pub(crate) struct CursorFile {
    key: CursorKey,
    slots: SlotFile,
    /// The journal's stamp at the cursor that the file had when it was opened; none in files of earlier releases.
    pub(super) stamp: Option<u64>,
}

impl CursorStore {
    /// A store in the directory `dir`, which is created with the first cursor. `dir.known` beside it lists the cursors.
    pub fn new(files: Arc<dyn Files>, dir: impl Into<PathBuf>) -> Self {
        let dir: PathBuf = dir.into();
        let known = NamedFiles::new(files.clone(), dir.with_extension("known"), ".known");
        let former = NamedFiles::new(files.clone(), dir.with_extension("known"), ".former");
        Self { cursors: NamedFiles::new(files, dir, EXTENSION), known, former }
    }

    /// The offset after which `key` began, or zero if that is unknown. None if it has had no cursor. Blocks.
    pub(crate) fn began(&self, key: CursorKey) -> Result<Option<Offset>, SegmentError> {
        match read_whole(&*self.known.files, &self.known.path(key.subscriber), FileKind::Cursor) {
            Ok(Some((began, of))) if *of == key.incarnation.to_le_bytes() => {
                Ok(Some(Offset(began)))
            }
            Err(error) if may_pass(&error) => Err(error),
            _ => Ok(None),
        }
    }

    /// Notes that `key` has a durable cursor. Blocks.
    pub(super) async fn remember(&self, key: CursorKey, began: Offset) -> Result<(), WriteError> {
        if self.began(key)?.is_none() {
            self.known.create_dir().await?;
            let path = self.known.path(key.subscriber);
            let content = key.incarnation.to_le_bytes();
            write_whole(&*self.known.files, &path, FileKind::Cursor, began.0, &content).await?;
        }
        Ok(())
    }

    /// Empty unless a cursor was handed over to `subscriber` in this `incarnation`. Blocks.
    pub(crate) fn former_names(
        &self,
        subscriber: &str,
        incarnation: u64,
    ) -> Result<FormerNames, SegmentError> {
        let read = read_whole(&*self.former.files, &self.former.path(subscriber), FileKind::Cursor);
        let found = match read {
            Ok(found) => found,
            Err(error) if may_pass(&error) => return Err(error),
            Err(error) => {
                tracing::warn!(target: LOG_TARGET, subscriber, %error, "events that were handed over get the keys of the new name");
                None
            }
        };
        let own = found.filter(|(of, _)| *of == incarnation);
        Ok(own.and_then(|(_, names)| FormerNames::decode(names).ok()).unwrap_or_default())
    }

    /// The `names` are durable when this returns. Blocks.
    pub(super) async fn write_former_names(
        &self,
        key: CursorKey,
        names: &FormerNames,
    ) -> Result<(), WriteError> {
        self.former.create_dir().await?;
        let path = self.former.path(key.subscriber);
        let names = names.encode_to_vec();
        write_whole(&*self.former.files, &path, FileKind::Cursor, key.incarnation, &names).await?;
        Ok(())
    }

    /// Opens the file of `key`; none if it does not exist. Blocks.
    pub(crate) async fn open(
        &self,
        key: CursorKey,
    ) -> Result<Option<(CursorFile, Cursor)>, ReadError> {
        let opened =
            SlotFile::open(&*self.cursors.files, &self.path(key), FileKind::Cursor).await?;
        let Some((slots, record)) = opened else { return Ok(None) };
        let (cursor, stamp) = decode(record, key.subscriber, key.incarnation)?;
        Ok(Some((CursorFile { key, slots, stamp }, cursor)))
    }

    /// Creates or replaces the file of `key`. The cursor is durable when this returns. Blocks.
    pub(super) async fn create(
        &self,
        key: CursorKey,
        cursor: Cursor,
        stamp: Option<u64>,
    ) -> Result<CursorFile, WriteError> {
        self.cursors.create_dir().await?;
        let path = self.path(key);
        let record = encode(cursor, stamp, key);
        let slots = SlotFile::create(&*self.cursors.files, &path, FileKind::Cursor, &record);
        Ok(CursorFile { key, slots: slots.await?, stamp })
    }

    /// The files of subscribers other than `names`, by the name of their subscriber. Blocks.
    pub(crate) fn others(&self, names: &[&str]) -> Result<VecMap<String, PathBuf>, SegmentError> {
        let dir = self.cursors.path("");
        let named = |file: String| (name_of(&file), dir.with_file_name(&file));
        Ok(self.cursors.others(names)?.into_iter().map(named).collect())
    }

    /// Reads the cursor of `subscriber` from the file at `path`. Blocks.
    pub(crate) fn read(
        &self,
        path: &Path,
        subscriber: &str,
        incarnation: u64,
    ) -> Result<Option<Cursor>, ReadError> {
        let record = SlotFile::read(&*self.cursors.files, path, FileKind::Cursor)?;
        record.map(|record| Ok(decode(record, subscriber, incarnation)?.0)).transpose()
    }

    /// Deletes the cursor of `subscriber` at `path`, if it exists. One that `is_handed_over` stays known, so that it
    /// pauses after a rollback. Blocks.
    pub(crate) fn remove(
        &self,
        path: &Path,
        subscriber: &str,
        is_handed_over: bool,
    ) -> io::Result<()> {
        let remove = |path: &Path| match self.cursors.files.remove(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        };
        if !is_handed_over {
            remove(&self.known.path(subscriber))?;
        }
        remove(&self.former.path(subscriber))?;
        remove(path)
    }

    pub(crate) fn path(&self, key: CursorKey) -> PathBuf {
        self.cursors.path(key.subscriber)
    }
}

impl CursorFile {
    /// Writes `cursor`, which then survives a crash of the process. Blocks.
    pub(crate) fn write(&mut self, cursor: Cursor, stamp: Option<u64>) -> Result<(), WriteError> {
        Ok(self.slots.write(&encode(cursor, stamp, self.key))?)
    }

    /// Makes the last written cursor durable. Blocks.
    pub(crate) async fn sync(&mut self) -> Result<(), WriteError> {
        Ok(self.slots.sync().await?)
    }
}

/// Encodes, in little-endian: the layout (u32), the processed events in the next effect (u32), the hash of the name
/// (u64), the incarnation (u64), the offset (u64) and, if it is known, the journal's stamp there (u64).
fn encode(cursor: Cursor, stamp: Option<u64>, key: CursorKey) -> Vec<u8> {
    let mut record = Vec::with_capacity(40);
    record.put_u32_le(LAYOUT);
    record.put_u32_le(cursor.done);
    record.put_u64_le(payload_hash(key.subscriber.as_bytes()));
    record.put_u64_le(key.incarnation);
    record.put_u64_le(cursor.upto.0);
    stamp.into_iter().for_each(|stamp| record.put_u64_le(stamp));
    record
}

/// Returns the cursor and its stamp, if it belongs to `subscriber` in the `expected` incarnation.
fn decode(
    mut record: Bytes,
    subscriber: &str,
    expected: u64,
) -> Result<(Cursor, Option<u64>), ReadError> {
    check_layout(&mut record, LAYOUT)?;
    let done = record.try_get_u32_le()?;
    if record.try_get_u64_le()? != payload_hash(subscriber.as_bytes()) {
        return Err(ReadError::OtherName("another subscriber".to_owned()));
    }
    let incarnation = record.try_get_u64_le()?;
    if incarnation != expected {
        return Err(ReadError::OtherIncarnation(incarnation));
    }
    let upto = Offset(record.try_get_u64_le()?);
    Ok((Cursor { upto, done }, record.try_get_u64_le().ok()))
}

/// The name of the subscriber whose cursor is in `file`. The name of a file has only the start of a very long name.
fn name_of(file: &str) -> String {
    let mut parts = file.strip_suffix(EXTENSION).unwrap_or(file).split('%');
    let mut name = Vec::from(parts.next().unwrap_or_default());
    for part in parts {
        let (hex, rest) = part.split_at_checked(2).unwrap_or(("", part));
        name.extend(u8::from_str_radix(hex, 16).ok());
        name.extend_from_slice(rest.as_bytes());
    }
    String::from_utf8_lossy(&name).into_owned()
}

#[cfg(test)]
mod tests {
    use catga_host::Disk;

    use super::*;

    const MAIL: CursorKey = CursorKey { subscriber: "mail", incarnation: 7 };

    #[tokio::test]
    async fn a_cursor_is_read_only_under_its_own_key() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = CursorStore::new(Arc::new(Disk), dir.path().join("made"));
        assert!(store.open(MAIL).await.expect("readable").is_none());
        let cursor = Cursor { upto: Offset(9), done: 2 };
        store.create(MAIL, cursor, None).await.expect("created");
        let (_, found) = store.open(MAIL).await.expect("readable").expect("there");
        assert_eq!(found, cursor);
        let restored = store.open(CursorKey { incarnation: 8, ..MAIL }).await;
        assert!(matches!(restored, Err(ReadError::OtherIncarnation(7))), "{restored:?}");
        let other = CursorKey { subscriber: "other", ..MAIL };
        std::fs::copy(store.path(MAIL), store.path(other)).expect("copied");
        let found = store.open(other).await;
        assert!(matches!(found, Err(ReadError::OtherName(_))), "{found:?}");
    }
}
