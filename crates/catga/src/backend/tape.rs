//! The backend for a journal on NATS, PostgreSQL, Redis or MongoDB. It owns the choice of the servers and the name of
//! the node. Out come the journal on a tape, and the calls to the other nodes.

mod backend;
mod checkpoint;
#[cfg(feature = "config")]
mod configured;
mod connect;
mod former_members;
#[cfg(all(feature = "http", feature = "nats"))]
mod http_port;
#[cfg(feature = "nats")]
mod marker;
#[cfg(feature = "nats")]
mod nats;
mod node_name;
mod peers;
mod server;

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use catga_config::{SETTINGS, Settings};
use catga_host::{Environment, VariableError};
use catga_runtime::{Backend, Backups, Builder, Limits};
use catga_tape::{Courier, Store};
use catga_vocabulary::Layer;

#[cfg(feature = "nats")]
pub use self::nats::{JournalStore, Nats};
use crate::DataDir;
#[cfg(feature = "postgres")]
use crate::Postgres;
#[cfg(feature = "postgres")]
use crate::backend::links::LinkOptions;

/// The servers that store the journal of an application and connect its nodes.
///
/// Nodes that reach the store but not each other keep one leader, which runs the background work. A node that starts
/// may take over once. On PostgreSQL without NATS, the health warning `journal-degraded` names the address that cannot
/// be reached, and a follower needs up to 10 s to notice that such a leader has died. The nodes of a copy of that
/// database do not meet those of the original, which stay members until an operator removes them.
///
/// [`OnServers::nats`] and [`OnServers::postgres`] create this. Use it directly to choose the servers at run time, or
/// to set options:
///
/// ```no_run
/// # #[cfg(all(feature = "nats", feature = "postgres"))]
/// # async fn example(has_nats: bool) -> catga::Result<()> {
/// use catga::prelude::*;
/// use catga::{Nats, Postgres, Servers};
///
/// let servers = if has_nats {
///     Servers::from(Nats::new("nats://nats1:4222"))
/// } else {
///     Servers::from(Postgres::new("postgres://app@db/orders"))
/// };
/// let node = Catga::builder().servers(servers.app("orders")).data_dir("data").start().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Servers {
    kind: Kind,
    application: Option<String>,
    /// The source of the names of the application and the node, and of the node's address.
    settings: Arc<Settings>,
    data: Option<DataDir>,
    start_wait: Duration,
    cuts_log: bool,
    keeps_checkpoint: bool,
    /// Where the scheduled backups go.
    backups: Option<Backups>,
    /// The node founds no journal while these exist.
    guarded_backups: Option<Box<Backups>>,
    /// The journal that a restore may end.
    replaced: Option<u64>,
    retained_bytes: Option<usize>,
    #[cfg(feature = "postgres")]
    links: LinkOptions,
}

#[derive(Clone, Debug)]
enum Kind {
    #[cfg(feature = "nats")]
    Nats(Box<Nats>),
    #[cfg(feature = "postgres")]
    Postgres(Postgres),
    Connected(Arc<dyn Store>, Arc<dyn Courier>),
}

impl Servers {
    fn new(kind: Kind, settings: Arc<Settings>) -> Self {
        Self {
            kind,
            application: None,
            settings,
            data: None,
            start_wait: Limits::default().start_wait,
            cuts_log: false,
            keeps_checkpoint: false,
            backups: None,
            guarded_backups: None,
            replaced: None,
            retained_bytes: None,
            #[cfg(feature = "postgres")]
            links: LinkOptions::default(),
        }
    }

    /// Uses custom implementations of the `catga-tape` traits, such as simulated servers. The courier must have the
    /// name of the node. No variable is read.
    #[doc(hidden)]
    pub fn connected(store: Arc<dyn Store>, courier: Arc<dyn Courier>) -> Self {
        Self::new(Kind::Connected(store, courier), Arc::new(SETTINGS.clone()))
    }

