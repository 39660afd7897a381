use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use catga_host::{Files, Host};
use catga_journal::segment::SegmentError;
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use super::messages::{self, Introduction};
use super::{BootstrapError, InitialMembership};
use crate::Peer;
use crate::wire::MessageKind;

/// A node's part in the bootstrap: the initial membership that it adopted, and its answers to other
/// members.
#[derive(Debug)]
pub(crate) struct Bootstrap {
    host: Arc<dyn Host>,
    pub(super) me: Peer,
    pub(super) cluster: String,
    /// The addresses of all members, sorted.
    pub(super) members: Vec<String>,
    /// The newest engine version that this node supports.
    pub(super) version: u32,
    files: Arc<dyn Files>,
    path: PathBuf,
    /// The initial membership on disk. Locked only to read or replace it.
    initial: Mutex<Option<InitialMembership>>,
    /// True if the node has a log, so that its own initial membership is the only possible one.
    has_log: AtomicBool,
    /// Held while the initial membership is written.
    write_lock: Arc<tokio::sync::Mutex<()>>,
    /// Notifies when an initial membership was adopted.
    pub(super) adopted: watch::Sender<()>,
}

impl Bootstrap {
    /// Starts or resumes the bootstrap of `cluster` on node `me`, with nodes at `members` and the
    /// initial membership in the file at `path`.
    ///
    /// # Errors
    /// When the file cannot be read, or belongs to another cluster.
    pub(crate) fn open(
        host: Arc<dyn Host>,
        (files, path): (Arc<dyn Files>, PathBuf),
        me: Peer,
        cluster: String,
        mut members: Vec<String>,
        version: u32,
    ) -> Result<Arc<Self>, BootstrapError> {
        members.sort();
        members.dedup();
        let initial = InitialMembership::read(&*files, &path)?;
        let (has_log, write_lock, adopted) = Default::default();
        initial.iter().try_for_each(|initial| check_cluster(initial, &cluster))?;
        let initial = Mutex::new(initial);
        Ok(Arc::new(Self {
            host,
            me,
            cluster,
            members,
            version,
            files,
            path,
            initial,
            has_log,
            write_lock,
            adopted,
        }))
    }

    /// Makes this node refuse the bootstrap of others until it has its initial membership. They would take it for a new
    /// node, and found an empty cluster.
    pub(crate) fn note_log(&self) {
        self.has_log.store(true, Ordering::Relaxed);
    }

    /// The initial membership, if one was adopted.
    pub(crate) fn initial(&self) -> Option<InitialMembership> {
        self.initial.lock().clone()
    }

    /// True if the adopted initial membership contains `peer`.
    pub(crate) fn contains(&self, peer: &Peer) -> bool {
        self.initial.lock().as_ref().is_some_and(|initial| initial.contains(peer))
    }

    /// The introduction of this node to the others.
    pub(super) fn introduction(&self) -> Introduction {
        let members = self.members.clone();
        let version = self.version;
        Introduction { members, initial: self.initial(), version }
    }

    /// Adopts an initial membership; it is durable when this returns.
    ///
    /// # Errors
    /// When it belongs to another cluster, or a different one was adopted before.
    ///
    /// # Cancel safety
    /// After dropping the future, it may or may not be adopted.
    pub(crate) async fn adopt(
        self: &Arc<Self>,
        initial: &InitialMembership,
    ) -> Result<(), BootstrapError> {
        check_cluster(initial, &self.cluster)?;
        let guard = Arc::clone(&self.write_lock).lock_owned().await;
        let held = self.initial.lock().clone();
        match held {
            Some(held) if held == *initial => return Ok(()),
            Some(held) => {
                let members = held.members.keys().map(ToString::to_string).collect();
                return Err(BootstrapError::AlreadyBootstrapped { cluster: held.cluster, members });
            }
            None => {}
        }
        let (done, written) = oneshot::channel();
        let this = Arc::clone(self);
        let new = initial.clone();
        let write = async move {
            // The caller may have been dropped. The lock is held until the write ends even then.
            let _ = done.send((new.write(&*this.files, &this.path).await, guard));
        };
        // On a thread of its own, since it waits for the disk and peers must get answers meanwhile.
        drop(self.host.spawn_thread("bootstrap", Box::pin(write)));
        let (written, _guard) = written.await.map_err(|_| SegmentError::Io {
            path: self.path.clone(),
            source: std::io::Error::other("writing the initial membership was aborted"),
        })?;
        written?;
        *self.initial.lock() = Some(initial.clone());
        self.adopted.send_replace(());
        Ok(())
    }

    /// Answers a request of another member.
    pub(crate) async fn serve(self: Arc<Self>, request: Bytes) -> Result<Bytes, String> {
        if self.has_log.load(Ordering::Relaxed) && self.initial().is_none() {
            return Err("it has a journal, and has not stored its membership yet".to_owned());
        }
        match MessageKind::of(&request)? {
            MessageKind::Introduction => Ok(self.introduction().encode()),
            MessageKind::InitialMembership => {
                let initial = messages::read_adopt(request)?;
                self.adopt(&initial).await.map_err(|error| error.to_string())?;
                Ok(messages::adopted())
            }
            kind => Err(format!("{kind} is not a bootstrap message")),
        }
    }
}

/// Fails if the initial membership belongs to another cluster.
fn check_cluster(initial: &InitialMembership, cluster: &str) -> Result<(), BootstrapError> {
    if initial.cluster != cluster {
        let found = initial.cluster.clone();
        let expected = cluster.to_owned();
        return Err(BootstrapError::WrongCluster { found, expected });
    }
    Ok(())
}
