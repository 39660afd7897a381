//! Lists, reads and verifies the manifests and pieces in one directory or bucket of backups.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use catga_host::{File, Files, Lock, Open};
use prost::Message;
use sha2::{Digest, Sha256};

use super::catalog::Catalog;
use super::erased_people::{self, ERASED_PEOPLE};
use super::error::NODE_DATA;
use super::manifest::BackupManifest;
use super::stored_piece::{PIECE_BYTES, StoredPiece, length_of};
use super::{BackupError, Backups, Which};
use crate::storage::checkpoint::local_pieces::LocalPieces;
use crate::storage::checkpoint::manifest::Piece;
use crate::storage::checkpoint::partial_piece::PieceCheck;
use crate::storage::objects::{memory_file, window_file};
use crate::storage::segment::{
    AtPath, FileKind, SegmentError, SegmentReader, encode_whole, only_frame,
};
use crate::{DirectoryObjects, ObjectError, Objects};

const EXTENSION: &str = ".backup";

pub(super) const PIECES: &str = "pieces";

pub(super) const CATALOG: &str = "catalog";

pub(super) const ERASED: &str = "erased";

pub(super) const UNUSED: &str = "unused";

pub(super) const DECISIONS: &str = "decisions";

pub(super) const FOUND_ANYWAY: &str = "found-anyway";

pub(super) const PROBE: &str = "probe";

/// The file that is locked while the directory is in use.
const LOCK: &str = "lock";

/// A directory that file systems create.
const LOST_AND_FOUND: &str = "lost+found";

#[derive(Clone, Debug)]
pub(crate) struct BackupStore {
    pub(super) objects: Arc<dyn Objects>,
    /// Only for a directory: its lock, its temporary files, and whole files.
    pub(super) files: Arc<dyn Files>,
    /// The directory, or the address of the bucket.
    pub(super) dir: PathBuf,
    pub(super) options: Backups,
}

type TakeBytes<'a> = &'a mut dyn FnMut(&[u8]) -> Result<(), SegmentError>;

/// True if a directory with these names contains backups.
pub(super) fn are_backups(names: &[String]) -> bool {
    let is_of_backups = |name: &String| name == PIECES || number(name).is_some();
    names.iter().any(is_of_backups) && !names.iter().any(|name| name == "identity")
}

/// The backup number in the name of a manifest.
pub(super) fn number(name: &str) -> Option<u64> {
    let number = name.strip_suffix(EXTENSION)?.parse().ok()?;
    (file_name(number) == name).then_some(number)
}

pub(super) fn file_name(number: u64) -> String {
    format!("{number:08}{EXTENSION}")
}

/// True for a name that may occur in any directory of backups, also in an empty one: the store's own
/// directories, and files that file systems, desktops and Git create (`.snapshot`, `.DS_Store`,
/// `.gitkeep`).
pub(super) fn is_neutral(name: &str) -> bool {
    [PIECES, LOCK, ERASED_PEOPLE, erased_people::UNFINISHED, LOST_AND_FOUND].contains(&name)
        || [CATALOG, ERASED, UNUSED, PROBE, DECISIONS, FOUND_ANYWAY].contains(&name)
        || name.starts_with(erased_people::OF_NODE)
        || name.starts_with('.')
}

/// The error for an address that no store serves. It omits the rest of the address, which may have a password.
fn without_store(url: &Path) -> SegmentError {
    let url = url.to_string_lossy();
    let scheme = url.split(':').next().unwrap_or_default();
    let message = if scheme.eq_ignore_ascii_case("s3") {
        "a bucket needs the feature `s3` of `catga`, and the form s3://BUCKET/PREFIX"
    } else {
        "backups go only to a directory, or to s3://BUCKET/PREFIX"
    };
    let shown = if url.contains(['@', '?']) { format!("{scheme}://…") } else { url.to_string() };
    SegmentError::io(Path::new(&shown), io::Error::new(io::ErrorKind::Unsupported, message))
}

