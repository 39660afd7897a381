use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use catga_host::{File, Files, Lock, Open};

use super::erased_people::{self, ERASED_PEOPLE, ErasedPeople};
use super::manifest::BackupManifest;
use super::stored_piece::StoredPiece;
use super::{BackupError, Backups, Which};
use crate::gather::Gather;
use crate::storage::checkpoint::local_pieces::LocalPieces;
use crate::storage::checkpoint::manifest::Piece;
use crate::storage::checkpoint::partial_piece::PieceCheck;
use crate::storage::segment::{AtPath, FileKind, SegmentError, read_whole, write_whole};

const EXTENSION: &str = ".backup";

const PIECES: &str = "pieces";

/// The file that is locked while the directory is in use.
const LOCK: &str = "lock";

/// A directory that file systems create.
const LOST_AND_FOUND: &str = "lost+found";

#[derive(Clone, Debug)]
pub(crate) struct BackupStore {
    pub(super) files: Arc<dyn Files>,
    pub(super) dir: PathBuf,
    pub(super) keep: Option<usize>,
    /// The next backup merges this into the list in the directory.
    pub(super) erased: ErasedPeople,
}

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

fn file_name(number: u64) -> String {
    format!("{number:08}{EXTENSION}")
}

/// True for a name that may occur in any directory of backups, also in an empty one: the store's own
/// directories, and files that file systems, desktops and Git create (`.snapshot`, `.DS_Store`,
/// `.gitkeep`).
pub(super) fn is_neutral(name: &str) -> bool {
    [PIECES, LOCK, ERASED_PEOPLE, erased_people::UNFINISHED, LOST_AND_FOUND].contains(&name)
        || name.starts_with(erased_people::OF_NODE)
        || name.starts_with('.')
}

impl BackupStore {
    pub(super) fn open(files: &Arc<dyn Files>, dir: &Path) -> Result<Self, BackupError> {
        let names = files.list(dir).at(dir)?;
        if !are_backups(&names) {
            let found = names.iter().find(|name| !is_neutral(name));
            let found = found.map_or("nothing".to_owned(), |name| format!("`{name}`"));
            return Err(BackupError::NotBackups { dir: dir.to_owned(), found });
        }
        let erased = ErasedPeople::default();
        Ok(Self { files: Arc::clone(files), dir: dir.to_owned(), keep: None, erased })
    }

    /// Opens the directory, and creates it if necessary.
    pub(crate) async fn make(
        files: &Arc<dyn Files>,
        backups: &Backups,
    ) -> Result<Self, BackupError> {
        let (dir, keep, erased) = (backups.dir(), backups.keep, backups.erased.clone());
        files.create_dir(dir).await.at(dir)?;
        let names = files.list(dir).at(dir)?;
        let other = names.iter().find(|name| !is_neutral(name));
        if let Some(found) = other.filter(|_| !are_backups(&names)) {
            let found = format!("`{found}`");
            return Err(BackupError::NotBackups { dir: dir.to_owned(), found });
        }
        Ok(Self { files: Arc::clone(files), dir: dir.to_owned(), keep, erased })
    }

    /// Locks the directory.
    ///
    /// # Errors
    /// When it is locked already, or on an I/O error.
    pub(crate) fn lock(&self) -> Result<Lock, BackupError> {
        let path = self.dir.join(LOCK);
        self.files.lock(&path).map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => BackupError::InUse { dir: self.dir.clone() },
            _ => SegmentError::io(&path, error).into(),
        })
    }

    /// Locks the directory if it is writable. A copy on a read-only medium needs no lock, since no
    /// backup can be added there.
    pub(super) fn lock_if_any(&self) -> Result<Option<Lock>, BackupError> {
        if self.files.open(&self.dir.join(LOCK), Open::Read).is_err() {
            return Ok(None);
        }
        match self.lock() {
            Err(BackupError::File(_)) => Ok(None),
            locked => locked.map(Some),
        }
    }

    pub(super) fn pieces_dir(&self) -> PathBuf {
        self.dir.join(PIECES)
    }

    /// The path of a backup's manifest.
    pub(super) fn path(&self, number: u64) -> PathBuf {
        self.dir.join(file_name(number))
    }

    pub(super) fn piece_path(&self, stored: &StoredPiece) -> PathBuf {
        self.pieces_dir().join(stored.name())
    }

    /// The numbers of all backups, oldest first.
    pub(super) fn numbers(&self) -> Result<Vec<u64>, SegmentError> {
        let names = self.list(&self.dir)?;
        let mut numbers = names.iter().filter_map(|name| number(name)).gather();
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
        };
        number.ok_or_else(|| BackupError::NoSuchBackup { dir: self.dir.clone(), which, numbers })
    }

    /// Reads the manifest of a backup.
    pub(super) fn read(&self, number: u64) -> Result<BackupManifest, SegmentError> {
        let path = self.path(number);
        let found = read_whole(&*self.files, &path, FileKind::Backup)?;
        let foreign = |what| SegmentError::foreign(&path, what);
        let (own, payload) = found.ok_or_else(|| foreign("it was removed"))?;
        if own != number {
            return Err(foreign("it has the number of another backup"));
        }
        BackupManifest::decode(number, payload).ok_or_else(|| foreign("unknown manifest format"))
    }

    /// Writes the manifest of a backup. Its pieces must be durable.
    pub(super) async fn write(&self, backup_manifest: &BackupManifest) -> Result<(), SegmentError> {
        let (number, payload) = (backup_manifest.number, backup_manifest.encode());
        write_whole(&*self.files, &self.path(number), FileKind::Backup, number, &payload).await
    }

    /// Verifies the length and the hash of a piece.
    pub(super) fn check_bytes(&self, stored: &StoredPiece) -> Result<Arc<dyn File>, SegmentError> {
        let path = self.piece_path(stored);
        let file = self.files.open(&path, Open::Read).at(&path)?;
        let corrupt = |what| SegmentError::damaged(&path, 0, what);
        let length = file.len().at(&path)?;
        if length != stored.length {
            return Err(corrupt("its length differs from that in its name"));
        }
        if StoredPiece::of_file(stored.kind, &*file, &path, length)? != *stored {
            return Err(corrupt("its hash differs from that in its name"));
        }
        Ok(file)
    }

    /// As [`check_bytes`](Self::check_bytes), and also verifies the contents against `piece`.
    pub(super) fn check(&self, piece: &Piece, stored: &StoredPiece) -> Result<(), SegmentError> {
        let file = self.check_bytes(stored)?;
        let (path, length) = (self.piece_path(stored), stored.length);
        let corrupt = |what| SegmentError::damaged(&path, 0, what);
        if piece.length() != length {
            return Err(corrupt("its length differs from that in its manifest"));
        }
        PieceCheck::new(piece, &LocalPieces::default()).advance(&file, &path, (length, length))
    }
}
