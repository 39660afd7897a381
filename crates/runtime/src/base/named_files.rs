//! A directory with one file for each name, and the errors of reading and writing such files.
//!
//! A node stores the checkpoints of projections, the cursors of subscribers and the snapshots of streams this way. A
//! name may be any text, so it is escaped: the projection `Orders` has the file `%4Frders.view`. The child module
//! `damage` corrupts such files for fuzz tests.

#[cfg(test)]
pub(crate) mod damage;

use std::fmt::Write as _;
use std::io;
use std::io::ErrorKind::{NotADirectory, NotFound, UnexpectedEof};
use std::path::PathBuf;
use std::sync::Arc;

use bytes::{Buf, Bytes, TryGetError};
use catga_host::Files;
use catga_journal::segment::SegmentError;
use catga_vocabulary::payload_hash;

/// An escaped name is cut to this many bytes. File systems limit names to 255 bytes, and a hash and the extension must
/// fit too.
const STEM_MAX: usize = 200;

/// A directory with one file for each name, such as the name of a projection.
#[derive(Clone, Debug)]
pub(crate) struct NamedFiles {
    /// The file system of the host.
    pub(crate) files: Arc<dyn Files>,
    dir: PathBuf,
    /// The end of each file name, with its dot, such as `.view`.
    extension: &'static str,
}

/// Why the content of a file is not used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    #[error(transparent)]
    File(#[from] SegmentError),
    #[error("it has layout {found}, and this release reads layout {supported}")]
    Layout { found: u32, supported: u32 },
    #[error("it ends too early")]
    Truncated(#[from] TryGetError),
    #[error("it belongs to {0}")]
    OtherName(String),
    #[error("it has version {0}")]
    OtherVersion(u32),
    #[error("it belongs to another incarnation of the journal, {0:x}")]
    OtherIncarnation(u64),
    #[error(transparent)]
    Undecodable(#[from] prost::DecodeError),
}

impl ReadError {
    /// True if the error may be temporary: the operating system has failed to read the file, which may be intact.
    pub(crate) fn may_be_temporary(&self) -> bool {
        matches!(self, Self::File(error) if may_be_temporary(error))
    }
}

/// True if `error` may be temporary: the operating system has failed to read a file, which may be intact.
pub(crate) fn may_be_temporary(error: &SegmentError) -> bool {
    let SegmentError::Io { source, .. } = error else { return false };
    // A file that is missing or too short stays so, however often it is read.
    !matches!(source.kind(), NotFound | NotADirectory | UnexpectedEof)
}

/// Why a file could not be written.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WriteError {
    /// The directory could not be created.
    #[error("{}: {source}", dir.display())]
    Dir { dir: PathBuf, source: io::Error },
    #[error(transparent)]
    File(#[from] SegmentError),
}

impl NamedFiles {
    pub(crate) fn new(
        files: Arc<dyn Files>,
        dir: impl Into<PathBuf>,
        extension: &'static str,
    ) -> Self {
        Self { files, dir: dir.into(), extension }
    }

    /// Returns the `NamedFiles` for the subdirectory `dir`, whose files end in `extension`.
    pub(crate) fn within(&self, dir: &str, extension: &'static str) -> Self {
        Self::new(Arc::clone(&self.files), self.dir.join(dir), extension)
    }

    /// The path of the file for `name`, whether or not the file exists.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.join(file_name(name, self.extension))
    }

    /// The free space of the directory's file system in bytes, if it is known. Blocks the thread.
    pub(crate) fn free_space(&self) -> Option<u64> {
        // The directory is created with its first file.
        self.dir.ancestors().find_map(|dir| self.files.space(dir).ok())
    }

    /// False if the directory is missing, empty or unreadable. Blocks the thread.
    pub(crate) fn has_files(&self) -> bool {
        self.files.list(&self.dir).is_ok_and(|names| !names.is_empty())
    }

    /// The paths of all files in the directory, including files that are not completely written. Blocks the thread.
    pub(crate) fn paths(&self) -> Result<Vec<PathBuf>, SegmentError> {
        Ok(self.names()?.into_iter().map(|name| self.dir.join(name)).collect())
    }

    /// The names of all files in the directory. A missing directory counts as empty. Blocks the thread.
    fn names(&self) -> Result<Vec<String>, SegmentError> {
        match self.files.list(&self.dir) {
            Err(error) if matches!(error.kind(), NotFound | NotADirectory) => Ok(Vec::new()),
            names => names.map_err(|source| SegmentError::Io { path: self.dir.clone(), source }),
        }
    }

    /// Creates the directory if it is missing. Called before each new file, since the directory may have
    /// been removed.
    pub(crate) async fn create_dir(&self) -> Result<(), WriteError> {
        let created = self.files.create_dir(&self.dir).await;
        created.map_err(|source| WriteError::Dir { dir: self.dir.clone(), source })
    }

    /// Syncs the directory, so that the creation, renaming or removal of its files survives a crash.
    pub(crate) async fn sync(&self) -> Result<(), SegmentError> {
        let synced = self.files.sync_dir(&self.dir).await;
        synced.map_err(|source| SegmentError::Io { path: self.dir.clone(), source })
    }

    /// Lists the files that have the extension but belong to none of `names`, such as the file of a projection that
    /// the program has dropped. Blocks the thread.
    pub(crate) fn others(&self, names: &[&str]) -> Result<Vec<String>, SegmentError> {
        let known: Vec<_> = names.iter().map(|name| file_name(name, self.extension)).collect();
        let mut found = self.names()?;
        found.retain(|file| file.ends_with(self.extension) && !known.contains(file));
        Ok(found)
    }
}

/// Reads the layout version at the start of a file, and checks that it is `supported`.
pub(crate) fn check_layout(content: &mut Bytes, supported: u32) -> Result<(), ReadError> {
    let found = content.try_get_u32_le()?;
    if found != supported {
        return Err(ReadError::Layout { found, supported });
    }
    Ok(())
}

/// Turns `name` into a file name that is safe on any file system.
///
/// All bytes but lowercase letters, digits, `-` and `_` are percent-encoded. That includes uppercase letters, since
/// some file systems ignore case, and dots, since a name such as `..` has a meaning.
fn file_name(name: &str, extension: &str) -> String {
    let mut file = String::with_capacity(name.len() + extension.len());
    for byte in name.bytes() {
        match byte {
            b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' => file.push(char::from(byte)),
            _ => write!(file, "%{byte:02X}").expect("a String takes any text"),
        }
    }
    if file.len() > STEM_MAX {
        // A long name is cut and gets a hash. The result cannot collide with a short name, in which `~` is escaped.
        // If two long names have the same hash, the content of the file tells which name it belongs to.
        file.truncate(STEM_MAX);
        write!(file, "~{:016x}", payload_hash(name.as_bytes())).expect("a String takes any text");
    }
    file + extension
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_are_safe_and_unique() {
        let long = "x".repeat(400);
        let names = [
            "orders",
            "Orders",
            "../orders",
            ".",
            "..",
            "a/b",
            "a%2Fb",
            "a.b",
            "ö",
            &long,
            "~",
            "",
        ];
        let files: Vec<_> = names.iter().map(|name| file_name(name, ".view")).collect();
        assert_eq!(files[..3], ["orders.view", "%4Frders.view", "%2E%2E%2Forders.view"]);
        for (i, file) in files.iter().enumerate() {
            assert!(!files[i + 1..].contains(file), "{file}");
            assert!(file.len() < 250 && !file.contains('/'), "{file}");
        }
        assert_ne!(file_name(&long, ""), file_name(&format!("{long}x"), ""));
    }
}
