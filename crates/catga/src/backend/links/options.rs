use std::error::Error;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use catga_config::{SETTINGS, Settings};
use catga_host::{Host, Listener, listen_with_localhost};
use catga_postgres::Registry;
use catga_raft::Address as Endpoint;
use catga_tape::StoreError;
#[cfg(feature = "tls")]
use {catga_raft::Credentials, catga_vocabulary::NodeName, std::sync::Arc};

use crate::backend::cluster::listening::bind_error;
use crate::backend::cluster::member_address::MemberAddress;
use crate::backend::peer_tls;

/// Where a node listens, and where its peers reach it.
#[derive(Clone, Debug, Default)]
pub(crate) struct LinkOptions {
    /// By default the port 5001 of `localhost`.
    pub(crate) listen: Option<SocketAddr>,
    /// True if HTTP has another port, so that `BIND` and `PORT` do not apply to `listen`.
    pub(crate) is_only_for_peers: bool,
    /// `host:port`. Defaults to the address of the listener. For a wildcard listener, defaults to the local address of
    /// the route to the database.
    pub(crate) advertise: Option<String>,
    #[cfg(feature = "tls")]
    pub(crate) tls: Option<catga_raft::Tls>,
}

impl LinkOptions {
    /// Sets the missing addresses from `settings`, and overrides the files for TLS.
    ///
    /// # Errors
    /// When a setting is invalid.
    pub(crate) fn apply(mut self, settings: &Settings) -> Result<Self, Box<dyn Error>> {
        let Settings { cluster, http, .. } = settings;
        #[cfg(feature = "tls")]
        {
            self.tls = peer_tls::apply(self.tls, cluster)?;
        }
        #[cfg(not(feature = "tls"))]
        peer_tls::reject(cluster)?;
        if self.listen.is_none() {
            let ip = http.bind.get()?.unwrap_or(Ipv4Addr::LOCALHOST.into());
            self.listen = Some(SocketAddr::new(ip, http.port.or_built_in()?));
        }
        if self.advertise.is_none() {
            self.advertise = cluster.address.get()?;
        }
        Ok(self)
    }

    /// Loads the TLS files, if there are any.
    ///
    /// # Errors
    /// When a file is invalid, or the certificate does not name the node `name` of `app`.
    #[cfg(feature = "tls")]
    pub(super) fn credentials(
        &self,
        host: &Arc<dyn Host>,
        app: &str,
        name: &NodeName,
    ) -> Result<Option<Arc<Credentials>>, StoreError> {
        let loaded =
            self.tls.clone().map(|tls| Credentials::load(Arc::clone(host), tls, app, name));
        loaded.transpose().map_err(|error| StoreError::Unusable(error.to_string()))
    }

    /// Opens the listener. It needs no database.
    ///
    /// # Errors
    /// When the advertised address is invalid, or the port is in use.
    pub(super) async fn listen(&self, host: &dyn Host) -> Result<BoundListener, StoreError> {
        let advertised = self.advertise.as_deref().map(parse_advertised).transpose()?;
        let address =
            self.listen.unwrap_or((Ipv4Addr::LOCALHOST, SETTINGS.http.port.built_in()).into());
        let failed = |error: io::Error| {
            StoreError::Unusable(if self.is_only_for_peers {
                format!("cannot listen for peers on {address}: {error}; change `listen_for_peers`")
            } else {
                bind_error(address, &error)
            })
        };
        // Another node may have the same port of 127.0.0.1 if this one has another loopback address.
        let listener = if address.ip() == Ipv4Addr::LOCALHOST || address.ip().is_unspecified() {
            listen_with_localhost(host, address).await
        } else {
            host.listen(address).await
        };
        let listener = listener.map_err(failed)?;
        let local = listener.local_addr().map_err(failed)?;
        Ok(BoundListener { listener, local, advertised })
    }
}

/// A bound listener. Its advertised address may still depend on the route to the database.
pub(super) struct BoundListener {
    listener: Listener,
    local: SocketAddr,
    advertised: Option<MemberAddress>,
}

impl BoundListener {
    /// Returns the listener and its advertised address.
    pub(super) async fn with_endpoint(self, registry: &Registry) -> (Listener, Endpoint) {
        let Self { listener, mut local, advertised } = self;
        if let Some(advertised) = advertised {
            return (listener, advertised.address());
        }
        if local.ip().is_unspecified() {
            local.set_ip(
                registry.local_ip(local.is_ipv6()).await.unwrap_or(Ipv4Addr::LOCALHOST.into()),
            );
            if local.ip().is_loopback() {
                tracing::warn!(
                    address = %local,
                    "this node tells its peers a loopback address, since it reaches PostgreSQL on its own machine: \
                     set CLUSTER_ADDRESS if nodes run on other machines"
                );
            }
        }
        (listener, local.to_string().into())
    }
}

fn parse_advertised(text: &str) -> Result<MemberAddress, StoreError> {
    let is_wildcard =
        |address: &MemberAddress| address.ip().as_ref().is_some_and(IpAddr::is_unspecified);
    let why = match MemberAddress::parse(text) {
        Ok(address) if !is_wildcard(&address) => return Ok(address),
        Ok(_) => "peers cannot connect to a wildcard",
        Err(_) => "it must be a host and a port, such as http://node1:5001",
    };
    Err(StoreError::Unusable(format!(
        "the address of this node (CLUSTER_ADDRESS) cannot be `{text}`: {why}"
    )))
}
