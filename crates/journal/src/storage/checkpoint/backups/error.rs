use std::path::PathBuf;

use catga_vocabulary::{Fault, Timestamp};

use super::{Backup, Which};
use crate::FileReport;
use crate::storage::segment::SegmentError;

/// The reason why a backup cannot be made or restored.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// The node has no disk.
    #[error("cannot back up this node: it stores nothing on disk")]
    NoDisk,
    /// The journal is empty.
    #[error("cannot back up this node: its journal is empty")]
    Nothing,
    /// The directory is locked, or other backups to the bucket were faster.
    #[error(
        "the backups in {} are in use: a backup, a restore or a verification is running; retry \
         when it has ended",
        dir.display()
    )]
    InUse {
        /// The directory.
        dir: PathBuf,
    },
    /// The directory contains other files.
    #[error(
        "{} is not a directory of backups, since it contains {found}: {}",
        dir.display(),
        remedy_for(found)
    )]
    NotBackups {
        /// The directory.
        dir: PathBuf,
        /// Its contents.
        found: String,
    },
    /// The backups belong to another cluster.
    #[error(
        "the backups in {} belong to cluster `{found}`, and this node to cluster `{own}`: use a \
         separate directory for each cluster",
        dir.display()
    )]
    OfAnotherCluster {
        /// The directory.
        dir: PathBuf,
        /// The cluster of the backups.
        found: String,
        /// The cluster of the node.
        own: String,
    },
    /// The backup does not exist.
    #[error(
        "there is no backup `{which}` in {}: {}",
        dir.display(),
        listed(numbers)
    )]
    NoSuchBackup {
        /// The directory.
        dir: PathBuf,
        /// The requested backup.
        which: Which,
        /// The existing backups.
        numbers: Vec<u64>,
    },
    /// All backups are later than the requested time.
    #[error("there is no backup before {time} in {}: the oldest is of {oldest}", dir.display())]
    NoBackupBefore {
        /// The directory.
        dir: PathBuf,
        /// The requested time.
        time: Timestamp,
        /// The time of the oldest backup.
        oldest: Timestamp,
    },
    /// Several journals have made backups at the same time, or the newest backup is of a node with held jobs. It may
    /// be that of a rehearsal's copy, so only [`Which::Number`] selects one.
    #[error(
        "nothing was restored, since {} has backups of several journals, such as production and a \
         rehearsal's copy. Choose one with `--which NUMBER`. The health and the logs of a node show the \
         position of its journal. These are the newest backups of each:{}",
        dir.display(),
        offered(candidates)
    )]
    Ambiguous {
        /// The directory.
        dir: PathBuf,
        /// The newest backup of each journal that fits the request, in the order in which the journals began.
        candidates: Vec<Backup>,
    },
    /// The backup is corrupt.
    #[error(
        "backup {number} in {} is corrupt, and nothing was restored: {}",
        dir.display(),
        described(faults)
    )]
    Damaged {
        /// The directory.
        dir: PathBuf,
        /// The number of the backup.
        number: u64,
        /// Each missing or corrupt file.
        faults: Vec<FileReport>,
    },
    /// The list of erased people is missing, or is older than a backup.
    #[error(
        "backup {number} was not restored, since it could bring back people who were erased before \
         backup {later}: {} is missing or incomplete; copy it again, or restore backup {later}",
        path.display()
    )]
    ErasuresMissing {
        /// The file of the list.
        path: PathBuf,
        /// The number of the requested backup.
        number: u64,
        /// The number of a later backup, at which the list had more people.
        later: u64,
    },
    /// The journal failed.
    #[error(transparent)]
    Journal(#[from] Fault),
    /// A file or a directory cannot be read or written.
    #[error(transparent)]
    File(#[from] SegmentError),
}

/// What [`BackupError::NotBackups`] has found, if a data directory was to be read as backups.
pub(super) const NODE_DATA: &str = "the data of a node";

fn remedy_for(found: &str) -> &'static str {
    if found == NODE_DATA {
        "to restore that data, stop the node, and first run `backup --stopped DATA_DIR --into BACKUP_DIR`"
    } else {
        "check its path. Only a first backup takes an empty one"
    }
}

/// The most backups that a message names.
pub(super) const NAMED_MAX: usize = 32;

/// Formats a list of backup numbers.
fn listed(numbers: &[u64]) -> String {
    if numbers.is_empty() {
        return "there is none".to_owned();
    }
    if let [first, .., last] = numbers
        && numbers.len() > NAMED_MAX
    {
        return format!("there are {}, from {first} to {last}", numbers.len());
    }
    format!("there are {}", numbers.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "))
}

/// Formats a line for each backup.
fn offered(backups: &[Backup]) -> String {
    let line = |backup: &Backup| {
        let Backup { number, at, node, position, .. } = backup;
        let cluster = match &*backup.cluster {
            "" => "without a cluster".to_owned(),
            id => format!("of the cluster `{id}`"),
        };
        let held = if backup.holds_jobs { ", with held jobs as in a rehearsal" } else { "" };
        format!(
            "\n  --which {number}: made at {at} by node `{node}` {cluster}{held}, up to position {position}"
        )
    };
    backups.iter().map(line).collect::<Vec<_>>().concat()
}

/// Formats the errors of some files.
fn described(faults: &[FileReport]) -> String {
    let fault = |report: &FileReport| {
        Some(format!("{}: {}", report.path.display(), report.found.as_ref().err()?))
    };
    faults.iter().filter_map(fault).collect::<Vec<_>>().join("; ")
}
