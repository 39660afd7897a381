//! Owns the data directory of a node whose log is on a tape: its identity, the last entry that it has applied, and
//! what it knows of records that the store has lost.

mod applied_point;
mod identity;
mod inspection;
pub(crate) mod lost_entries;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use catga_host::{Files, Host};
use catga_journal::segment::{FileKind, SegmentError, read_whole, write_whole};
use catga_journal::{Backups, DiskOptions, LockedFiles, LogIndex, WholeBackup};
use catga_vocabulary::{Fault, FaultCode};

use self::applied_point::{AfterAppliedPoint, AppliedPoint};
pub(crate) use self::identity::Identity;
pub use self::inspection::Inspection;
use crate::format::bookmark::Bookmark;
use crate::{Options, faults};

/// The version of the files that this crate writes into a data directory.
const LAYOUT: u64 = 1;

const BOOKMARK: &str = ".bookmark";
const VIEW: &str = ".view";
const CURSOR: &str = ".cursor";

/// The number of bookmarks to keep: enough for both checkpoints and some failed attempts.
const BOOKMARKS_KEPT: usize = 8;

/// The subdirectories, and the extension of the data in each.
const PARTS: [(&str, &str); 4] =
    [("journal", ".checkpoint"), ("bookmarks", BOOKMARK), ("views", VIEW), ("subscribers", CURSOR)];

/// The directory of one node, used by this process alone.
///
/// ```text
/// identity      the node, the application and the incarnation
/// lock          locked by the process that uses the directory
/// journal/      checkpoints, history and indexes
/// bookmarks/    for each checkpoint, where the node resumes reading
/// applied       the place of the last applied entry, and the running hash there
/// views/        the state of projections
/// subscribers/  the cursors of subscribers that run on every node
/// lost-entries  written by a node that stops because the store has lost entries
/// ```
#[derive(Clone, Debug)]
pub struct DataDir {
    dir: PathBuf,
    files: Arc<LockedFiles>,
    applied: Arc<AppliedPoint>,
    /// None for a new directory.
    pub(crate) identity: Option<Identity>,
}

impl DataDir {
    /// Creates and locks `dir`, and checks that it belongs to the node of `options`.
    pub(crate) async fn open(
        host: &dyn Host,
        dir: &Path,
        options: &Options,
    ) -> Result<Self, Fault> {
        let data = Self::lock(host, dir).await?;
        match &data.identity {
            Some(identity) => identity.check(dir, options)?,
            None => data.check_empty()?,
        }
        data.create_parts().await?;
        Ok(data)
    }

    /// Creates and locks `dir` for a restore. It has an identity only if an earlier restore into it has failed.
    pub(crate) async fn open_for_restore(host: &dyn Host, dir: &Path) -> Result<Self, Fault> {
        let data = Self::lock(host, dir).await?;
        match &data.identity {
            Some(identity) if identity.is_restoring => {}
            Some(_) => {
                return Err(faults::unavailable(format!(
                    "{} has data of a node: move it away and keep it, or name a new directory in `--into`",
                    dir.display()
                )));
            }
            None => data.check_empty()?,
        }
        data.create_parts().await?;
        Ok(data)
    }

