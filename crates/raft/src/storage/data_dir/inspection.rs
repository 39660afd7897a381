use std::path::{Path, PathBuf};
use std::sync::Arc;

use catga_host::{Files, Lock};
use catga_journal::segment::{FileKind, PayloadReader, SegmentError, SlotFile};
use catga_journal::{DumpedEffect, FileReport, dump_history, verify_history};
use catga_vocabulary::{Fault, FaultCode};

use super::contents::{CURSOR_FILE, VIEW_FILE, data_in, has_log, is_named};
use super::{DataDir, DataDirError, IDENTITY, INITIAL_MEMBERSHIP, Identity, LOCK, restoring};
use crate::InitialMembership;
use crate::snapshots::files::{verify_log_continues, verify_snapshots};
use crate::storage::log::{read_entries, verify_expecting};

/// A read-only view of a data directory that no node is using.
#[derive(Debug)]
pub struct Inspection {
    pub(super) files: Arc<dyn Files>,
    pub(super) dir: PathBuf,
    identity: Result<Identity, SegmentError>,
    _lock: Option<Lock>,
}

impl DataDir {
    /// Opens the directory `dir` for inspection.
    ///
    /// # Errors
    /// When it is not a data directory, or a node uses it.
    pub fn inspect(files: &Arc<dyn Files>, dir: &Path) -> Result<Inspection, DataDirError> {
        let unusable = |source| DataDirError::Unusable { dir: dir.to_owned(), source };
        let names = files.list(dir).map_err(unusable)?;
        let lock = if names.iter().any(|name| name == LOCK) {
            match files.lock(&dir.join(LOCK)) {
                Ok(lock) => Some(lock),
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {
                    return Err(DataDirError::NotStopped { dir: dir.to_owned() });
                }
                // On a read-only file system no node writes either.
                Err(_) => None,
            }
        } else {
            None
        };
        restoring::check_not_restoring(&**files, dir)?;
        let identity = match Identity::read(&**files, &dir.join(IDENTITY)) {
            Ok(Some(identity)) => Ok(identity),
            Ok(None) => {
                let dir = dir.to_owned();
                return Err(match data_in(&**files, &dir)? {
                    Some(other) => DataDirError::NoIdentity { dir, other },
                    None => DataDirError::NoData { dir },
                });
            }
            Err(error) => Err(error),
        };
        let files = Arc::clone(files);
        let dir = dir.to_owned();
        Ok(Inspection { files, dir, identity, _lock: lock })
    }
}

impl Inspection {
    /// Reads every byte, and reports for each file its content or the corruption.
    pub fn verify(&self) -> Vec<FileReport> {
        let files = &*self.files;
        let identity = self.identity.as_ref().map(|identity| {
            format!("node `{}`, incarnation {:x}", identity.name, identity.incarnation)
        });
        let mut reports = vec![FileReport::new(self.dir.join(IDENTITY), identity)];
        reports.extend(self.verify_initial_membership());
        let had_log = self.identity.as_ref().is_ok_and(|identity| identity.has_log);
        reports.extend(verify_expecting(files, &self.dir.join("log"), had_log));
        let snapshots = verify_snapshots(files, &self.dir.join("snapshots"));
        let has_snapshots = !snapshots.is_empty();
        reports.extend(snapshots);
        reports.extend(verify_log_continues(
            files,
            &self.dir.join("log"),
            &self.dir.join("snapshots"),
        ));
        reports.extend(verify_history(&self.files, &self.dir.join("journal")));
        reports.extend(self.verify_missing(had_log, has_snapshots));
        reports.extend(self.verify_each("views", VIEW_FILE, |files, path| {
            let bytes = PayloadReader::verify(files, path, FileKind::View)?;
            Ok(format!("a projection of {bytes} bytes"))
        }));
        reports.extend(self.verify_each("subscribers", CURSOR_FILE, |files, path| {
            SlotFile::read(files, path, FileKind::Cursor)?;
            Ok("the cursor of a subscriber".to_owned())
        }));
        reports
    }

