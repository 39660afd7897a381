use std::collections::BTreeMap;
use std::fmt;
use std::hash::{DefaultHasher, Hasher};
use std::path::Path;
use std::sync::Arc;

use super::content::Content;
use super::state::DiskState;

/// Identifies a file, whatever its name is.
pub(super) type FileId = u64;

/// A change of a disk. Applying it to a [`DiskState`] gives the next state.
#[derive(Clone, Debug)]
pub(super) enum DiskChange {
    Content(FileId, ContentChange),
    Name(NameChange),
    /// A sync of a file. On success, all changes up to `upto` are durable; on failure, they never will be.
    Synced {
        file: FileId,
        upto: u64,
        succeeded: bool,
    },
    /// A sync of a directory. On success, its name changes up to `upto` are durable; on failure, they never will be.
    DirSynced {
        dir: Arc<Path>,
        upto: u64,
        succeeded: bool,
    },
    /// The directory and its parents are durable.
    DirMade(Arc<Path>),
    Flipped {
        file: FileId,
        at: u64,
        mask: u8,
    },
    /// A power loss, with the state after it.
    Crashed(Box<DiskState>),
}

/// A change of the content of a file.
#[derive(Clone, Debug)]
pub(super) enum ContentChange {
    Write { at: u64, data: Arc<[u8]> },
    SetLen(u64),
    Allocate(u64),
}

impl ContentChange {
    pub(super) fn apply(&self, content: &mut Content) {
        match self {
            Self::Write { at, data } => content.write(data, *at),
            Self::SetLen(len) => content.set_len(*len),
            Self::Allocate(len) => content.allocate(*len),
        }
    }
}

/// A change of the names of files and directories.
#[derive(Clone, Debug)]
pub(super) enum NameChange {
    Create { path: Arc<Path>, file: FileId },
    Remove { path: Arc<Path> },
    Rename { from: Arc<Path>, to: Arc<Path>, file: FileId },
    MakeDir { path: Arc<Path> },
}

impl NameChange {
    /// The names that change.
    pub(super) fn paths(&self) -> impl Iterator<Item = &Arc<Path>> {
        let (path, other) = match self {
            Self::Create { path, .. } | Self::Remove { path } | Self::MakeDir { path } => {
                (path, None)
            }
            Self::Rename { from, to, .. } => (from, Some(to)),
        };
        std::iter::once(path).chain(other)
    }

    /// The file that gets a name.
    pub(super) fn file(&self) -> Option<FileId> {
        match self {
            Self::Create { file, .. } | Self::Rename { file, .. } => Some(*file),
            Self::Remove { .. } | Self::MakeDir { .. } => None,
        }
    }

    pub(super) fn apply(&self, names: &mut BTreeMap<Arc<Path>, DirEntry>) {
        match self {
            Self::Create { path, file } => {
                _ = names.insert(Arc::clone(path), DirEntry::File(*file))
            }
            Self::Remove { path } => _ = names.remove(path),
            Self::Rename { from, to, file } => {
                names.remove(from);
                names.insert(Arc::clone(to), DirEntry::File(*file));
            }
            Self::MakeDir { path } => _ = names.insert(Arc::clone(path), DirEntry::Dir),
        }
    }
}

/// The target of a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DirEntry {
    File(FileId),
    Dir,
}

/// Formats a trace line. Written data is shown as its length and hash.
impl fmt::Display for DiskChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Content(file, ContentChange::Write { at, data }) => {
                let mut hasher = DefaultHasher::new();
                hasher.write(data);
                let len = data.len();
                let hash = hasher.finish();
                write!(f, "write #{file} {at}+{len} {hash:016x}")
            }
            Self::Content(file, ContentChange::SetLen(len)) => write!(f, "set-len #{file} {len}"),
            Self::Content(file, ContentChange::Allocate(len)) => {
                write!(f, "allocate #{file} {len}")
            }
            Self::Name(NameChange::Create { path, file }) => {
                write!(f, "create #{file} {}", path.display())
            }
            Self::Name(NameChange::Remove { path }) => write!(f, "remove {}", path.display()),
            Self::Name(NameChange::Rename { from, to, file }) => {
                write!(f, "rename #{file} {} {}", from.display(), to.display())
            }
            Self::Name(NameChange::MakeDir { path }) => write!(f, "make-dir {}", path.display()),
            Self::Synced { file, upto, succeeded } => {
                write!(f, "synced #{file} {upto} {succeeded}")
            }
            Self::DirSynced { dir, upto, succeeded } => {
                write!(f, "dir-synced {} {upto} {succeeded}", dir.display())
            }
            Self::DirMade(dir) => write!(f, "dir-made {}", dir.display()),
            Self::Flipped { file, at, mask } => write!(f, "flip #{file} {at} {mask:#04x}"),
            Self::Crashed(found) => write!(f, "crash {:016x}", found.digest()),
        }
    }
}
