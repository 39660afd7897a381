use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use catga_core::Fault;
use catga_host::{Files, Lock};
use catga_journal::segment::{FileKind, PayloadReader, SegmentError, SlotFile, read_whole};
use catga_journal::{DumpedEffect, FileReport, dump_history, verify_history};

use super::applied_point::APPLIED;
use super::identity::IDENTITY;
use super::lost_entries::LOST_ENTRIES;
use super::{BOOKMARK, CURSOR, DataDir, Identity, VIEW};
use crate::faults;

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
        let _lock = match files.lock(&dir.join("lock")) {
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
        let (files, Identity { name, application, incarnation, .. }) =
            (&*self.files, &self.identity);
        let owner = format!("node `{name}` of `{application}`, incarnation {incarnation:x}");
        let mut reports = vec![FileReport::new(self.dir.join(IDENTITY), Ok::<_, String>(owner))];
        let whole = |kind| move |path: &Path| read_whole(files, path, kind).map(drop);
        let slots = |kind| move |path: &Path| SlotFile::read(files, path, kind).map(drop);
        let (applied, lost) = ("the last applied place", "entries that the store has lost");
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
        let (journal, incarnation) = (self.dir.join("journal"), self.identity.incarnation);
        dump_history(&self.files, &journal, incarnation, std::iter::empty(), each)
    }
}