    /// Reports if the whole log or all checkpoints are missing.
    fn verify_missing(&self, had_log: bool, has_snapshots: bool) -> Vec<FileReport> {
        let missing = |part: &str, what: &str| {
            FileReport::new(self.dir.join(part), Err::<String, _>(what.to_owned()))
        };
        // A directory that cannot be listed is reported by `verify_expecting`.
        let lacks_log = had_log && !has_log(&*self.files, &self.dir.join("log")).unwrap_or(true);
        let log = lacks_log.then(|| missing("log", "the log is missing"));
        let names = self.files.list(&self.dir.join("journal")).unwrap_or_default();
        let has_state = names.iter().any(|name| name.ends_with(".checkpoint"));
        let state = (has_snapshots && !has_state).then(|| {
            missing("journal", "all checkpoints are missing, which the snapshots refer to")
        });
        log.into_iter().chain(state).collect()
    }

    fn verify_initial_membership(&self) -> Option<FileReport> {
        let path = self.dir.join(INITIAL_MEMBERSHIP);
        let found = InitialMembership::read(&*self.files, &path).transpose()?;
        let found = found.map(|initial| {
            let names: Vec<_> = initial.members.keys().map(ToString::to_string).collect();
            let cluster = &initial.cluster;
            let incarnation = initial.incarnation;
            format!("cluster `{cluster}` of {}, incarnation {incarnation:x}", names.join(", "))
        });
        Some(FileReport::new(path, found))
    }

    /// The result of `read` for each file in `part` with the extension `end`.
    fn verify_each(
        &self,
        part: &str,
        end: &str,
        read: fn(&dyn Files, &Path) -> Result<String, SegmentError>,
    ) -> Vec<FileReport> {
        let dir = self.dir.join(part);
        let report = |name: String| {
            let path = dir.join(name);
            let found = read(&*self.files, &path);
            FileReport::new(path, found)
        };
        match self.files.list(&dir) {
            Ok(names) => names.into_iter().filter(|name| is_named(name, end)).map(report).collect(),
            // Nodes create it at startup.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Vec::new(),
            Err(error) => vec![FileReport::new(dir, Err(error))],
        }
    }

    /// Passes every effect in the journal to `each`, in order, until `each` returns false.
    ///
    /// # Errors
    /// When something is corrupt.
    pub fn effects(&self, each: impl FnMut(DumpedEffect) -> bool) -> Result<(), Fault> {
        let identity = self.readable_identity()?;
        let entries = read_entries(&*self.files, &self.dir.join("log")).map_err(Fault::from)?;
        let initial = self.initial_membership()?;
        let incarnation = initial.map_or(identity.incarnation, |initial| initial.incarnation);
        let journal = self.dir.join("journal");
        let entries = entries.into_iter().map(Ok);
        dump_history(&self.files, &journal, incarnation, entries, each)
    }

    pub(super) fn readable_identity(&self) -> Result<&Identity, Fault> {
        self.identity.as_ref().map_err(unreadable)
    }

    /// None for a single node.
    pub(super) fn initial_membership(&self) -> Result<Option<InitialMembership>, Fault> {
        let initial = InitialMembership::read(&*self.files, &self.dir.join(INITIAL_MEMBERSHIP));
        initial.map_err(|error| unreadable(&error))
    }
}

fn unreadable(error: &SegmentError) -> Fault {
    Fault::new(FaultCode::Unreadable, error.to_string())
}

#[cfg(test)]
mod tests {
    use catga_host::Host;
    use catga_vocabulary::NodeName;

    use super::*;

    #[test]
    fn missing_log_is_reported() {
        catga_virtual_host::run(1, async |host| {
            let files = host.files();
            let host = host.clone() as Arc<dyn Host>;
            let at = Path::new("/data");
            let corrupt = || {
                let reports = DataDir::inspect(&files, at).expect("a data directory").verify();
                let corrupt = reports.into_iter().filter_map(|report| report.found.err());
                corrupt.collect::<Vec<_>>()
            };
            let data = DataDir::open(&host, at, &NodeName::new("node1")).await.expect("it is made");
            data.release();
            assert_eq!(corrupt(), [""; 0], "a new directory needs no log");
            data.record_log().await.expect("written");
            assert_eq!(corrupt(), ["the log is missing"]);
            let again = DataDir::open(&host, at, &NodeName::new("node1")).await;
            assert!(matches!(again, Err(DataDirError::LogMissing { .. })), "{again:?}");
        });
    }
}
