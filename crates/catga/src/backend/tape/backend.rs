//! Checks the options of a node on servers, connects to those, and opens or restores the journal.

use std::sync::Arc;
use std::time::Duration;

use catga_host::{BoxFuture, Host, MachineNeeds};
use catga_journal::WholeBackup;
use catga_runtime::{Backend, Backups, Limits, Parts, StartFault};
#[cfg(any(feature = "nats", feature = "postgres"))]
use catga_tape::{Address, InstanceId, StoreError};
use catga_tape::{FormerJournal, Options};
use catga_vocabulary::{Fault, NodeName};

use super::checkpoint::TapeCheckpoint;
use super::connect::{Stores, Transport};
use super::peers::TapePeers;
use super::server::TapeServer;
#[cfg(feature = "nats")]
use super::{JournalStore, marker::StaleMarker};
use super::{Kind, Servers};
use crate::DataDir;
use crate::backend::backup_gate::BackupGate;
use crate::backend::data_dir::log_checks;
use crate::backend::peer_tls;

/// How long running nodes may take to answer a restore.
const DISCOVER_WITHIN: Duration = Duration::from_millis(500);

/// A running node renews its registration in PostgreSQL within this time.
#[cfg(feature = "postgres")]
const RENEWAL_WAIT: Duration = Duration::from_secs(5);

impl Backend for Servers {
    fn check(&self, faults: &mut Vec<StartFault>) {
        let invalid = [self.application().err(), self.default_name().err()];
        faults.extend(invalid.into_iter().flatten().map(StartFault::from));
        #[cfg(feature = "nats")]
        if let Kind::Nats(nats) = &self.kind
            && !nats.trusts_network
            && !nats.options.is_protected()
        {
            let why = format!(
                "NATS at {} is on other machines, and each of its clients could write to the journal: log in \
                 (Nats__User and Nats__Password, Nats__Credentials, or Nats__TlsCert and Nats__TlsKey), or \
                 call `Nats::trust_network`",
                nats.options
            );
            faults.push(StartFault::Missing { option: "credentials", why });
        }
        // Also for an existing journal: the node cannot tell whether it is that of its own program.
        if self.is_unnamed() {
            let why = "programs without a name would share one journal on these servers. If this program has run \
                       without a name, set Catga__App=catga, since another name begins an empty journal. Give a new \
                       program its own name, with Catga__App or `.app(…)`";
            faults.push(StartFault::Missing { option: "app", why: why.to_owned() });
        }
        self.check_tls(faults);
        if let Some(data) = &self.data {
            data.check(faults);
        }
    }

    fn set_limits(&mut self, limits: &Limits) {
        self.start_wait = limits.start_wait;
    }

    fn set_backups(&mut self, backups: &Backups) {
        self.backups = Some(backups.clone());
    }

    fn forbid_founding_beside(&mut self, backups: &Backups) {
        self.guarded_backups = Some(Box::new(backups.clone()));
    }

    async fn open(self, host: Arc<dyn Host>, node: NodeName) -> Result<Parts, Fault> {
        self.open_boxed(host, node).await
    }
}