impl BackupStore {
    /// The store of `backups`. Does no I/O.
    pub(super) fn new(files: &Arc<dyn Files>, backups: &Backups) -> Result<Self, SegmentError> {
        let dir = backups.dir.clone();
        let objects: Arc<dyn Objects> = match backups.objects() {
            Some(objects) => Arc::clone(objects),
            None if Backups::is_url(&dir) => return Err(without_store(&dir)),
            None => Arc::new(DirectoryObjects::new(Arc::clone(files), &dir)),
        };
        Ok(Self { objects, files: Arc::clone(files), dir, options: backups.clone() })
    }

    pub(super) fn open(files: &Arc<dyn Files>, backups: &Backups) -> Result<Self, BackupError> {
        let store = Self::new(files, backups)?;
        let names = store.names()?;
        if !are_backups(&names) {
            let found = match names.iter().find(|name| !is_neutral(name)) {
                _ if names.iter().any(|name| name == "identity") => NODE_DATA.to_owned(),
                Some(name) => format!("`{name}`"),
                None => "nothing".to_owned(),
            };
            return Err(BackupError::NotBackups { dir: store.dir, found });
        }
        Ok(store)
    }

    /// Opens the store, and creates its directory if necessary.
    pub(crate) async fn make(
        files: &Arc<dyn Files>,
        backups: &Backups,
    ) -> Result<Self, BackupError> {
        let store = Self::new(files, backups)?;
        if store.is_directory() {
            files.create_dir(&store.dir).await.at(&store.dir)?;
        }
        let names = store.names()?;
        if are_backups(&names) {
            return Ok(store);
        }
        let is_foreign =
            |name: &&String| !is_neutral(name) && !backups.folders_of_shards.contains(name);
        if let Some(name) = names.iter().find(is_foreign) {
            return Err(BackupError::NotBackups { dir: store.dir, found: format!("`{name}`") });
        }
        Ok(store)
    }

    /// The names in the folder `name`; none if that is a file. Fails only while a bucket is unavailable.
    pub(super) fn folder(&self, name: &str) -> Result<Option<Vec<String>>, SegmentError> {
        let path = self.dir.join(name);
        if self.is_directory() {
            return Ok(self.files.list(&path).ok());
        }
        match self.objects.list(name) {
            Err(error @ ObjectError::Unavailable(_)) => Err(SegmentError::io(&path, error.into())),
            // A bucket has no empty folders.
            listed => Ok(listed.ok().filter(|names| !names.is_empty())),
        }
    }

    /// False for a bucket, which has no lock.
    pub(super) fn is_directory(&self) -> bool {
        self.options.objects.is_none()
    }

    /// True if `error` says nothing about its object, and further requests would wait for the same error.
    pub(super) fn is_outage(&self, error: &SegmentError) -> bool {
        !self.is_directory() && matches!(error, SegmentError::Io { .. }) && !error.is_loss()
    }

    pub(super) fn in_use(&self) -> BackupError {
        BackupError::InUse { dir: self.dir.clone() }
    }

