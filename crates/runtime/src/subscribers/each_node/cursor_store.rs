//! Reads and writes the files in which a node keeps the cursors of its subscribers with `each = "node"`.
//!
//! With the directory `cursors`, the subscriber `mail` has up to three files:
//!
//! | file                        | content                                                                    |
//! |-----------------------------|----------------------------------------------------------------------------|
//! | `cursors/mail.cursor`       | the cursor, which is overwritten in place                                  |
//! | `cursors.known/mail.known`  | a marker that `mail` has had a cursor, and the offset after which it began |
//! | `cursors.known/mail.former` | the [`FormerNames`], if another subscriber was handed over to `mail`       |
//!
//! If the cursor file is missing, the marker shows whether it was lost or the subscriber is new. The marker is in a
//! second directory, so it also survives the loss of the whole directory `cursors`.
//!
//! Each file also names the incarnation of the journal, which changes with a restore. A file from another incarnation
//! is not used, and neither is a cursor that was written for another subscriber.

#[cfg(test)]
mod fuzz;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use catga_host::Files;
use catga_journal::segment::{FileKind, SegmentError, SlotFile, read_whole, write_whole};
use catga_vocabulary::{Offset, payload_hash};
use prost::Message;

use crate::base::named_files::{NamedFiles, ReadError, WriteError, check_layout, may_be_temporary};
use crate::subscribers::cursors::cursor::Cursor;
use crate::subscribers::renames::former_names::FormerNames;

const EXTENSION: &str = ".cursor";

/// The version of the format that [`encode`] writes.
const LAYOUT: u32 = 1;

/// Stores the cursors of subscribers with `each = "node"` in a directory, one file for each subscriber.
///
/// After a clean shutdown, no event is redelivered. A process crash redelivers the events of the last milliseconds,
/// and a power loss those of the last second or two.
#[derive(Clone, Debug)]
pub struct CursorStore {
    /// The `.cursor` files.
    cursors: NamedFiles,
    /// The `.known` files, which mark the subscribers that have had a cursor. The payload of a file is the incarnation
    /// of the journal. Its header field `position` holds the offset after which the subscriber began.
    known: NamedFiles,
    /// The `.former` files. The payload of a file is the [`FormerNames`] of a subscriber. Here the header field
    /// `position` holds no offset, but the incarnation of the journal.
    former: NamedFiles,
}

/// Identifies the subscriber and the journal of a cursor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CursorKey {
    pub(crate) subscriber: &'static str,
    /// The incarnation of the journal.
    pub(crate) incarnation: u64,
}

/// The open file of one cursor.
#[derive(Debug)]
pub(crate) struct CursorFile {
    key: CursorKey,
    slots: SlotFile,
    /// The [stamp](crate::base::stamp) that the file had when it was opened: a hash that identifies the effect at the
    /// cursor, and so reveals if the journal has lost that effect. `None` in files that were written without one.
    pub(super) stamp: Option<u64>,
}

impl CursorStore {
    /// A store in the directory `dir`, which is created with the first cursor. A second directory beside it,
    /// `dir.known`, lists the subscribers that have had a cursor.
    pub fn new(files: Arc<dyn Files>, dir: impl Into<PathBuf>) -> Self {
        let dir: PathBuf = dir.into();
        let known = NamedFiles::new(files.clone(), dir.with_extension("known"), ".known");
        let former = NamedFiles::new(files.clone(), dir.with_extension("known"), ".former");
        Self { cursors: NamedFiles::new(files, dir, EXTENSION), known, former }
    }

    /// Reads the marker of the subscriber of `key`, and returns the offset after which the subscriber began, or zero if
    /// that offset is unknown. `None` if the subscriber has had no cursor in this incarnation. Blocks the thread.
    pub(crate) fn began(&self, key: CursorKey) -> Result<Option<Offset>, SegmentError> {
        match read_whole(&*self.known.files, &self.known.path(key.subscriber), FileKind::Cursor) {
            Ok(Some((began, incarnation))) if *incarnation == key.incarnation.to_le_bytes() => {
                Ok(Some(Offset(began)))
            }
            // The read has failed, but the marker may be intact. Report the error instead of "no marker".
            Err(error) if may_be_temporary(&error) => Err(error),
            // The marker is missing, damaged, or from another incarnation.
            _ => Ok(None),
        }
    }

    /// Writes the marker which says that the subscriber of `key` has a durable cursor, and began after the offset
    /// `began`. An existing marker stays as it is. Blocks the thread.
    pub(super) async fn remember(&self, key: CursorKey, began: Offset) -> Result<(), WriteError> {
        if self.began(key)?.is_none() {
            self.known.create_dir().await?;
            let path = self.known.path(key.subscriber);
            let content = key.incarnation.to_le_bytes();
            write_whole(&*self.known.files, &path, FileKind::Cursor, began.0, &content).await?;
        }
        Ok(())
    }

