use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use catga_cluster::Address as Endpoint;
use catga_host::{Environment, Host, Listener, VariableError, listen_with_localhost};
use catga_postgres::Registry;
use catga_tape::StoreError;

use crate::backend::cluster::listening::bind_error;
use crate::backend::cluster::member_address::MemberAddress;

/// As for the HTTP server of a single node.
const DEFAULT_PORT: u16 = 5001;

/// Where a node listens, and where its peers reach it.
#[derive(Clone, Debug, Default)]
pub(crate) struct LinkOptions {
    /// By default the port 5001 of `localhost`.
    pub(crate) listen: Option<SocketAddr>,
    /// `host:port`. Defaults to the address of the listener. For a wildcard listener, defaults to the local address of
    /// the route to the database.
    pub(crate) advertise: Option<String>,
    #[cfg(feature = "tls")]
    pub(crate) tls: Option<catga_cluster::Tls>,
}

impl LinkOptions {
    /// Sets the missing options from `PORT`, `BIND` and `CLUSTER_ADDRESS`, and the TLS files from their variables.
    ///
    /// # Errors
    /// When a variable is invalid.
    pub(crate) fn with_variables(mut self, variables: &Environment) -> Result<Self, VariableError> {
        self = self.with_tls_variables(variables)?;
        if self.listen.is_none() {
            let ip = variables.bind()?.unwrap_or(Ipv4Addr::LOCALHOST.into());
            self.listen = Some(SocketAddr::new(ip, variables.port()?.unwrap_or(DEFAULT_PORT)));
        }
        if self.advertise.is_none() {
            self.advertise = variables.text("CLUSTER_ADDRESS")?;
        }
        Ok(self)
    }

    /// Opens the listener. It needs no database.
    ///
    /// # Errors
    /// When the advertised address is invalid, or the port is in use.
    pub(super) async fn listen(&self, host: &dyn Host) -> Result<BoundListener, StoreError> {
        let advertised = self.advertise.as_deref().map(parse_advertised).transpose()?;
        let address = self.listen.unwrap_or((Ipv4Addr::LOCALHOST, DEFAULT_PORT).into());
        let failed = |error| StoreError::Unusable(bind_error(address, &error));
        // Another node may have the same port of 127.0.0.1 if this one has another loopback address.
        let listener = match address.ip() == Ipv4Addr::LOCALHOST || address.ip().is_unspecified() {
            true => listen_with_localhost(host, address).await,
            false => host.listen(address).await,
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
