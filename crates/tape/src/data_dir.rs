//! Owns the data directory of a node whose log is on a tape: its identity, the last entry that it has applied, and
//! what it knows of records that the store has lost.

mod applied_point;
mod inspection;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use catga_host::{Files, Host};
use catga_journal::segment::{FileKind, SegmentError, read_whole, write_whole};
use catga_journal::{Backups, Delivered, DiskOptions, LockedFiles, LogIndex, WholeBackup};
use catga_vocabulary::{Fault, FaultCode, NodeName};
use prost::Message;

use self::applied_point::{AfterAppliedPoint, AppliedPoint};
pub use self::inspection::Inspection;
use crate::format::bookmark::Bookmark;
use crate::format::genesis::{Genesis, IndexMessage};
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

/// A Raft node's identity file has the same name and another kind, so neither type of node mistakes the other's
/// directory for a new one.
const IDENTITY: &str = "identity";

const LOST_ENTRIES: &str = "lost-entries";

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

/// The node that a data directory belongs to.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Identity {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    application: String,
    #[prost(fixed64, tag = "3")]
    pub(crate) incarnation: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) segment_bytes: u64,
    /// True until a restore into the directory is complete.
    #[prost(bool, tag = "5")]
    is_restoring: bool,
}

#[derive(Clone, PartialEq, Message)]
struct LostEntries {
    #[prost(message, repeated, tag = "1")]
    entries: Vec<LostEntry>,
    /// The first lost place, if the node has applied lost entries that are not among `entries`; else 0.
    #[prost(uint64, tag = "2")]
    unlisted_from: u64,
}

/// What a node knows of the records that its store has lost.
#[derive(Debug, Default)]
pub(crate) struct Loss {
    pub(crate) entries: Vec<Delivered>,
    /// The first lost place, if `entries` lacks some: the node applied them before its last start, or too long ago.
    pub(crate) unlisted_from: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
struct LostEntry {
    #[prost(message, required, tag = "1")]
    index: IndexMessage,
    #[prost(bytes = "bytes", tag = "2")]
    entry: Bytes,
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

    /// The application and the node that `dir` belongs to; none if it has no identity. Changes
    /// nothing.
    ///
    /// # Errors
    /// When the identity cannot be read, or is that of a node with a Raft log.
    pub fn owner(files: &dyn Files, dir: &Path) -> Result<Option<(String, NodeName)>, Fault> {
        Ok(Identity::read(files, dir)?
            .map(|identity| (identity.application, NodeName::new(identity.name))))
    }

    /// Binds the directory to the node of `options` and to the incarnation of `genesis`.
    pub(crate) async fn save_identity(
        &self,
        options: &Options,
        genesis: &Genesis,
        is_restoring: bool,
    ) -> Result<(), Fault> {
        let identity = Identity {
            name: options.replica.node.to_string(),
            application: genesis.application.clone(),
            incarnation: genesis.incarnation,
            segment_bytes: genesis.segment_bytes,
            is_restoring,
        };
        let path = self.dir.join(IDENTITY);
        let payload = identity.encode_to_vec();
        let written = write_whole(&*self.files, &path, FileKind::TapeIdentity, LAYOUT, &payload);
        written.await.map_err(file_fault)
    }

    /// Reads the applied entries that the store lost. Empty unless the node in `dir` stopped for that reason. Changes
    /// nothing.
    ///
    /// # Errors
    /// When their file cannot be read.
    pub fn lost_entries(files: &dyn Files, dir: &Path) -> Result<Vec<Delivered>, Fault> {
        Ok(read_loss(files, dir)?.entries)
    }

    /// The first place that the store has lost, if [`lost_entries`](Self::lost_entries) lacks entries from there on.
    ///
    /// # Errors
    /// When their file cannot be read.
    pub fn unlisted_loss(files: &dyn Files, dir: &Path) -> Result<Option<u64>, Fault> {
        Ok(read_loss(files, dir)?.unlisted_from)
    }

    /// Removes the note of an unlisted loss, once a start has found all applied entries in the store again.
    pub(crate) fn forget_loss(&self) {
        let is_note = |loss: Loss| loss.entries.is_empty() && loss.unlisted_from.is_some();
        if read_loss(&*self.files, &self.dir).is_ok_and(is_note) {
            // A note that stays only makes the export more careful.
            let _ = self.files.remove(&self.dir.join(LOST_ENTRIES));
        }
    }

