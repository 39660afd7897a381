//! A [`Courier`](catga_tape::Courier) for applications without NATS: nodes connect to each other's HTTP ports, as the
//! members of a Raft cluster do.
//!
//! PostgreSQL stores what a Raft cluster has in its configuration: the addresses of the processes, and the shared
//! secret that authenticates them. So only a process that can read the journal can become a peer. With TLS, a peer
//! also needs a certificate with its name.

pub(crate) mod courier;
mod directory;
mod only_peers;
mod options;
mod registration;

use std::sync::Arc;

use catga_host::Host;
use catga_postgres::Postgres;
use catga_raft::{PeerTransport, Secret};
use catga_runtime::OpenListener;
use catga_tape::{Address, StoreError};

pub(crate) use self::courier::LinkCourier;
use self::only_peers::OnlyPeers;
pub(crate) use self::options::LinkOptions;
use crate::backend::cluster::peer_listener;

/// The courier of a process, and the listener at which its peers connect.
#[derive(Debug)]
pub(crate) struct LinkTransport {
    pub(crate) courier: Arc<LinkCourier>,
    /// The HTTP server takes it over, and then passes peers to [`LinkCourier::accept`].
    pub(crate) listener: Arc<dyn OpenListener>,
}

impl LinkTransport {
    /// Listens for peers of the process `me`, and then reads or creates the secret of `app`.
    ///
    /// # Errors
    /// When the database cannot be used, an option or a TLS file is invalid, or the port is in use. Nothing
    /// stays open.
    pub(crate) async fn open(
        host: Arc<dyn Host>,
        postgres: &Postgres,
        app: &str,
        me: Address,
        options: &LinkOptions,
    ) -> Result<Self, StoreError> {
        let registry = postgres.registry(app)?;
        #[cfg(feature = "tls")]
        let credentials = options.credentials(&host, app, &me.name)?;
        let is_only_for_peers = options.is_only_for_peers;
        let bound = options.listen(&*host).await?;
        let candidate = (0..4).map(|_| format!("{:016x}", host.random())).collect();
        let secret = Secret::new(registry.prepare(candidate).await?).map_err(|error| {
            StoreError::Unusable(format!(
                "the table link_secret of {app} is invalid, since {error}: delete its row, and restart all nodes"
            ))
        })?;
        let (listener, endpoint) = bound.with_endpoint(&registry).await;
        let options = courier::transport_options(app, &me, &endpoint, secret);
        #[cfg(feature = "tls")]
        let options = match credentials {
            Some(credentials) => courier::with_tls(options, (app, &me.name), credentials),
            None => options,
        };
        let transport = PeerTransport::new(host.clone(), options);
        let mut listener = peer_listener::open(&host, listener, &transport);
        if is_only_for_peers {
            listener = Arc::new(OnlyPeers(listener));
        }
        let courier = Arc::new(LinkCourier::new(host, registry, transport, me, endpoint));
        Ok(Self { courier, listener })
    }
}