impl Servers {
    pub(crate) fn open_boxed(
        self,
        host: Arc<dyn Host>,
        node: NodeName,
    ) -> BoxFuture<'static, Result<Parts, Fault>> {
        // Boxed, so that this crate compiles it, and not each program again.
        Box::pin(async move {
            let mut options = self.options(node.clone())?;
            match &self.data {
                Some(data) => log_checks(&host, MachineNeeds::from(data)),
                None => tracing::warn!(
                    %node,
                    "this node has no data directory, so it keeps the whole history in \
                     memory and reads it again at each start; set a data directory for production"
                ),
            }
            #[cfg(all(feature = "http", feature = "nats"))]
            let http_port = match &self.kind {
                Kind::Nats(nats) => nats.open_http_port(&self.settings, &host).await?,
                _ => None,
            };
            let app = options.application.clone();
            let stores = self.stores(&*host, &app).await?;
            stores.check_unused(&*host, &app).await?;
            #[cfg(feature = "nats")]
            let marker = StaleMarker::find(&self, &*host, &stores, &app).await?;
            let transport = self.transport(&host, &stores, &app, &node).await?;
            if let Some(backups) = self.guarded_backups.as_deref() {
                let listener = transport.port.as_ref().map(|(listener, _)| Arc::clone(listener));
                #[cfg(all(feature = "http", feature = "nats"))]
                let listener = listener.or_else(|| http_port.clone().map(|port| port as _));
                let gate = BackupGate::new(Arc::clone(&host), backups.clone(), listener);
                options.founding_gate = Some(Arc::new(gate));
            }
            let store = Arc::clone(&stores.journal);
            let courier = Arc::clone(&transport.courier);
            let opened = catga_tape::open(Arc::clone(&host), store, courier, options).await?;
            #[cfg(feature = "nats")]
            if let Some(marker) = marker {
                marker.update().await;
            }
            let survives = opened.journal.guarantees().survives;
            tracing::info!(%node, store = %stores.journal, %survives, "opened the journal");
            let mut parts = Parts::new(Arc::clone(&opened.journal))
                .balanced()
                .with_server(Arc::new(TapeServer::new(&stores.journal, &opened)))
                .with_locator(crate::tools::locate);
            if let Some(dir) = &opened.dir {
                parts = parts
                    .with_views(dir.files(), dir.views())
                    .with_cursors(dir.files(), dir.subscribers())
                    .with_data_dir(dir.path());
            }
            if let Some(keeper) = opened.checkpoint_keeper.clone() {
                parts = parts.with_checkpoint_database(Arc::new(TapeCheckpoint(keeper)));
            }
            #[cfg(all(feature = "http", feature = "nats"))]
            if let Some(listener) = http_port {
                parts = parts.with_listener(listener);
            }
            if let Some((listener, _)) = &transport.port {
                parts = parts.with_listener(Arc::clone(listener));
            }
            Ok(parts.with_peers(Arc::new(TapePeers::new(host, opened, transport))))
        })
    }

    /// Restores `backup` into `data`, and begins a new incarnation of the journal with it. Returns that incarnation.
    pub(crate) async fn restore(
        self,
        host: &Arc<dyn Host>,
        backup: &WholeBackup,
        data: DataDir,
        node: NodeName,
    ) -> Result<u64, Fault> {
        let servers = self.with_data(data);
        let options = servers.options(node)?;
        let stores = servers.stores(&**host, &options.application).await?;
        let running = servers.running_nodes(&**host, &stores, &options.application).await?;
        let former = FormerJournal { named: servers.replaced, running };
        catga_tape::restore(host, &*stores.journal, backup, &options, &former).await
    }

    /// Adds a fault for each TLS setting of a node without links, since it would encrypt nothing.
    fn check_tls(&self, faults: &mut Vec<StartFault>) {
        if self.has_links() {
            return;
        }
        let files = peer_tls::settings(&self.settings.cluster).into_iter();
        let given = files.filter(|file| file.is_set()).map(|file| file.variable());
        #[cfg(all(feature = "postgres", feature = "tls"))]
        let given = given.chain(self.links.tls.as_ref().map(|_| "Servers::tls"));
        faults.extend(given.map(|option| {
            let why = "nodes on NATS have no connections to each other, so it would encrypt nothing: remove it, \
                       and require TLS of NATS with a tls:// URL or Nats__TlsCa";
            StartFault::BadOption { option, value: "set".to_owned(), why: why.to_owned() }
        }));
    }

    fn options(&self, node: NodeName) -> Result<Options, Fault> {
        let application = self.application().map_err(|error| Fault::invalid(error.to_string()))?;
        let mut options = Options::new(application, node.clone());
        options.start_wait = self.start_wait;
        options.cuts_tape = self.cuts_log;
        options.keeps_checkpoint_in_store = self.keeps_checkpoint;
        options.backups = self.backups.clone().map(crate::tools::locate);
        options.unscheduled_backups =
            self.guarded_backups.as_deref().cloned().map(crate::tools::locate);
        options.retained_bytes = self.retained_bytes.unwrap_or(options.retained_bytes);
        if let Some(data) = self.data.clone() {
            options.data_dir = Some(MachineNeeds::from(&data).data_dir);
            let data = data.options(node);
            options.pace = data.pace;
            options.history_segment_bytes = data.history_segment_bytes;
            options.replica.engine_version_max = data.replica.engine_version_max;
            options.replica.limits = data.replica.limits;
            options.replica.archive = data.replica.archive;
            options.replica.archive_objects = data.replica.archive_objects;
            options.replica.restore_point_dir = data.replica.restore_point_dir;
        }
        Ok(options)
    }
}