    /// Fails if the node has stopped for lost entries. Its checkpoint contains them, and a cut may have removed the
    /// records that differ.
    pub(crate) fn check_no_lost_entries(&self) -> Result<(), Fault> {
        if Self::lost_entries(&*self.files, &self.dir)?.is_empty() {
            return Ok(());
        }
        let incarnation = self.identity.as_ref().map_or(0, |identity| identity.incarnation);
        Err(faults::unreadable(format!(
            "the store has lost records that this node has read, and {} has their entries. {}",
            self.dir.join(LOST_ENTRIES).display(),
            faults::ways_after_loss(incarnation)
        )))
    }

    pub(crate) async fn save_lost_entries(&self, loss: &Loss) -> Result<(), Fault> {
        let entry =
            |lost: &Delivered| LostEntry { index: lost.index.into(), entry: lost.entry.clone() };
        let entries = loss.entries.iter().map(entry).collect();
        let payload =
            LostEntries { entries, unlisted_from: loss.unlisted_from.unwrap_or(0) }.encode_to_vec();
        let path = self.dir.join(LOST_ENTRIES);
        let written = write_whole(&*self.files, &path, FileKind::LostEntries, LAYOUT, &payload);
        written.await.map_err(file_fault)
    }
}

impl Identity {
    fn read(files: &dyn Files, dir: &Path) -> Result<Option<Self>, Fault> {
        let path = dir.join(IDENTITY);
        let shown = dir.display();
        if let Ok(Some(_)) = read_whole(files, &path, FileKind::Identity) {
            return Err(faults::unavailable(format!(
                "the data directory {shown} belongs to a node with a Raft log, not to one whose journal is on \
                 servers. To keep it on this disk, unset Journal__In. To move it, start the node that way with \
                 BACKUP_DIR, run `backup`, stop all nodes, and run `restore BACKUP_DIR --to postgres` (or `--to nats`) \
                 into a new data directory. To begin without this data, give the node an empty directory"
            )));
        }
        let identity = match read_whole(files, &path, FileKind::TapeIdentity).map_err(file_fault)? {
            None => return Ok(None),
            Some((LAYOUT, payload)) => Self::decode(payload).map_err(|error| error.to_string()),
            Some((layout, _)) => Err(format!(
                "it has layout {layout}, and this build reads {LAYOUT}; run the build that wrote it"
            )),
        };
        let unreadable = |why| faults::unreadable(format!("cannot read {}: {why}", path.display()));
        identity.map(Some).map_err(unreadable)
    }

    fn check_complete(&self, dir: &Path) -> Result<(), Fault> {
        if !self.is_restoring {
            return Ok(());
        }
        Err(faults::unavailable(format!(
            "a restore into {} was interrupted: run `restore` again, which replaces its files",
            dir.display()
        )))
    }

    fn check(&self, dir: &Path, options: &Options) -> Result<(), Fault> {
        self.check_complete(dir)?;
        let Self { name: owner, application: of, .. } = self;
        let dir = dir.display();
        let name = &options.replica.node;
        let application = &options.application;
        let why = if of != application {
            format!(
                "the data directory {dir} belongs to the application `{of}`, and this is \
                 `{application}`: set Catga__App={of}. Only if this is another program, give it its own directory"
            )
        } else if owner != name.as_str() {
            format!(
                "the data directory {dir} belongs to node `{owner}`, and this is `{name}`: start the node as \
                 `{owner}` (NODE_ID), or give `{name}` its own directory"
            )
        } else {
            return Ok(());
        };
        Err(faults::unavailable(why))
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

fn read_loss(files: &dyn Files, dir: &Path) -> Result<Loss, Fault> {
    let path = dir.join(LOST_ENTRIES);
    let found = read_whole(files, &path, FileKind::LostEntries).map_err(file_fault)?;
    let Some((layout, payload)) = found else { return Ok(Loss::default()) };
    let lost = if layout == LAYOUT { LostEntries::decode(payload).ok() } else { None };
    let unknown = || faults::unreadable(format!("{} has an unknown format", path.display()));
    let LostEntries { entries, unlisted_from } = lost.ok_or_else(unknown)?;
    let entries =
        entries.into_iter().map(|lost| Delivered { index: lost.index.into(), entry: lost.entry });
    Ok(Loss {
        entries: entries.collect(),
        unlisted_from: (unlisted_from > 0).then_some(unlisted_from),
    })
}
