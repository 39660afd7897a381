//! The newest snapshots of a node, in files.
//!
//! Each new snapshot is saved here. At startup the newest one that fits the applier's state and the log comes out.

mod verify;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use catga_host::{BoxFuture, Files, Host};
use catga_journal::segment::{FileKind, SegmentError, read_whole, remove_unfinished, write_whole};
use catga_journal::{LogIndex, LogSnapshot};
use catga_vocabulary::{Fault, FaultCode};
use openraft::SnapshotMeta;
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::oneshot;

use crate::raft::records::{
    LogIdRecord, MembersRecord, log_id, log_id_record, stored_members, stored_members_record,
};
use crate::storage::log::FULL_DISK_RETRY;
use crate::{LogId, Snapshot, SnapshotStore};

pub(crate) use self::verify::{verify_log_continues, verify_snapshots};

/// The extension of the files.
const EXTENSION: &str = ".snapshot";

/// The newest snapshots of a node whose applier keeps its own state. Each is a small file with a
/// log id and the membership.
#[derive(Clone, Debug)]
pub struct SnapshotFiles(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    host: Arc<dyn Host>,
    files: Arc<dyn Files>,
    dir: PathBuf,
    newest: Mutex<Option<Snapshot>>,
    /// The index of the last entry in the snapshot before the newest.
    former: Mutex<Option<u64>>,
    /// Held while a snapshot is saved.
    write_lock: tokio::sync::Mutex<()>,
    /// Writes fail instead of waiting for disk space.
    is_stopping: AtomicBool,
}

/// Why no snapshot can be used to start the node.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SnapshotError {
    /// A file or the directory cannot be read.
    #[error(transparent)]
    File(#[from] SegmentError),
    /// The applier is behind the oldest snapshot from which the log continues.
    #[error(
        "the oldest snapshot in {} from which the log continues covers entry {}, but no readable \
         checkpoint of the journal reaches that far (`verify` shows which is corrupted). No file \
         was changed. Restore the data directory from a backup, or replace the node",
        dir.display(),
        upto.index
    )]
    Ahead {
        /// The directory of the snapshots.
        dir: PathBuf,
        /// The last entry in that snapshot.
        upto: LogIndex,
    },
    /// The log begins after the newest snapshot.
    #[error(
        "the log begins after entry {purged}, but no snapshot in {} covers that entry. No file was \
         changed. Restore the data directory from a backup, or replace the node",
        dir.display()
    )]
    Missing {
        /// The directory of the snapshots.
        dir: PathBuf,
        /// The last purged entry of the log.
        purged: u64,
    },
}

impl From<SnapshotError> for Fault {
    fn from(error: SnapshotError) -> Self {
        Self::new(FaultCode::Unreadable, error.to_string())
    }
}

impl SnapshotFiles {
    /// Opens the snapshots in `dir`. Selects the newest snapshot that is not ahead of `holds`, the
    /// applier's position. If the newest checkpoint is unreadable, that is an older snapshot, and
    /// the log is replayed from there. So the snapshot must cover all `purged` entries.
    ///
    /// # Errors
    /// See [`SnapshotError`].
    pub fn open(
        host: &Arc<dyn Host>,
        files: Arc<dyn Files>,
        dir: PathBuf,
        holds: Option<LogIndex>,
        purged: Option<LogId>,
    ) -> Result<Self, SnapshotError> {
        remove_unfinished(&*files, &dir)?;
        let mut newest = None;
        let mut error_found = None;
        let mut names = names(&*files, &dir)?;
        while let Some(name) = &names.pop() {
            match read(&*files, &dir.join(name)) {
                // Older snapshots cover even less.
                Ok(found) if found.meta.last_log_id < purged => break,
                Ok(found) if found.snapshot.upto <= holds => {
                    newest = Some(found);
                    break;
                }
                Ok(ahead) => {
                    let upto = ahead.snapshot.upto.unwrap_or_default();
                    tracing::warn!(name, ?upto, ?holds, "skipping a snapshot");
                    error_found = Some(SnapshotError::Ahead { dir: dir.clone(), upto });
                }
                // A temporary error: the next attempt may succeed.
                Err(error) if error.is_temporary() => return Err(error.into()),
                Err(error) => {
                    tracing::warn!(%error, "skipping a snapshot");
                    error_found = Some(error.into());
                }
            }
        }
        if newest.is_none() {
            let missing = purged.map(|purged| purged.index);
            let missing = missing.map(|purged| SnapshotError::Missing { dir: dir.clone(), purged });
            error_found.or(missing).map_or(Ok(()), Err)?;
        }
        let host = Arc::clone(host);
        let newest = Mutex::new(newest);
        let write_lock = tokio::sync::Mutex::default();
        let former = Mutex::new(names.last().and_then(|name| index_of(name)));
        let is_stopping = AtomicBool::new(false);
        Ok(Self(Arc::new(Inner { host, files, dir, newest, former, write_lock, is_stopping })))
    }