#[cfg_attr(
    not(all(feature = "nats", feature = "postgres")),
    allow(unused_variables, clippy::unused_async, reason = "each kind of server uses some")
)]
impl Servers {
    async fn stores(&self, host: &dyn Host, app: &str) -> Result<Stores, Fault> {
        match &self.kind {
            #[cfg(feature = "nats")]
            Kind::Nats(nats) => {
                let connection = self.retry(host, || nats.options.connect()).await?;
                let store = |store: &JournalStore| match store {
                    JournalStore::JetStream => connection.store(app),
                    #[cfg(feature = "redis")]
                    JournalStore::Redis(redis) => redis.store(app),
                    #[cfg(feature = "postgres")]
                    JournalStore::Postgres(postgres) => postgres.store(app),
                    #[cfg(feature = "mongodb")]
                    JournalStore::Mongo(mongo) => mongo.store(app),
                };
                let journal = store(&nats.journal)?;
                // No node can have used a store whose address is invalid.
                let unused = nats.unused.iter().filter_map(|other| store(other).ok()).collect();
                Ok(Stores { journal, unused, nats: Some(connection) })
            }
            #[cfg(feature = "postgres")]
            Kind::Postgres(postgres) => Ok(Stores::only(postgres.store(app)?)),
            Kind::Connected(store, _) => Ok(Stores::only(Arc::clone(store))),
        }
    }

    async fn transport(
        &self,
        host: &Arc<dyn Host>,
        stores: &Stores,
        app: &str,
        name: &NodeName,
    ) -> Result<Transport, Fault> {
        #[cfg(any(feature = "nats", feature = "postgres"))]
        let address = || Address { name: name.clone(), life: InstanceId(host.random()) };
        match &self.kind {
            #[cfg(feature = "nats")]
            Kind::Nats(_) => {
                let nats = stores.nats.as_ref().expect("the stores on NATS have its connection");
                Ok(Transport { courier: nats.courier(app, address())?, port: None })
            }
            #[cfg(feature = "postgres")]
            Kind::Postgres(postgres) => {
                let options = self
                    .links
                    .clone()
                    .apply(&self.settings)
                    .map_err(|error| Fault::invalid(error.to_string()))?;
                let open = || {
                    crate::backend::links::LinkTransport::open(
                        Arc::clone(host),
                        postgres,
                        app,
                        address(),
                        &options,
                    )
                };
                let links = self.retry(&**host, open).await?;
                let courier = Arc::clone(&links.courier) as Arc<dyn catga_tape::Courier>;
                Ok(Transport { courier, port: Some((links.listener, links.courier)) })
            }
            Kind::Connected(_, courier) => {
                Ok(Transport { courier: Arc::clone(courier), port: None })
            }
        }
    }

    /// Finds the running nodes of the application, without becoming one of them.
    async fn running_nodes(
        &self,
        host: &dyn Host,
        stores: &Stores,
        app: &str,
    ) -> Result<Vec<NodeName>, Fault> {
        let found = match &self.kind {
            #[cfg(feature = "nats")]
            Kind::Nats(_) => {
                let nats = stores.nats.as_ref().expect("the stores on NATS have its connection");
                let own =
                    Address { name: NodeName::new("restore"), life: InstanceId(host.random()) };
                nats.courier(app, own)?.discover(DISCOVER_WITHIN).await
            }
            #[cfg(feature = "postgres")]
            Kind::Postgres(postgres) => {
                // A database in which no node has run has no registry. The restore reports a server that is down.
                let registry = postgres.registry(app)?;
                let before = registry.list().await.unwrap_or_default();
                if before.is_empty() {
                    return Ok(Vec::new());
                }
                // A killed node stays registered for a while, but renews nothing.
                host.sleep(RENEWAL_WAIT).await;
                let mut after = self.retry(host, || registry.list()).await?;
                after.retain(|now| {
                    !before
                        .iter()
                        .any(|was| was.address == now.address && was.renewals == now.renewals)
                });
                after.into_iter().map(|registration| registration.address).collect()
            }
            Kind::Connected(_, courier) => courier.discover(DISCOVER_WITHIN).await,
        };
        Ok(found.into_iter().map(|address| address.name).collect())
    }

    /// Retries `attempt` while a server is unavailable, for up to `start_wait`.
    #[cfg(any(feature = "nats", feature = "postgres"))]
    pub(super) async fn retry<T, F: Future<Output = Result<T, StoreError>>>(
        &self,
        host: &dyn Host,
        mut attempt: impl FnMut() -> F,
    ) -> Result<T, StoreError> {
        const BACKOFF: catga_host::Backoff =
            catga_host::Backoff::new(Duration::from_millis(50), Duration::from_secs(1));
        let until = host.now().saturating_add(self.start_wait);
        let mut failures = 0;
        loop {
            match attempt().await {
                Err(StoreError::Unavailable(why)) if host.now() < until => {
                    if failures == 0 {
                        tracing::warn!("{why}; retrying");
                    }
                }
                result => return result,
            }
            host.sleep(BACKOFF.delay(failures, host.random())).await;
            failures += 1;
        }
    }
}