    /// Reads the former names of `subscriber`. They are empty unless another subscriber was handed over to it in this
    /// `incarnation`. Blocks the thread.
    pub(crate) fn former_names(
        &self,
        subscriber: &str,
        incarnation: u64,
    ) -> Result<FormerNames, SegmentError> {
        let read = read_whole(&*self.former.files, &self.former.path(subscriber), FileKind::Cursor);
        let found = match read {
            Ok(found) => found,
            Err(error) if may_be_temporary(&error) => return Err(error),
            // The file is damaged for good, so go on without former names. The only consequence is that events from
            // before the handover get other idempotency keys.
            Err(error) => {
                tracing::warn!(subscriber, %error, "events that were handed over get the keys of the new name");
                None
            }
        };
        match found {
            Some((written_in, names)) if written_in == incarnation => {
                Ok(FormerNames::decode(names).unwrap_or_default())
            }
            _ => Ok(FormerNames::default()),
        }
    }

    /// Replaces the former names of the subscriber of `key`. They are durable when this returns. Blocks the thread.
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

    /// Opens the cursor file of `key`, and reads the cursor. `None` if the file does not exist. Blocks the thread.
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

    /// Creates or replaces the cursor file of `key`. The cursor is durable when this returns. Blocks the thread.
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

    /// The cursor files of all subscribers other than `names`, by the name of their subscriber. Blocks the thread.
    pub(crate) fn others(&self, names: &[&str]) -> Result<BTreeMap<String, PathBuf>, SegmentError> {
        let any_file_in_dir = self.cursors.path("");
        let files = self.cursors.others(names)?;
        let name_and_path = |file: String| (name_of(&file), any_file_in_dir.with_file_name(&file));
        Ok(files.into_iter().map(name_and_path).collect())
    }

    /// Reads the cursor of `subscriber` from the file at `path`. `None` if the file does not exist. Blocks the thread.
    pub(crate) fn read(
        &self,
        path: &Path,
        subscriber: &str,
        incarnation: u64,
    ) -> Result<Option<Cursor>, ReadError> {
        let record = SlotFile::read(&*self.cursors.files, path, FileKind::Cursor)?;
        let Some(record) = record else { return Ok(None) };
        let (cursor, _stamp) = decode(record, subscriber, incarnation)?;
        Ok(Some(cursor))
    }

    /// Deletes the files of `subscriber`, whose cursor is at `path`. A missing file is no error. Blocks the thread.
    ///
    /// If the subscriber `is_handed_over` to a new name, its marker stays. When a rollback runs the subscriber again,
    /// it then finds that its cursor is missing, and pauses instead of beginning anew.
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

    /// The path of the cursor file of `key`, whether or not the file exists.
    pub(crate) fn path(&self, key: CursorKey) -> PathBuf {
        self.cursors.path(key.subscriber)
    }
}

impl CursorFile {
    /// Writes `cursor`, which then survives a crash of the process, but not yet a power loss. Blocks the thread.
    pub(crate) fn write(&mut self, cursor: Cursor, stamp: Option<u64>) -> Result<(), WriteError> {
        Ok(self.slots.write(&encode(cursor, stamp, self.key))?)
    }

    /// Makes the last written cursor durable. Blocks the thread.
    pub(crate) async fn sync(&mut self) -> Result<(), WriteError> {
        Ok(self.slots.sync().await?)
    }
}

/// Encodes the content of a cursor file. All numbers are little-endian.
///
/// | type | content                                                        |
/// |------|----------------------------------------------------------------|
/// | u32  | [`LAYOUT`]                                                     |
/// | u32  | the number of processed events in the effect after the offset  |
/// | u64  | the hash of the subscriber's name                              |
/// | u64  | the incarnation of the journal                                 |
/// | u64  | the offset up to which all events are processed                |
/// | u64  | the stamp of the journal at that offset; omitted if unknown    |
fn encode(cursor: Cursor, stamp: Option<u64>, key: CursorKey) -> Vec<u8> {
    let mut record = Vec::with_capacity(40);
    record.put_u32_le(LAYOUT);
    record.put_u32_le(cursor.done);
    record.put_u64_le(payload_hash(key.subscriber.as_bytes()));
    record.put_u64_le(key.incarnation);
    record.put_u64_le(cursor.upto.0);
    if let Some(stamp) = stamp {
        record.put_u64_le(stamp);
    }
    record
}

/// Decodes a cursor and its stamp. Fails if the cursor was written for another subscriber than `subscriber`, or in
/// another incarnation than `expected_incarnation`.
fn decode(
    mut record: Bytes,
    subscriber: &str,
    expected_incarnation: u64,
) -> Result<(Cursor, Option<u64>), ReadError> {
    check_layout(&mut record, LAYOUT)?;
    let done = record.try_get_u32_le()?;
    if record.try_get_u64_le()? != payload_hash(subscriber.as_bytes()) {
        return Err(ReadError::OtherName("another subscriber".to_owned()));
    }
    let incarnation = record.try_get_u64_le()?;
    if incarnation != expected_incarnation {
        return Err(ReadError::OtherIncarnation(incarnation));
    }
    let upto = Offset(record.try_get_u64_le()?);
    let stamp = record.try_get_u64_le().ok();
    Ok((Cursor { upto, done }, stamp))
}

/// Recovers the name of a subscriber from the percent-encoded name of its cursor `file`: `%4Dail.cursor` yields `Mail`.
///
/// A very long name cannot be recovered in full, since the name of the file has only its start.
fn name_of(file: &str) -> String {
    let mut parts = file.strip_suffix(EXTENSION).unwrap_or(file).split('%');
    let mut name = Vec::from(parts.next().unwrap_or_default());
    for part in parts {
        // Each further part followed a `%`, and so begins with the two hex digits of one byte.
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
