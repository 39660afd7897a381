use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use catga_core::sorted;
use catga_host::{BoxFuture, Files, Host};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use super::messages::{self, Introduction};
use super::{BootstrapError, InitialMembership};
use crate::wire::MessageKind;
use crate::{Peer, Serve, Topic};

/// A node's part in the bootstrap: the initial membership that it adopted, and its answers to other
/// members.
#[derive(Clone, Debug)]
pub(crate) struct Bootstrap(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    host: Arc<dyn Host>,
    me: Peer,
    cluster: String,
    /// The addresses of all members, sorted.
    members: Vec<String>,
    /// The newest engine version that this node supports.
    version: u32,
    files: Arc<dyn Files>,
    path: PathBuf,
    /// The initial membership on disk. Locked only to read or replace it.
    initial: Mutex<Option<InitialMembership>>,
    /// True if the node has a log, so that its own initial membership is the only possible one.
    has_log: AtomicBool,
    /// Held while the initial membership is written.
    write_lock: Arc<tokio::sync::Mutex<()>>,
    /// Notifies when an initial membership was adopted.
    adopted: watch::Sender<()>,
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
    ) -> Result<Self, BootstrapError> {
        sorted::sort(&mut members);
        members.dedup();
        let initial = InitialMembership::read(&*files, &path)?;
        let (write_lock, adopted) = (Arc::default(), watch::Sender::default());
        let inner = Inner {
            host,
            me,
            cluster,
            members,
            version,
            files,
            path,
            initial: Mutex::default(),
            has_log: AtomicBool::new(false),
            write_lock,
            adopted,
        };
        if let Some(initial) = initial {
            inner.check(&initial)?;
            *inner.initial.lock() = Some(initial);
        }
        Ok(Self(Arc::new(inner)))
    }

    /// Makes this node refuse the bootstrap of others until it has its initial membership. They would take it for a new
    /// node, and found an empty cluster.
    pub(crate) fn note_log(&self) {
        self.0.has_log.store(true, Ordering::Relaxed);
    }

    pub(crate) fn me(&self) -> &Peer {
        &self.0.me
    }

    pub(super) fn cluster(&self) -> &str {
        &self.0.cluster
    }

    /// The newest engine version that this node supports.
    pub(super) fn version(&self) -> u32 {
        self.0.version
    }

    pub(crate) fn members(&self) -> &[String] {
        &self.0.members
    }

    /// The initial membership, if one was adopted.
    pub(crate) fn initial(&self) -> Option<InitialMembership> {
        self.0.initial.lock().clone()
    }

    /// True if the adopted initial membership contains `peer`.
    pub(crate) fn contains(&self, peer: &Peer) -> bool {
        self.0.initial.lock().as_ref().is_some_and(|initial| initial.contains(peer))
    }

    /// The introduction of this node to the others.
    pub(super) fn introduction(&self) -> Introduction {
        let (members, version) = (self.0.members.clone(), self.0.version);
        Introduction { members, initial: self.initial(), version }
    }

    /// Notifies when an initial membership was adopted.
    pub(super) fn adopted(&self) -> watch::Receiver<()> {
        self.0.adopted.subscribe()
    }

    /// Adopts an initial membership; it is durable when this returns.
    ///
    /// # Errors
    /// When it belongs to another cluster, or a different one was adopted before.
    ///
    /// # Cancel safety
    /// After dropping the future, it may or may not be adopted.
    pub(crate) async fn adopt(&self, initial: &InitialMembership) -> Result<(), BootstrapError> {
        let inner = &self.0;
        inner.check(initial)?;
        let guard = Arc::clone(&inner.write_lock).lock_owned().await;
        let held = inner.initial.lock().clone();
        match held {
            Some(held) if held == *initial => return Ok(()),
            Some(held) => {
                let members = held.members.keys().map(ToString::to_string).collect();
                return Err(BootstrapError::AlreadyBootstrapped { cluster: held.cluster, members });
            }
            None => {}
        }
        let (done, written) = oneshot::channel();
        let (this, new) = (Arc::clone(inner), initial.clone());
        let write = async move {
            // The caller may have been dropped. The lock is held until the write ends even then.
            let _ = done.send((new.write(&*this.files, &this.path).await, guard));
        };
        // On a thread of its own, since it waits for the disk and peers must get answers meanwhile.
        drop(inner.host.spawn_thread("bootstrap", Box::pin(write)));
        let aborted = |_| std::io::Error::other("writing the initial membership was aborted");
        let (written, _guard) = written.await.map_err(aborted).map_err(|error| inner.io(error))?;
        written?;
        *inner.initial.lock() = Some(initial.clone());
        inner.adopted.send_replace(());
        Ok(())
    }
}

impl Inner {
    /// Fails if the initial membership belongs to another cluster.
    fn check(&self, initial: &InitialMembership) -> Result<(), BootstrapError> {
        if initial.cluster != self.cluster {
            return Err(BootstrapError::WrongCluster {
                found: initial.cluster.clone(),
                expected: self.cluster.clone(),
            });
        }
        Ok(())
    }

    fn io(&self, error: std::io::Error) -> catga_journal::segment::SegmentError {
        catga_journal::segment::SegmentError::Io { path: self.path.clone(), source: error }
    }
}

impl Serve for Bootstrap {
    fn serve(
        &self,
        _: &Peer,
        _: Topic,
        request: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, String>> {
        let this = self.clone();
        Box::pin(async move {
            let text = |error: &dyn std::fmt::Display| error.to_string();
            if this.0.has_log.load(Ordering::Relaxed) && this.initial().is_none() {
                return Err("it has a journal, and has not stored its membership yet".to_owned());
            }
            match MessageKind::of(&request).map_err(|error| text(&error))? {
                MessageKind::Introduction => Ok(this.introduction().encode()),
                MessageKind::InitialMembership => {
                    let initial = messages::read_adopt(request).map_err(|error| text(&error))?;
                    this.adopt(&initial).await.map_err(|error| text(&error))?;
                    Ok(messages::adopted())
                }
                kind => Err(format!("{kind} is not a bootstrap message")),
            }
        })
    }
}