    /// Locks a directory.
    ///
    /// # Errors
    /// When it is locked already, or on an I/O error.
    pub(crate) fn lock(&self) -> Result<Option<Lock>, BackupError> {
        if !self.is_directory() {
            return Ok(None);
        }
        let path = self.dir.join(LOCK);
        self.files.lock(&path).map(Some).map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => self.in_use(),
            _ => SegmentError::io(&path, error).into(),
        })
    }

    /// Locks the directory if it is writable. A copy on a read-only medium needs no lock, since no
    /// backup can be added there.
    pub(super) fn lock_if_any(&self) -> Result<Option<Lock>, BackupError> {
        if !self.is_directory() || self.files.open(&self.dir.join(LOCK), Open::Read).is_err() {
            return Ok(None);
        }
        match self.lock() {
            Err(BackupError::File(_)) => Ok(None),
            locked => locked,
        }
    }

    pub(crate) fn pieces_dir(&self) -> PathBuf {
        self.dir.join(PIECES)
    }

    /// The path of a backup's manifest.
    pub(super) fn path(&self, number: u64) -> PathBuf {
        self.dir.join(file_name(number))
    }

    pub(super) fn piece_path(&self, stored: &StoredPiece) -> PathBuf {
        self.pieces_dir().join(stored.name())
    }

    /// The names at the top. A missing directory is an error.
    pub(super) fn names(&self) -> Result<Vec<String>, SegmentError> {
        if self.is_directory() {
            self.files.list(&self.dir).at(&self.dir)
        } else {
            self.objects.list("").at(&self.dir)
        }
    }

    pub(super) fn list(&self, folder: &str) -> Result<Vec<String>, SegmentError> {
        self.objects.list(folder).at(&self.dir.join(folder))
    }

    pub(super) fn stored_pieces(&self) -> Result<BTreeSet<StoredPiece>, SegmentError> {
        let mut pieces = BTreeSet::new();
        pieces.extend(self.list(PIECES)?.iter().filter_map(|name| StoredPiece::of_name(name)));
        Ok(pieces)
    }

    /// The numbers of all backups, oldest first.
    pub(super) fn numbers(&self) -> Result<Vec<u64>, SegmentError> {
        let names = self.names()?;
        let mut numbers = names.iter().filter_map(|name| number(name)).collect::<Vec<_>>();
        // Numbers with more than eight digits are not in the order of their names.
        numbers.sort_unstable();
        Ok(numbers)
    }

    /// The number of the backup `which`.
    pub(super) fn find_number(&self, which: Which) -> Result<u64, BackupError> {
        let numbers = self.numbers()?;
        let number = match which {
            Which::Latest => numbers.last().copied(),
            Which::Number(number) => Some(number).filter(|number| numbers.contains(number)),
            Which::Before(time) => {
                let catalog = Catalog::read(self, &numbers)?;
                let oldest_ms = catalog.newest_first().map(|entry| entry.at_ms).min();
                let found = catalog.find(0, &|entry| entry.at_ms < time.as_millis())?;
                if let (None, Some(oldest_ms)) = (found, oldest_ms) {
                    let oldest = catga_vocabulary::Timestamp::from_millis(oldest_ms);
                    return Err(BackupError::NoBackupBefore {
                        dir: self.dir.clone(),
                        time,
                        oldest,
                    });
                }
                found
            }
        };
        number.ok_or_else(|| BackupError::NoSuchBackup { dir: self.dir.clone(), which, numbers })
    }

    /// Reads the manifest of a backup.
    pub(super) fn read(&self, number: u64) -> Result<BackupManifest, SegmentError> {
        let found = self.read_if_found(number)?;
        found.ok_or_else(|| SegmentError::foreign(&self.path(number), "it was removed"))
    }

    pub(super) fn read_if_found(
        &self,
        number: u64,
    ) -> Result<Option<BackupManifest>, SegmentError> {
        let foreign = |what| SegmentError::foreign(&self.path(number), what);
        let found = self.get_frame(&file_name(number), FileKind::Backup)?;
        let Some((own, payload)) = found else { return Ok(None) };
        if own != number {
            return Err(foreign("it has the number of another backup"));
        }
        let manifest = BackupManifest::decode(number, payload);
        manifest.map(Some).ok_or_else(|| foreign("unknown manifest format"))
    }

    /// The first of these manifests that is neither missing nor corrupt.
    pub(super) fn first_intact(
        &self,
        numbers: &mut dyn Iterator<Item = u64>,
    ) -> Result<Option<BackupManifest>, SegmentError> {
        let mut manifests = numbers.map(|number| self.read(number));
        manifests.find(|read| !read.as_ref().is_err_and(SegmentError::is_loss)).transpose()
    }

    /// Reads an object that can be made again; empty if it is missing or corrupt.
    pub(super) fn read_cache<M: Message + Default>(&self, name: &str) -> Result<M, SegmentError> {
        match self.get_frame(name, FileKind::Backup) {
            Ok(Some((_, payload))) => Ok(M::decode(payload).unwrap_or_default()),
            Err(error) if self.is_outage(&error) => Err(error),
            _ => Ok(M::default()),
        }
    }

    pub(super) fn get(&self, name: &str) -> Result<Option<Bytes>, SegmentError> {
        match self.objects.get(name, None) {
            Err(ObjectError::NotFound) => Ok(None),
            found => found.map(Some).at(&self.dir.join(name)),
        }
    }

    /// The position and the payload of an object with a single frame.
    pub(super) fn get_frame(
        &self,
        name: &str,
        kind: FileKind,
    ) -> Result<Option<(u64, Bytes)>, SegmentError> {
        let Some(bytes) = self.get(name)? else { return Ok(None) };
        only_frame(&SegmentReader::of(memory_file(bytes), &self.dir.join(name), kind)?).map(Some)
    }

    pub(super) async fn put_frame(
        &self,
        name: &str,
        kind: FileKind,
        payload: &[u8],
    ) -> Result<(), SegmentError> {
        let bytes = encode_whole(kind, (0, 0), payload);
        self.objects.put(name, bytes.into()).await.at(&self.dir.join(name))
    }

    pub(super) async fn delete(&self, name: &str) -> Result<(), SegmentError> {
        self.objects.delete(name).await.at(&self.dir.join(name))
    }

    /// Passes a piece to `take` in parts. They count only if the call succeeds, which verifies length and hash.
    pub(super) fn read_piece(
        &self,
        stored: &StoredPiece,
        take: TakeBytes<'_>,
    ) -> Result<(), SegmentError> {
        let name = stored.object();
        let path = self.piece_path(stored);
        let corrupt = |what| Err(SegmentError::damaged(&path, 0, what));
        // Only whole files are large. For the others, a bucket needs one request.
        let is_ranged = stored.length > PIECE_BYTES || self.is_directory();
        if is_ranged && self.objects.length(&name).at(&path)? != stored.length {
            return corrupt("its length differs from that in its name");
        }
        let mut hasher = Sha256::new();
        for start in (0..stored.length).step_by(PIECE_BYTES as usize) {
            let range = is_ranged.then_some(start..stored.length.min(start + PIECE_BYTES));
            let bytes = self.objects.get(&name, range).at(&path)?;
            hasher.update(&bytes);
            take(&bytes)?;
        }
        if <[u8; 32]>::from(hasher.finalize()) != stored.hash {
            return corrupt("its hash differs from that in its name");
        }
        Ok(())
    }

    /// Verifies the length and the hash of a piece.
    pub(super) fn check_bytes(&self, stored: &StoredPiece) -> Result<(), SegmentError> {
        self.read_piece(stored, &mut |_| Ok(()))
    }

    /// Reads and verifies pieces that fit into memory.
    pub(super) fn read_file(&self, pieces: &[StoredPiece]) -> Result<Vec<u8>, SegmentError> {
        let mut all = Vec::new();
        for stored in pieces {
            self.read_piece(stored, &mut |bytes| {
                all.extend_from_slice(bytes);
                Ok(())
            })?;
        }
        Ok(all)
    }

    /// The path by which errors name a file: that of its first piece.
    pub(super) fn file_path(&self, pieces: &[StoredPiece]) -> PathBuf {
        pieces.first().map_or_else(|| self.pieces_dir(), |first| self.piece_path(first))
    }

    /// Reads a file in place, without verifying the hashes of its pieces.
    pub(super) fn open_file(&self, pieces: &[StoredPiece]) -> Arc<dyn File> {
        let objects = Arc::clone(&self.objects);
        let pieces = pieces.to_vec();
        window_file(length_of(&pieces), move |offset| {
            let mut start = 0;
            for stored in &pieces {
                if offset - start < stored.length {
                    let from = (offset - start) / PIECE_BYTES * PIECE_BYTES;
                    let range = from..stored.length.min(from + PIECE_BYTES);
                    return Ok((start + from, objects.get(&stored.object(), Some(range))?));
                }
                start += stored.length;
            }
            Err(io::ErrorKind::UnexpectedEof.into())
        })
    }

    /// Verifies the contents of a file against `piece`.
    pub(super) fn check_contents(
        &self,
        piece: &Piece,
        pieces: &[StoredPiece],
    ) -> Result<(), SegmentError> {
        let path = self.file_path(pieces);
        let length = length_of(pieces);
        if piece.length() != length {
            let what = "its length differs from that in its manifest";
            return Err(SegmentError::damaged(&path, 0, what));
        }
        let file = self.open_file(pieces);
        PieceCheck::new(piece, &LocalPieces::default()).advance(&file, &path, (length, length))
    }
}