    /// Reads the servers of `kind`, `nats` or `postgres`, from `variables`. Used by operator commands.
    ///
    /// # Errors
    /// When this build lacks the feature of that name, or a variable is invalid or missing.
    #[doc(hidden)]
    #[allow(clippy::match_single_binding, reason = "each kind is a feature")]
    pub fn of_kind(kind: &str, variables: &Environment) -> Result<Self, crate::Error> {
        let settings = Arc::new(SETTINGS.read(variables));
        let servers = match kind {
            #[cfg(feature = "nats")]
            "nats" => Some(Self::from(Nats::from_settings(&settings, variables)?)),
            #[cfg(feature = "postgres")]
            "postgres" => Some(Self::from(required_postgres(&settings, variables)?)),
            _ => None::<Self>,
        };
        let why = || format!("this build has no `{kind}`: enable that feature of `catga`");
        let servers = servers.ok_or_else(|| catga_vocabulary::Fault::invalid(why()))?;
        Ok(Self { settings, ..servers })
    }

    /// Sets the application name. `Catga__App` overrides it. Streams, schemas and keys are named after it, so that
    /// several applications can share a server. Only a test, or a debug build that cargo has started, needs none,
    /// and is `catga`.
    #[must_use]
    pub fn app(mut self, name: impl Into<String>) -> Self {
        self.application = Some(name.into());
        self
    }

    /// Lets the leader trim records from the store once the checkpoints of all members cover them. The older history
    /// is then only in the data directories and in backups.
    ///
    /// Trimming needs this option and a data directory on all members, and a second running node or
    /// [scheduled backups](Builder::backup_every) in a bucket. The setting `journal.cut_log` overrides it.
    ///
    /// The leader trims when the log has reached about 100 MiB. With `checkpoint_in_database`, it trims only behind
    /// that checkpoint. Except in PostgreSQL, reads that are not `local` add to the log too: 100 reads a second add 1.6 GB a
    /// day to each replica in JetStream.
    ///
    /// A node with an empty data directory copies a running peer, or else the newest backup. If it logs `the log
    /// continues no backup`, it needs a running peer or a restore.
    #[must_use]
    pub fn cut_log(mut self) -> Self {
        self.cuts_log = true;
        self
    }