    /// The index after which a start needs the log if its applier is at `checkpoint`; none without a snapshot.
    ///
    /// That is before the checkpoint if a crash has kept its snapshot from being saved.
    pub(crate) fn replayed_after(&self, checkpoint: LogIndex) -> Option<u64> {
        let newest = self.0.newest()?;
        let mut last = newest.meta.last_log_id?.index;
        if newest.snapshot.upto > Some(checkpoint) {
            last = self.0.former.lock().unwrap_or(last);
        }
        Some(last.min(checkpoint.index))
    }

    /// Fails writes that wait for disk space, now and later.
    pub fn stop_waiting(&self) {
        self.0.is_stopping.store(true, Ordering::Relaxed);
    }
}

/// The content of a snapshot file.
#[derive(Clone, PartialEq, prost::Message)]
struct SnapshotRecord {
    #[prost(message, optional, tag = "1")]
    last: Option<LogIdRecord>,
    #[prost(message, optional, tag = "2")]
    members: Option<MembersRecord>,
    #[prost(uint64, tag = "3")]
    upto_term: u64,
    #[prost(uint64, tag = "4")]
    upto_index: u64,
    #[prost(bool, tag = "5")]
    has_upto: bool,
    #[prost(bytes = "bytes", tag = "6")]
    data: Bytes,
}

impl Inner {
    fn newest(&self) -> Option<Snapshot> {
        self.newest.lock().clone()
    }

    async fn write(&self, snapshot: Snapshot) -> io::Result<()> {
        let _guard = self.write_lock.lock().await;
        let stored = self.newest();
        if stored.is_some_and(|stored| stored.meta.last_log_id >= snapshot.meta.last_log_id) {
            return Ok(());
        }
        let meta = &snapshot.meta;
        let upto = snapshot.snapshot.upto.unwrap_or_default();
        let record = SnapshotRecord {
            last: meta.last_log_id.as_ref().map(log_id_record),
            members: Some(stored_members_record(&meta.last_membership)),
            upto_term: upto.term,
            upto_index: upto.index,
            has_upto: snapshot.snapshot.upto.is_some(),
            data: snapshot.snapshot.data.clone(),
        };
        let index = meta.last_log_id.as_ref().map_or(0, |last| last.index);
        let path = self.dir.join(format!("{index:016x}{EXTENSION}"));
        let bytes = record.encode_to_vec();
        loop {
            match write_whole(&*self.files, &path, FileKind::Snapshot, index, &bytes).await {
                // Until the write succeeds the log is not purged, and commands are rejected if the disk is full.
                Err(error) if error.is_temporary() && !self.is_stopping.load(Ordering::Relaxed) => {
                    tracing::warn!(%error, "cannot write a snapshot: waiting for disk space");
                    self.host.sleep(FULL_DISK_RETRY).await;
                }
                written => break written?,
            }
        }
        let former = self.newest().and_then(|newest| newest.meta.last_log_id).map(|id| id.index);
        *self.former.lock() = former;
        *self.newest.lock() = Some(snapshot);
        // The former snapshot stays as the fallback, rather than a later snapshot that the start has skipped.
        let mut others = names(&*self.files, &self.dir)?;
        others.retain(|name| {
            index_of(name).is_none_or(|other| other != index && Some(other) != former)
        });
        others.iter().try_for_each(|name| self.files.remove(&self.dir.join(name)))
    }
}

