use std::io;
use std::path::PathBuf;

use catga_journal::segment::SegmentError;
use catga_vocabulary::{Fault, FaultCode, NodeName};

/// Why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DataDirError {
    /// It cannot be created, listed or locked.
    #[error(
        "the data directory {} cannot be used: {source}; it must be a directory that this user may \
         write to",
        dir.display()
    )]
    Unusable {
        /// The directory.
        dir: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// Another process uses the directory to inspect.
    #[error(
        "the data directory {} is in use by another process: stop the node, or use a backup",
        dir.display()
    )]
    NotStopped {
        /// The directory.
        dir: PathBuf,
    },
    /// Another process uses it.
    #[error(
        "the data directory {} is in use by another process: stop that process, or give this node \
         its own directory",
        dir.display()
    )]
    InUse {
        /// The directory.
        dir: PathBuf,
    },
    /// It belongs to a node whose journal is on servers.
    #[error(
        "the data directory {} belongs to a node whose journal is on a server, such as PostgreSQL: start this node with \
         the settings of that server (`journal.in` and its address), or move the journal by a backup and a restore",
        dir.display()
    )]
    OnServers {
        /// The directory.
        dir: PathBuf,
    },
    /// It belongs to another node.
    #[error(
        "the data directory {} belongs to node `{owner}`, and this is `{name}`: give `{name}` its \
         own directory, or start the node as `{owner}`",
        dir.display()
    )]
    WrongNode {
        /// The directory.
        dir: PathBuf,
        /// The node that it belongs to.
        owner: NodeName,
        /// The node that tried to open it.
        name: NodeName,
    },
    /// It contains data of a node, but no identity.
    #[error(
        "the data directory {} has no file `identity`, but `{other}` is data of a node: restore \
         the file, or specify the directory that has one; a new node needs a directory without \
         such data",
        dir.display()
    )]
    NoIdentity {
        /// The directory.
        dir: PathBuf,
        /// The data that was found.
        other: String,
    },
    /// It contains backups.
    #[error(
        "the data directory {} contains backups, which a node cannot start from: run `restore` into \
         another directory, and give the node that one",
        dir.display()
    )]
    HasBackups {
        /// The directory.
        dir: PathBuf,
    },
    /// The directory to inspect contains no data of a node.
    #[error(
        "{} is not a data directory: it has no file `identity`; specify that of a node, such as \
         data/node1",
        dir.display()
    )]
    NoData {
        /// The directory.
        dir: PathBuf,
    },
    /// The log is missing, and with it the votes and acknowledged entries of the node.
    #[error(
        "the log in {} is missing: without it, the node could vote twice and lose acknowledged \
         entries. Put the log back, replace the node (start it with another, empty directory, if \
         other nodes have its data), or restore a backup into another directory",
        dir.display()
    )]
    LogMissing {
        /// The directory of the log.
        dir: PathBuf,
    },
    /// A restore into it is incomplete.
    #[error(
        "a restore into {} was interrupted, and its files cannot be used: run `restore` again, \
         which replaces them",
        dir.display()
    )]
    IncompleteRestore {
        /// The directory.
        dir: PathBuf,
    },
    /// Another process has locked the directory into which a backup is to be restored.
    #[error(
        "{} is in use by another process, such as another restore: wait until that has ended",
        dir.display()
    )]
    RestoreRunning {
        /// The directory.
        dir: PathBuf,
    },
    /// A backup cannot be restored over existing data.
    #[error(
        "{} contains `{found}`, which is data of a node: move the directory away and keep it, or \
         restore the backup into an empty directory",
        dir.display()
    )]
    NotEmpty {
        /// The directory.
        dir: PathBuf,
        /// The data that was found.
        found: String,
    },
    /// Its identity cannot be read or written.
    #[error(transparent)]
    Identity(#[from] SegmentError),
}

impl From<DataDirError> for Fault {
    fn from(error: DataDirError) -> Self {
        let code = match &error {
            DataDirError::Identity(file) if file.is_full() => FaultCode::StorageFull,
            DataDirError::Unusable { source, .. } if is_full(source) => FaultCode::StorageFull,
            DataDirError::NoIdentity { .. }
            | DataDirError::NoData { .. }
            | DataDirError::IncompleteRestore { .. }
            | DataDirError::LogMissing { .. }
            | DataDirError::Identity(_) => FaultCode::Unreadable,
            _ => FaultCode::LogUnavailable,
        };
        match error {
            DataDirError::Identity(SegmentError::Damaged { .. }) => {
                Self::new(code, format!("{error}. {}", crate::storage::log::CORRUPT_REMEDY))
            }
            _ => Self::new(code, error.to_string()),
        }
    }
}

fn is_full(error: &io::Error) -> bool {
    use io::ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
    matches!(error.kind(), StorageFull | QuotaExceeded | FileTooLarge)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_disk_and_quota_map_to_storage_full() {
        for (kind, code) in [
            (io::ErrorKind::StorageFull, FaultCode::StorageFull),
            (io::ErrorKind::QuotaExceeded, FaultCode::StorageFull),
            (io::ErrorKind::PermissionDenied, FaultCode::LogUnavailable),
        ] {
            let error = DataDirError::Unusable { dir: "data".into(), source: kind.into() };
            assert_eq!(Fault::from(error).code(), code);
        }
    }
}
