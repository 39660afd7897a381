use std::io;
use std::path::{Path, PathBuf};

/// The reason why a file could not be read or written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SegmentError {
    /// An I/O error.
    #[error("{}: {source}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The file is corrupt.
    #[error("{} is corrupt at byte {at}: {what}", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The byte position.
        at: u64,
        /// What is wrong there.
        what: &'static str,
    },
    /// The file has another format version.
    #[error(
        "{} has format {found}, and this build reads format {}; run the build that wrote it",
        path.display(),
        super::FORMAT
    )]
    Format {
        /// The file.
        path: PathBuf,
        /// The format version of the file.
        found: u32,
    },
    /// The file was removed while it was open.
    #[error("{} was removed while it was in use", path.display())]
    Vanished {
        /// The file.
        path: PathBuf,
    },
    /// The file is intact, but not the expected one.
    #[error("{} is not the expected file: {what}", path.display())]
    Foreign {
        /// The file.
        path: PathBuf,
        /// What differs.
        what: &'static str,
    },
}

/// The error code of an unreadable sector.
const EIO: i32 = 5;
/// The error codes for too many open files, in the system and in this process.
const ENFILE: i32 = 23;
const EMFILE: i32 = 24;

impl SegmentError {
    #[cold]
    #[inline(never)]
    pub(crate) fn io(path: &Path, source: io::Error) -> Self {
        Self::Io { path: path.to_owned(), source }
    }

    #[cold]
    #[inline(never)]
    pub(crate) fn foreign(path: &Path, what: &'static str) -> Self {
        Self::Foreign { path: path.to_owned(), what }
    }

    #[cold]
    #[inline(never)]
    pub(crate) fn damaged(path: &Path, at: u64, what: &'static str) -> Self {
        Self::Damaged { path: path.to_owned(), at, what }
    }

    /// The file.
    pub(crate) fn path(&self) -> &Path {
        match self {
            Self::Io { path, .. }
            | Self::Damaged { path, .. }
            | Self::Format { path, .. }
            | Self::Vanished { path }
            | Self::Foreign { path, .. } => path,
        }
    }

    /// True if the file does not exist.
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::Io { source, .. } if source.kind() == io::ErrorKind::NotFound)
    }

    /// True if data is missing or corrupt, though the disk works.
    pub(crate) fn is_corruption(&self) -> bool {
        use io::ErrorKind::{NotFound, UnexpectedEof};
        match self {
            Self::Io { source, .. } => matches!(source.kind(), NotFound | UnexpectedEof),
            Self::Format { .. } => false,
            Self::Damaged { .. } | Self::Vanished { .. } | Self::Foreign { .. } => true,
        }
    }

    /// True if data is missing or corrupt, or the disk reports an unreadable sector (EIO).
    pub fn is_loss(&self) -> bool {
        let is_of_the_disk = |source: &io::Error| source.raw_os_error() == Some(EIO);
        self.is_corruption() || matches!(self, Self::Io { source, .. } if is_of_the_disk(source))
    }

    /// True if the file exists already.
    pub(crate) fn is_taken(&self) -> bool {
        matches!(self, Self::Io { source, .. } if source.kind() == io::ErrorKind::AlreadyExists)
    }

    /// True if a retry may succeed: the disk is [full](Self::is_full), or too many files are open.
    pub fn is_temporary(&self) -> bool {
        let has_too_many_files = |source: &io::Error| {
            source.raw_os_error().is_some_and(|code| [EMFILE, ENFILE].contains(&code))
        };
        self.is_full() || matches!(self, Self::Io { source, .. } if has_too_many_files(source))
    }

    /// True if the disk or a quota is full, or the file has reached the limit of its size.
    pub fn is_full(&self) -> bool {
        use io::ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
        matches!(self, Self::Io { source, .. }
            if matches!(source.kind(), StorageFull | QuotaExceeded | FileTooLarge))
    }
}

/// Adds the path to the error of an operation on a file.
pub(crate) trait AtPath<T> {
    fn at(self, path: &Path) -> Result<T, SegmentError>;
}

impl<T> AtPath<T> for io::Result<T> {
    fn at(self, path: &Path) -> Result<T, SegmentError> {
        self.map_err(|error| SegmentError::io(path, error))
    }
}

impl From<SegmentError> for io::Error {
    fn from(error: SegmentError) -> Self {
        let kind = match &error {
            SegmentError::Io { source, .. } => source.kind(),
            _ => io::ErrorKind::InvalidData,
        };
        Self::new(kind, error)
    }
}