    /// Keeps a checkpoint of the journal and its views in the journal's PostgreSQL, and removes the records that it
    /// covers. A dump of the database remains a whole backup. A new node loads the checkpoint, so its data directory
    /// need not be durable.
    ///
    /// Records are removed once all members have this option. The node does not start without a data directory, or with
    /// another kind of store. The setting `journal.checkpoint_in_database` overrides it.
    ///
    /// - The leader writes what has changed after about 64 MiB of records, and at least daily from then on. It reads
    ///   the checkpoint back before it removes a record. The last 64 MiB of records stay.
    /// - A node loads the checkpoint if its directory is empty, or older than the remaining records. A node that has
    ///   been cut off for more than an hour may stop, and needs only a restart.
    /// - Forgetting waits until the checkpoint has a copy of the views: for up to 15 minutes, and with large views for
    ///   up to a day. Forgotten events and the keys of erased people leave the database with the first checkpoint after
    ///   their compaction, once their records are removed too.
    /// - The first checkpoint needs room for a copy of a data directory, before any record is removed. If it fills the
    ///   disk, switch the option off. You may empty the table `checkpoint_…` only as long as the journal's table begins
    ///   at `place` 1.
    /// - If a checkpoint fails, no record is removed, and the health has the warning `work-failing`. If the user may
    ///   not create the table `checkpoint_…`, that warning has the statements for an administrator.
    ///
    /// If you switch the option off, the log grows again. New nodes still load the last checkpoint, so keep its table.
    /// Its views then lack the events that are forgotten later.
    ///
    /// A release from before this option cannot load the checkpoint, so no record is removed while a member runs one.
    /// To go back to such a release, replace one node at a time, and give each a durable data directory. With an empty
    /// directory and no running peer, that release does not start.
    ///
    /// ```no_run
    /// # #[cfg(feature = "postgres")]
    /// # async fn example() -> catga::Result<()> {
    /// use catga::prelude::*;
    /// use catga::{Postgres, Servers};
    ///
    /// let servers = Servers::from(Postgres::new("postgres://app@db/orders")).checkpoint_in_database();
    /// let node = Catga::builder().servers(servers).data_dir("data").start().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn checkpoint_in_database(mut self) -> Self {
        self.keeps_checkpoint = true;
        self
    }

    /// Lets a [restore](crate::tools::restore_to) end the journal with this `incarnation`, although it runs or has
    /// commands that the backup lacks. The incarnation is the first part of a position. Nodes ignore this option.
    #[must_use]
    pub fn replace_journal(mut self, incarnation: u64) -> Self {
        self.replaced = Some(incarnation);
        self
    }

    /// Sets how many bytes of the last records a node keeps and never trims, so that a short test trims the log.
    #[doc(hidden)]
    #[must_use]
    pub fn retained_bytes(mut self, bytes: usize) -> Self {
        self.retained_bytes = Some(bytes);
        self
    }

    /// Sets the address on which a node on PostgreSQL listens for its peers and for HTTP, in place of `BIND` and `PORT`.
    #[cfg(feature = "postgres")]
    #[must_use]
    pub fn listen(mut self, address: std::net::SocketAddr) -> Self {
        self.links.listen = Some(address);
        self.links.is_only_for_peers = false;
        self
    }

    /// Gives the peers of a node on PostgreSQL an address of their own, and leaves `BIND` and `PORT` to the program's
    /// HTTP server. Port 0 picks a free port, which the peers find in the database.
    ///
    /// ```
    /// use catga::{Postgres, Servers};
    ///
    /// let servers = Servers::from(Postgres::new("postgres://app@db/orders")).listen_for_peers(([0, 0, 0, 0], 0));
    /// ```
    #[cfg(feature = "postgres")]
    #[must_use]
    pub fn listen_for_peers(mut self, address: impl Into<std::net::SocketAddr>) -> Self {
        self.links.listen = Some(address.into());
        self.links.is_only_for_peers = true;
        self
    }

    /// Sets the address at which peers reach a node on PostgreSQL, in place of `CLUSTER_ADDRESS`.
    #[cfg(feature = "postgres")]
    #[must_use]
    pub fn advertise(mut self, address: impl Into<String>) -> Self {
        self.links.advertise = Some(address.into());
        self
    }

    /// Requires mutual TLS between nodes on PostgreSQL, as [`Cluster::tls`](crate::Cluster::tls) does between members.
    /// `CLUSTER_TLS_CA`, `CLUSTER_TLS_CERT` and `CLUSTER_TLS_KEY` override its files.
    ///
    /// The certificate names the application in place of a cluster: `catga://{application}/node/{node name}`. A node on
    /// NATS does not start with this option.
    ///
    /// ```
    /// use catga::backend::Tls;
    /// use catga::{Postgres, Servers};
    ///
    /// let tls = Tls::from_files("tls/ca.pem", "tls/api1.pem", "tls/api1.key");
    /// let servers = Servers::from(Postgres::new("postgres://app@db/orders")).app("orders").tls(tls);
    /// ```
    #[cfg(all(feature = "postgres", feature = "tls"))]
    #[must_use]
    pub fn tls(mut self, tls: crate::backend::Tls) -> Self {
        self.links.tls = Some(tls);
        self
    }

    pub(crate) fn with_data(self, data: DataDir) -> Self {
        Self { data: Some(data), ..self }
    }

    /// True if peers connect to the HTTP port of the node.
    pub(crate) fn has_links(&self) -> bool {
        #[cfg(feature = "postgres")]
        return matches!(self.kind, Kind::Postgres(_));
        #[cfg(not(feature = "postgres"))]
        false
    }

    fn default_name(&self) -> Result<String, VariableError> {
        #[cfg(feature = "postgres")]
        let port = self
            .links
            .listen
            .map(|address| address.port())
            .filter(|port| *port != 0 || !self.links.is_only_for_peers);
        #[cfg(not(feature = "postgres"))]
        let port = None;
        node_name::default_name(&self.settings, port)
    }

    /// True if a deployment would use the default name, as any other program on these servers may.
    fn is_unnamed(&self) -> bool {
        let is_named = self.application.is_some() || self.settings.app.is_set();
        !is_named && !matches!(self.kind, Kind::Connected(..)) && !catga_runtime::is_development()
    }

    fn application(&self) -> Result<String, VariableError> {
        let name = self.settings.app.get()?.or_else(|| self.application.clone());
        Ok(name.unwrap_or_else(|| self.settings.app.built_in()))
    }
}