    async fn lock(host: &dyn Host, dir: &Path) -> Result<Self, Fault> {
        let files = host.files();
        files.create_dir(dir).await.map_err(|error| unusable(dir, &error))?;
        let lock = files.lock(&dir.join("lock")).map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => in_use(dir),
            _ => unusable(dir, &error),
        })?;
        let files = Arc::new(LockedFiles::new(files, lock));
        let identity = Identity::read(&*files, dir)?;
        Ok(Self { dir: dir.to_owned(), files, applied: Arc::default(), identity })
    }

    async fn create_parts(&self) -> Result<(), Fault> {
        for (part, _) in PARTS {
            let created = self.files.create_dir(&self.dir.join(part)).await;
            created.map_err(|error| unusable(&self.dir, &error))?;
        }
        Ok(())
    }

    /// The names in the subdirectory `part`, if there is one.
    fn names(&self, part: &str) -> Result<Vec<String>, Fault> {
        use io::ErrorKind::{NotADirectory, NotFound};
        let dir = self.dir.join(part);
        match self.files.list(&dir) {
            Err(error) if matches!(error.kind(), NotFound | NotADirectory) => Ok(Vec::new()),
            names => names.map_err(|error| unusable(&dir, &error)),
        }
    }

    fn check_empty(&self) -> Result<(), Fault> {
        if Backups::has_manifest_in(&*self.files, &self.dir) {
            return Err(faults::unreadable(format!(
                "the data directory {} contains backups, which a node cannot start from: run `restore`, and give the \
                 node another directory",
                self.dir.display()
            )));
        }
        for (part, extension) in PARTS.into_iter().chain([("log", ".log")]) {
            let names = self.names(part)?;
            let is_data = |name: &&String| match name.strip_suffix(extension) {
                // Programs keep their own log files in such a directory.
                Some(stem) if part == "log" => stem.len() == 16,
                stem => stem.is_some() && !name.starts_with('.'),
            };
            if let Some(name) = names.iter().find(is_data) {
                return Err(faults::unreadable(format!(
                    "the data directory {} has no file `identity`, but `{part}/{name}` is data of \
                     a node: restore the file, or give this node an empty directory",
                    self.dir.display()
                )));
            }
        }
        Ok(())
    }

    pub(crate) fn has_checkpoint(&self) -> Result<bool, Fault> {
        Ok(self.names("journal")?.iter().any(|name| name.ends_with(".checkpoint")))
    }

    /// Removes the history and the index of a journal without a checkpoint.
    pub(crate) fn remove_partial_journal(&self) -> Result<(), Fault> {
        for part in ["journal/history", "journal/index"] {
            for name in self.names(part)? {
                let removed = self.files.remove(&self.dir.join(part).join(name));
                removed.map_err(|error| unusable(&self.dir, &error))?;
            }
        }
        Ok(())
    }

    /// Removes the copies of views that came with a backup, or with a checkpoint in the store.
    pub(crate) async fn remove_restored_views(&self) -> Result<(), Fault> {
        let names = self.names(WholeBackup::VIEWS_DIR)?;
        if names.is_empty() {
            return Ok(());
        }
        let dir = self.dir.join(WholeBackup::VIEWS_DIR);
        for name in names {
            self.files.remove(&dir.join(name)).map_err(|error| unusable(&dir, &error))?;
        }
        self.files.sync_dir(&dir).await.map_err(|error| unusable(&dir, &error))
    }

    /// The files of the directory. It stays locked until they are dropped or the log shuts down.
    pub fn files(&self) -> Arc<dyn Files> {
        let files = Arc::clone(&self.files) as Arc<dyn Files>;
        Arc::new(AfterAppliedPoint(Arc::clone(&self.applied), files))
    }

    /// The path of the directory.
    pub fn path(&self) -> &Path {
        &self.dir
    }

    /// The directory of the projections.
    pub fn views(&self) -> PathBuf {
        self.dir.join("views")
    }

    /// The directory of the cursors of subscribers that run on every node.
    pub fn subscribers(&self) -> PathBuf {
        self.dir.join("subscribers")
    }

    /// The disk options of a replica in this directory.
    pub(crate) fn disk(&self, options: &Options) -> DiskOptions {
        let mut disk = DiskOptions::new(Arc::clone(&self.files) as _, self.dir.join("journal"));
        disk.corruption_advice = "stop this node, move its data directory aside, and start it with \
                                  an empty one; if neither the store nor another node has the \
                                  whole history, restore a backup";
        disk.with_pace(options.pace).with_cluster(&options.application)
    }

    pub(crate) fn release(&self) {
        self.files.release();
    }

    /// The latest bookmark of a state up to `applied`. Without one, the node reads the whole tape.
    pub(crate) fn bookmark(&self, applied: Option<LogIndex>) -> Result<Option<Bookmark>, Fault> {
        for path in self.bookmark_paths()?.iter().rev() {
            match read_whole(&*self.files, path, FileKind::Bookmark) {
                Ok(Some((LAYOUT, payload))) => {
                    if let Some(found) =
                        Bookmark::decode(payload).filter(|bookmark| bookmark.applied <= applied)
                    {
                        return Ok(Some(found));
                    }
                }
                Ok(_) => {}
                // The tape may be cut after the earlier ones.
                Err(error) if may_be_intact(&error) => return Err(file_fault(error)),
                Err(error) => {
                    tracing::warn!(%error, "cannot read a bookmark; using an earlier one")
                }
            }
        }
        Ok(None)
    }

    pub(crate) async fn save_bookmark(&self, bookmark: &Bookmark) -> Result<(), Fault> {
        let Some(LogIndex { index, .. }) = bookmark.applied else { return Ok(()) };
        let path = self.dir.join("bookmarks").join(format!("{index:016x}{BOOKMARK}"));
        let payload = bookmark.encode();
        let written = write_whole(&*self.files, &path, FileKind::Bookmark, LAYOUT, &payload).await;
        written.map_err(file_fault)?;
        for old in self.bookmark_paths().unwrap_or_default().iter().rev().skip(BOOKMARKS_KEPT) {
            // The next checkpoint tries again.
            let _ = self.files.remove(old);
        }
        Ok(())
    }

    /// Oldest first.
    fn bookmark_paths(&self) -> Result<Vec<PathBuf>, Fault> {
        let dir = self.dir.join("bookmarks");
        let names = self.names("bookmarks")?;
        Ok(names
            .iter()
            .filter(|name| name.ends_with(BOOKMARK))
            .map(|name| dir.join(name))
            .collect())
    }
}

/// True if `error` shows neither a missing nor a corrupt file.
fn may_be_intact(error: &SegmentError) -> bool {
    use io::ErrorKind::{NotFound, UnexpectedEof};
    matches!(error, SegmentError::Io { source, .. } if !matches!(source.kind(), NotFound | UnexpectedEof))
}

fn in_use(dir: &Path) -> Fault {
    faults::unavailable(format!(
        "the data directory {} is in use by another process: stop that process, or give this node \
         its own directory",
        dir.display()
    ))
}

fn unusable(dir: &Path, error: &io::Error) -> Fault {
    let is_full = matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
    let message = format!(
        "the data directory {} cannot be used: {error}; it must be a directory that this user may \
         write to",
        dir.display()
    );
    Fault::new(if is_full { FaultCode::StorageFull } else { FaultCode::LogUnavailable }, message)
}

fn file_fault(error: SegmentError) -> Fault {
    let code = match error {
        _ if error.is_full() => FaultCode::StorageFull,
        SegmentError::Io { .. } => FaultCode::LogUnavailable,
        _ => FaultCode::Unreadable,
    };
    Fault::new(code, error.to_string())
}