/// The names of all snapshots, oldest first.
fn names(files: &dyn Files, dir: &Path) -> Result<Vec<String>, SegmentError> {
    let names = files.list(dir);
    let mut names = names.map_err(|source| SegmentError::Io { path: dir.to_owned(), source })?;
    names.retain(|name| name.ends_with(EXTENSION) && !name.starts_with('.'));
    Ok(names)
}

fn index_of(name: &str) -> Option<u64> {
    u64::from_str_radix(name.strip_suffix(EXTENSION)?, 16).ok()
}

fn read(files: &dyn Files, path: &Path) -> Result<Snapshot, SegmentError> {
    let corrupt = |what| SegmentError::Damaged { path: path.to_owned(), at: 0, what };
    let found = read_whole(files, path, FileKind::Snapshot)?;
    let (_, payload) = found.ok_or_else(|| corrupt("the file has disappeared"))?;
    let unreadable = || corrupt("it does not contain a snapshot");
    let record = SnapshotRecord::decode(payload).map_err(|_| unreadable())?;
    let last_membership =
        record.members.as_ref().and_then(stored_members).ok_or_else(unreadable)?;
    let upto = LogIndex { term: record.upto_term, index: record.upto_index };
    Ok(Snapshot {
        meta: SnapshotMeta { last_log_id: record.last.as_ref().map(log_id), last_membership },
        snapshot: LogSnapshot { upto: record.has_upto.then_some(upto), data: record.data },
    })
}

impl SnapshotStore for SnapshotFiles {
    fn save(&self, snapshot: Snapshot) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            let (done, saved) = oneshot::channel();
            let inner = Arc::clone(&self.0);
            let write = async move { drop(done.send(inner.write(snapshot).await)) };
            // On a thread of its own, since Raft must not wait for the disk.
            drop(self.0.host.spawn_thread("snapshot", Box::pin(write)));
            saved.await.map_err(|_| io::Error::other("saving the snapshot was aborted"))?
        })
    }

    fn load(&self) -> BoxFuture<'_, io::Result<Option<Snapshot>>> {
        Box::pin(async { Ok(self.0.newest()) })
    }
}

#[cfg(test)]
mod fuzz;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Membership;
    use crate::raft::records::id_of;

    const DIR: &str = "/snapshots";

    fn at(index: u64) -> LogIndex {
        LogIndex { term: 1, index }
    }

    #[test]
    fn snapshot_must_cover_the_purged_log() {
        catga_virtual_host::run(1, async |host| {
            let files = host.disk().clone();
            let host = host.clone() as Arc<dyn Host>;
            files.create_dir(Path::new(DIR)).await.expect("a directory");
            let open = |holds, purged: Option<u64>| {
                let files = Arc::new(files.clone());
                let purged = purged.map(|at| id_of(1, 1, at));
                SnapshotFiles::open(&host, files, DIR.into(), Some(at(holds)), purged)
            };
            let store = open(0, None).expect("an empty directory");
            for index in [24, 86] {
                let last_log_id = Some(id_of(1, 1, index));
                let meta = SnapshotMeta { last_log_id, last_membership: Membership::default() };
                let snapshot = LogSnapshot { upto: Some(at(index)), data: Bytes::new() };
                store.save(Snapshot { meta, snapshot }).await.expect("saved");
            }
            let opened = |holds, purged| {
                let snapshots = open(holds, purged).map_err(|error| error.to_string())?;
                Ok(snapshots.0.newest().and_then(|newest| newest.snapshot.upto).unwrap_or_default())
            };
            assert_eq!(opened(90, Some(86)), Ok(at(86)));
            assert_eq!(opened(30, Some(24)), Ok(at(24)), "the log is applied again from there");
            let error =
                |holds, purged| opened(holds, purged).expect_err("the entries between are purged");
            let ahead: String = error(30, Some(86));
            assert!(ahead.contains("covers entry 86") && ahead.contains(DIR), "{ahead}");
            let missing = error(90, Some(87));
            assert!(missing.contains("after entry 87") && missing.contains(DIR), "{missing}");
        });
    }
}