#[cfg(feature = "postgres")]
fn required_postgres(
    settings: &Settings,
    variables: &Environment,
) -> Result<Postgres, VariableError> {
    let expected = "it must be set, such as to postgres://app@localhost/orders";
    Postgres::from_settings(&settings.postgres, variables)?
        .ok_or(settings.postgres.connection.error(expected))
}

#[cfg(feature = "nats")]
impl From<Nats> for Servers {
    fn from(nats: Nats) -> Self {
        let application = nats.application.clone();
        let settings = Arc::clone(&nats.settings);
        Self { application, ..Self::new(Kind::Nats(Box::new(nats)), settings) }
    }
}

#[cfg(feature = "postgres")]
impl From<Postgres> for Servers {
    fn from(postgres: Postgres) -> Self {
        Self::new(Kind::Postgres(postgres), Arc::new(SETTINGS.read(&Environment::of_process())))
    }
}

/// Selects a backend on external servers.
///
/// Any number of nodes may start and stop at any time. They are [balanced](Builder::balanced). The name of a node is
/// [set by its builder](Builder::name), else by `NODE_ID`, else by its host and `PORT`. Without a [data
/// directory](crate::OnDisk::data_dir), a node keeps the whole history in memory and reads it at each start.
pub trait OnServers: Sized {
    /// The builder with its backend replaced.
    type Builder;

    /// Stores the journal on `servers`.
    #[must_use]
    fn servers(self, servers: Servers) -> Self::Builder;

    /// Connects the nodes by NATS, and stores the journal in JetStream or in the store set by [`Nats::journal`].
    ///
    /// ```no_run
    /// # async fn example() -> catga::Result<()> {
    /// use catga::prelude::*;
    ///
    /// let node = Catga::builder().nats("nats://localhost:4222").data_dir("data").start().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[cfg(feature = "nats")]
    #[must_use]
    fn nats(self, nats: impl Into<Nats>) -> Self::Builder {
        self.servers(Servers::from(nats.into()))
    }

    /// Stores the journal in PostgreSQL. The nodes find each other there, and connect by their HTTP ports.
    ///
    /// ```no_run
    /// # async fn example() -> catga::Result<()> {
    /// use catga::prelude::*;
    ///
    /// let node = Catga::builder().postgres("postgres://app@db/orders").data_dir("data").start().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[cfg(feature = "postgres")]
    #[must_use]
    fn postgres(self, postgres: impl Into<Postgres>) -> Self::Builder {
        self.servers(Servers::from(postgres.into()))
    }
}

impl<B: Backend, E: Layer, H: Layer> OnServers for Builder<B, E, H> {
    type Builder = Builder<Servers, E, H>;

    fn servers(self, mut servers: Servers) -> Self::Builder {
        let former: &dyn Any = self.current_backend();
        let of_servers = || former.downcast_ref::<Servers>()?.data.clone();
        let data = former.downcast_ref::<DataDir>().cloned().or_else(of_servers);
        servers.data = data.map(DataDir::without_servers);
        // `Backend::check` reports invalid variables.
        match servers.default_name() {
            Ok(name) => self.default_name(name).backend(servers),
            Err(_) => self.backend(servers),
        }
    }
}
