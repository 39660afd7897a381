use std::io;
use std::path::PathBuf;

use catga_journal::segment::SegmentError;
use catga_vocabulary::{Fault, FaultCode};

/// The advice to the operator when a corrupt file prevents the start.
pub(crate) const CORRUPT_REMEDY: &str =
    "No file was changed. Restore the data directory from a backup, or replace the node";

/// Why a log cannot be opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StorageError {
    /// The directory cannot be used.
    #[error("cannot use the log directory {}: {source}", path.display())]
    Directory {
        /// The directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A file cannot be read or written, or is corrupted.
    #[error(transparent)]
    File(#[from] SegmentError),
    /// Durable data is missing or corrupted.
    #[error(
        "the log is damaged: {} at byte {at}: {what}. No file was changed. Restore the data \
         directory from a backup, or replace the node",
        path.display()
    )]
    Corrupt {
        /// The file.
        path: PathBuf,
        /// The position in the file.
        at: u64,
        /// The corruption.
        what: String,
    },
    /// A segment that the log needs is missing.
    #[error(
        "the log segment {} is missing: {} shows that it existed. No file was changed. Put the \
         file back, restore the node from a backup, or replace the node",
        path.display(),
        beside.display()
    )]
    Missing {
        /// The missing file.
        path: PathBuf,
        /// The adjacent segment.
        beside: PathBuf,
    },
}

impl From<StorageError> for Fault {
    fn from(error: StorageError) -> Self {
        let code = match &error {
            StorageError::File(file) if file.is_full() => FaultCode::StorageFull,
            StorageError::Directory { .. } | StorageError::File(SegmentError::Io { .. }) => {
                FaultCode::LogUnavailable
            }
            _ => FaultCode::Unreadable,
        };
        match error {
            StorageError::File(SegmentError::Damaged { .. }) => {
                Self::new(code, format!("{error}. {CORRUPT_REMEDY}"))
            }
            _ => Self::new(code, error.to_string()),
        }
    }
}
