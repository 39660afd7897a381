//! [`Backend`], the trait that gives a node its journal, and [`Memory`], the only backend in this crate.
//!
//! A backend decides where the journal lives: in memory, on a disk or in a cluster. Opening a backend yields the
//! [`Parts`] of a node, which are the journal, the stores for views and cursors, and the connection to the peers.
//! [`open_listener`] has the trait for a port that a backend opens before the HTTP server runs.

mod open_listener;

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use catga_host::{BoxFuture, Files, Host};
use catga_journal::{Journal, LogLimits, MemoryLog, Replica, ReplicaOptions};
use catga_vocabulary::{Fault, NodeName};

pub use self::open_listener::OpenListener;
use crate::command::hold::server_check::JournalServer;
use crate::{Backups, CheckpointDatabase, CursorStore, Limits, PeerCalls, StartFault, ViewStore};

/// Opens the journal of a node.
///
/// The crate `catga` adds backends on disk and in a cluster to the builder, as `.data_dir(…)` and
/// `.cluster(…)`.
pub trait Backend: fmt::Debug + Send + 'static {
    /// Adds a fault for each invalid option, before anything is opened.
    fn check(&self, faults: &mut Vec<StartFault>) {
        let _ = faults;
    }

    /// Passes the limits of the node to the backend. Called before `check`.
    fn set_limits(&mut self, limits: &Limits) {
        let _ = limits;
    }

    /// Tells the backend where the scheduled backups go, if the node has a schedule. Called before `check`.
    fn set_backups(&mut self, backups: &Backups) {
        let _ = backups;
    }

    /// Forbids the backend to create ("found") a new, empty journal while `backups` contains a backup. A backend that
    /// wraps another one must pass the call on. If a backend ignores it, the node refuses to start on that journal.
    ///
    /// Called before `check` if the node has a directory for backups.
    fn forbid_founding_beside(&mut self, backups: &Backups) {
        let _ = backups;
    }

    /// Opens the journal of `node`.
    fn open(
        self,
        host: Arc<dyn Host>,
        node: NodeName,
    ) -> impl Future<Output = Result<Parts, Fault>> + Send;
}

/// The parts of a node that its backend provides.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Parts {
    /// The node's journal.
    pub journal: Arc<dyn Journal>,
    /// Stores the checkpoints of projections; `None` if the journal is in memory.
    pub views: Option<ViewStore>,
    /// Stores the cursors of subscribers with `each = "node"`; `None` if the journal is in memory.
    pub cursors: Option<CursorStore>,
    /// The node's data directory, if it has one.
    pub data_dir: Option<PathBuf>,
    /// Sends requests to the other nodes; `None` for a single process.
    pub peers: Option<Arc<dyn PeerCalls>>,
    /// True if the node is [balanced](crate::Builder::balanced), regardless of the builder's setting.
    pub is_balanced: bool,
    /// A listener that the backend has already opened, so that peers can reach the node before its HTTP server runs.
    pub listener: Option<Arc<dyn OpenListener>>,
    /// See [`with_locator`](Self::with_locator).
    pub(crate) locate: fn(Backups) -> Backups,
    /// The database in which the leader keeps a checkpoint of the journal and its views, if there is one.
    pub(crate) checkpoint_database: Option<Arc<dyn CheckpointDatabase>>,
    /// The server that stores the journal, if there is one.
    pub(crate) server: Option<Arc<dyn JournalServer>>,
}

impl Parts {
    /// The parts of a node that runs on `journal`.
    pub fn new(journal: Arc<dyn Journal>) -> Self {
        Self {
            journal,
            views: None,
            cursors: None,
            data_dir: None,
            peers: None,
            is_balanced: false,
            listener: None,
            locate: |backups| backups,
            checkpoint_database: None,
            server: None,
        }
    }

    /// Sets the directory for the checkpoints of the node's projections.
    ///
    /// A checkpoint is valid only for the effects from which it was folded. So after a restart the journal must either
    /// have the same effects as before, or have a new [`incarnation`](Journal::incarnation).
    #[must_use]
    pub fn with_views(mut self, files: Arc<dyn Files>, dir: impl Into<PathBuf>) -> Self {
        self.views = Some(ViewStore::new(files, dir));
        self
    }

    /// Sets the directory for the cursors of subscribers with `each = "node"`. The journal must survive a
    /// restart too.
    #[must_use]
    pub fn with_cursors(mut self, files: Arc<dyn Files>, dir: impl Into<PathBuf>) -> Self {
        self.cursors = Some(CursorStore::new(files, dir));
        self
    }

    /// Sets the data directory, where the node's server keeps its admin token.
    #[must_use]
    pub fn with_data_dir(mut self, dir: impl Into<PathBuf>) -> Self {
        self.data_dir = Some(dir.into());
        self
    }

    /// Sets the function that connects [`Backups`] to their store if their directory is a URL, such as that of a
    /// bucket. Without this function, a URL is rejected.
    #[must_use]
    pub fn with_locator(mut self, locate: fn(Backups) -> Backups) -> Self {
        self.locate = locate;
        self
    }

    /// Lets the leader keep a checkpoint of the journal and its views in `database`.
    #[doc(hidden)]
    #[must_use]
    pub fn with_checkpoint_database(mut self, database: Arc<dyn CheckpointDatabase>) -> Self {
        self.checkpoint_database = Some(database);
        self
    }

    /// Lets the node notice that the `server` of its journal has gone back.
    #[doc(hidden)]
    #[must_use]
    pub fn with_server(mut self, server: Arc<dyn JournalServer>) -> Self {
        self.server = Some(server);
        self
    }

    /// Sets the connection to the other nodes. Durable commands then run on the leader.
    ///
    /// If the outcome of a commit becomes unknown, the journal must report that at once instead of waiting to find out.
    /// A [`Replica`] does so with [`ReplicaOptions::with_doubtful_max`] set to zero. The node then retries at the next
    /// leader, and meanwhile watches whether the effect appears in its own journal.
    #[must_use]
    pub fn with_peers(mut self, peers: Arc<dyn PeerCalls>) -> Self {
        self.peers = Some(peers);
        self
    }

    /// Makes the node [balanced](crate::Builder::balanced).
    #[must_use]
    pub fn balanced(mut self) -> Self {
        self.is_balanced = true;
        self
    }

    /// Sets a listener that is open already. The node's server takes it over. If no server does, the listener closes
    /// when the node stops.
    #[must_use]
    pub fn with_listener(mut self, listener: Arc<dyn OpenListener>) -> Self {
        self.listener = Some(listener);
        self
    }
}

/// Keeps the journal in memory, in a single process.
#[derive(Clone, Copy, Debug, Default)]
pub struct Memory;

impl Backend for Memory {
    async fn open(self, host: Arc<dyn Host>, node: NodeName) -> Result<Parts, Fault> {
        open_in_memory(host, node).await
    }
}

fn open_in_memory(host: Arc<dyn Host>, node: NodeName) -> BoxFuture<'static, Result<Parts, Fault>> {
    // The future is boxed, so that its code is compiled once in this crate, and not again in each program.
    Box::pin(async move {
        let options = ReplicaOptions::new(node.clone());
        let replica = Replica::open(host, options, async move |applier| {
            Ok(MemoryLog::open(node, applier, LogLimits::default()))
        })
        .await?;
        Ok(Parts::new(replica))
    })
}
