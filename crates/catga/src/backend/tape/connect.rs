//! Connects to the servers.

use std::sync::Arc;
use std::time::Duration;

use catga_host::{BoxFuture, Connection, Host};
use catga_journal::FillLevel;
use catga_runtime::{CertificateStatus, OpenListener};
#[cfg(any(feature = "nats", feature = "postgres"))]
use catga_tape::{Address, InstanceId, StoreError};
use catga_tape::{Courier, Store, has_journal};
use catga_vocabulary::{Fault, FaultCode, NodeName};

#[cfg(feature = "nats")]
use super::JournalStore;
use super::{Kind, Servers};

/// How long running nodes may take to answer a restore.
const DISCOVER_WITHIN: Duration = Duration::from_millis(500);

/// A running node renews its registration in PostgreSQL within this time.
#[cfg(feature = "postgres")]
const RENEWAL_WAIT: Duration = Duration::from_secs(5);

/// The stores of an application.
pub(super) struct Stores {
    pub(super) journal: Arc<dyn Store>,
    /// The stores that are configured but not selected.
    unused: Vec<Arc<dyn Store>>,
    #[cfg(feature = "nats")]
    pub(super) nats: Option<catga_nats_adapter::NatsConnection>,
}

/// How a node reaches its peers.
pub(super) struct Transport {
    pub(super) courier: Arc<dyn Courier>,
    /// Some if peers connect to the node's HTTP port.
    pub(super) port: Option<(Arc<dyn OpenListener>, Arc<dyn PeerPort>)>,
}

/// A courier that gets its connections from the node's HTTP server.
pub(super) trait PeerPort: Send + Sync {
    fn accept(&self, connection: Connection) -> BoxFuture<'static, ()>;
    fn held(&self) -> Vec<FillLevel>;

    /// None without TLS.
    fn certificate(&self) -> Option<CertificateStatus> {
        None
    }

    /// Reloads the TLS files. Returns true if they have changed.
    fn reload_certificate(&self) -> BoxFuture<'_, Result<bool, String>> {
        Box::pin(std::future::ready(Ok(false)))
    }
}

#[cfg(feature = "postgres")]
impl PeerPort for crate::backend::links::LinkCourier {
    fn accept(&self, connection: Connection) -> BoxFuture<'static, ()> {
        Self::accept(self, connection)
    }

    fn held(&self) -> Vec<FillLevel> {
        Self::held(self)
    }

    #[cfg(feature = "tls")]
    fn certificate(&self) -> Option<CertificateStatus> {
        let certificate = self.credentials()?.certificate();
        let lifetime = certificate.not_after.saturating_sub(certificate.not_before);
        let mut status = CertificateStatus::new(certificate.valid_for, lifetime);
        status.refused = certificate.reload_failure.map(|error| error.to_string());
        Some(status)
    }

    #[cfg(feature = "tls")]
    fn reload_certificate(&self) -> BoxFuture<'_, Result<bool, String>> {
        Box::pin(async {
            let Some(credentials) = self.credentials() else { return Ok(false) };
            credentials.reload_on_thread().await.map_err(|error| error.to_string())
        })
    }
}

impl Stores {
    fn only(journal: Arc<dyn Store>) -> Self {
        Self {
            journal,
            unused: Vec::new(),
            #[cfg(feature = "nats")]
            nats: None,
        }
    }

    /// Fails if an unselected store has a journal of the application, since other nodes might be using it.
    pub(super) async fn check_unused(&self, host: &dyn Host, app: &str) -> Result<(), Fault> {
        for unused in &self.unused {
            match has_journal(host, &**unused).await {
                Ok(false) => {}
                Ok(true) => {
                    let message = format!(
                        "the application `{app}` has a journal in {unused}, and this node would use {}. \
                         If this node is a copy, as for a rehearsal, leave that journal alone, and give the copy \
                         servers of its own, NATS too. Otherwise choose the right store with Journal__In, and unset \
                         the connection to the other. Only after a migration from JetStream, delete the application's \
                         streams there, with all commands that the new journal lacks",
                        self.journal
                    );
                    return Err(Fault::new(FaultCode::LogUnavailable, message));
                }
                Err(error) => {
                    tracing::info!(store = %unused, %error, "cannot look for another journal of the application");
                }
            }
        }
        Ok(())
    }
}

#[cfg_attr(
    not(all(feature = "nats", feature = "postgres")),
    allow(unused_variables, clippy::unused_async, reason = "each kind of server uses some")
)]
impl Servers {
    pub(super) async fn stores(&self, host: &dyn Host, app: &str) -> Result<Stores, Fault> {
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
                let unused = nats.unused.iter().filter_map(|it| store(it).ok()).collect();
                Ok(Stores { journal, unused, nats: Some(connection) })
            }
            #[cfg(feature = "postgres")]
            Kind::Postgres(postgres) => Ok(Stores::only(postgres.store(app)?)),
            Kind::Connected(store, _) => Ok(Stores::only(Arc::clone(store))),
        }
    }

    pub(super) async fn transport(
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
                let courier = Arc::clone(&links.courier) as Arc<dyn Courier>;
                Ok(Transport { courier, port: Some((links.listener, links.courier)) })
            }
            Kind::Connected(_, courier) => {
                Ok(Transport { courier: Arc::clone(courier), port: None })
            }
        }
    }

    /// Finds the running nodes of the application, without becoming one of them.
    pub(super) async fn running_nodes(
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
