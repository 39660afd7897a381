use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use catga_host::{BoxFuture, Files, Host, Lock, Open};
use catga_journal::segment::{FileKind, PayloadReader, SegmentError, SlotFile, read_whole};
use catga_journal::{
    Backups, DiskOptions, DumpedEffect, FileReport, StoppedBackup, StoppedLog, StoppedNode,
    dump_history, verify_history,
};
use catga_vocabulary::{Fault, NodeName};

use super::applied_point::APPLIED;
use super::{BOOKMARK, CURSOR, DataDir, IDENTITY, Identity, LOST_ENTRIES, VIEW};
use crate::{Options, faults};

/// A read-only view of the data directory of a stopped node.
#[derive(Debug)]
pub struct Inspection {
    files: Arc<dyn Files>,
    dir: PathBuf,
    identity: Identity,
    _lock: Option<Lock>,
}

impl DataDir {
    /// Opens `dir` for inspection; none unless it has the readable identity of a node on a tape.
    ///
    /// # Errors
    /// When a node uses it, or a restore into it was interrupted.
    pub fn inspect(files: &Arc<dyn Files>, dir: &Path) -> Result<Option<Inspection>, Fault> {
        let Ok(Some(identity)) = Identity::read(&**files, dir) else { return Ok(None) };
        let path = dir.join("lock");
        // Locking would create a missing file.
        let _lock = match files.open(&path, Open::Read).and_then(|_| files.lock(&path)) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                return Err(faults::unavailable(format!(
                    "the data directory {} is in use by another process: stop the node, or use a backup",
                    dir.display()
                )));
            }
            // On a read-only file system no node writes either.
            lock => lock.ok(),
        };
        identity.check_complete(dir)?;
        Ok(Some(Inspection { files: Arc::clone(files), dir: dir.to_owned(), identity, _lock }))
    }
}

impl Inspection {
    /// Reads every byte, and reports for each file its content or the damage.
    pub fn verify(&self) -> Vec<FileReport> {
        let files = &*self.files;
        let Identity { name, application, incarnation, .. } = &self.identity;
        let owner = format!("node `{name}` of `{application}`, incarnation {incarnation:x}");
        let mut reports = vec![FileReport::new(self.dir.join(IDENTITY), Ok::<_, String>(owner))];
        let whole = |kind| move |path: &Path| read_whole(files, path, kind).map(drop);
        let slots = |kind| move |path: &Path| SlotFile::read(files, path, kind).map(drop);
        let applied = "the last applied place";
        let lost = "entries that the store has lost";
        reports.extend(self.each("", APPLIED, applied, &slots(FileKind::Bookmark)));
        reports.extend(self.each("", LOST_ENTRIES, lost, &whole(FileKind::LostEntries)));
        reports.extend(self.each("bookmarks", BOOKMARK, "a bookmark", &whole(FileKind::Bookmark)));
        reports.extend(verify_history(&self.files, &self.dir.join("journal")));
        let view = |path: &Path| PayloadReader::verify(files, path, FileKind::View).map(drop);
        reports.extend(self.each("views", VIEW, "a projection", &view));
        reports.extend(self.each("subscribers", CURSOR, "a cursor", &slots(FileKind::Cursor)));
        reports
    }

    /// Reports each file in `part` whose name ends with `end`: as `content`, unless `read` fails.
    fn each(
        &self,
        part: &str,
        end: &str,
        content: &str,
        read: &dyn Fn(&Path) -> Result<(), SegmentError>,
    ) -> Vec<FileReport> {
        let dir = self.dir.join(part);
        let mut names = match self.files.list(&dir) {
            Ok(names) => names,
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            Err(error) => return vec![FileReport::new(dir, Err(error))],
        };
        names.retain(|name| name.ends_with(end) && !name.starts_with('.'));
        let report = |path: PathBuf| {
            let found = read(&path).map(|()| content.to_owned());
            FileReport::new(path, found)
        };
        names.iter().map(|name| report(dir.join(name))).collect()
    }

    /// Passes every effect up to the last checkpoint to `each`, in order, until that returns false. Later ones are only
    /// in the store.
    ///
    /// # Errors
    /// When a file is corrupt.
    pub fn effects(&self, each: impl FnMut(DumpedEffect) -> bool) -> Result<(), Fault> {
        let journal = self.dir.join("journal");
        let incarnation = self.identity.incarnation;
        dump_history(&self.files, &journal, incarnation, std::iter::empty(), each)
    }

    /// Adds the last checkpoint to `into`, with the node's views and erasures. It needs no store. Blocks the current
    /// thread.
    ///
    /// It adds nothing if the newest backup of the journal there is ahead of the node, unless the node has stopped
    /// because the store lost its entries.
    ///
    /// # Errors
    /// When the directory has no intact checkpoint, or the backup cannot be written.
    ///
    /// # Cancel safety
    /// Dropping the future may leave files that the next backup reuses.
    pub fn back_up<'a>(
        &'a self,
        host: &'a Arc<dyn Host>,
        into: Backups,
    ) -> BoxFuture<'a, Result<StoppedBackup, Fault>> {
        let Identity { name, application, incarnation, segment_bytes, .. } = &self.identity;
        let disk = DiskOptions::new(Arc::clone(&self.files), self.dir.join("journal"));
        let has_lost_entries = self.files.open(&self.dir.join(LOST_ENTRIES), Open::Read).is_ok();
        let node = StoppedNode {
            dir: &self.dir,
            name: NodeName::new(name.as_str()),
            incarnation: *incarnation,
            disk: disk.with_segment_bytes(*segment_bytes).with_cluster(application),
            log: StoppedLog::OnServers { has_lost_entries },
        };
        node.back_up(host, into)
    }

    /// Fails unless the directory belongs to the node of `options`.
    pub(crate) fn check_owner(&self, options: &Options) -> Result<(), Fault> {
        self.identity.check(&self.dir, options)
    }
}
