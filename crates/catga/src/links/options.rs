use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use catga_cluster::Address as Endpoint;
use catga_host::{Environment, Host, Listener, VariableError, listen_with_localhost};
use catga_postgres::Registry;
use catga_tape::StoreError;

use crate::cluster::listening::bind_error;
use crate::cluster::member_address::MemberAddress;

/// As for the HTTP server of a single node.
const DEFAULT_PORT: u16 = 5001;

/// Where a node listens, and where its peers reach it.
#[derive(Clone, Debug, Default)]
pub(crate) struct LinkOptions {
    /// By default the port 5001 of `localhost`.
    pub(crate) listen: Option<SocketAddr>,
    /// `host:port`. By default the address of the listener; for a wildcard, the address of this machine on its route
    /// to the database.
    pub(crate) advertise: Option<String>,
}

impl LinkOptions {
    /// Sets the missing options from `PORT`, `BIND` and `CLUSTER_ADDRESS`.
    ///
    /// # Errors
    /// When a variable is invalid, or asks for TLS between nodes.
    pub(crate) fn with_variables(mut self, variables: &Environment) -> Result<Self, VariableError> {
        if let Some(value) = variables.text("CLUSTER_TLS_CA")? {
            let expected = "nodes with a journal in PostgreSQL cannot use TLS between them: unset it, or connect \
                            them by NATS with TLS";
            return Err(VariableError { name: "CLUSTER_TLS_CA", value, expected });
        }
        if self.listen.is_none() {
            let ip = variables.bind()?.unwrap_or(Ipv4Addr::LOCALHOST.into());
            self.listen = Some(SocketAddr::new(ip, variables.port()?.unwrap_or(DEFAULT_PORT)));
        }
        if self.advertise.is_none() {
            self.advertise = variables.text("CLUSTER_ADDRESS")?;
        }
        Ok(self)
    }

    /// Opens the listener, and returns it with the address for peers.
    ///
    /// # Errors
    /// When the advertised address is invalid, or the port is in use.
    pub(super) async fn listen(
        &self,
        host: &dyn Host,
        registry: &Registry,
    ) -> Result<(Listener, Endpoint), StoreError> {
        let advertised = self.advertise.as_deref().map(parse_advertised).transpose()?;
        let address = self.listen.unwrap_or((Ipv4Addr::LOCALHOST, DEFAULT_PORT).into());
        let failed = |error| StoreError::Unusable(bind_error(address, &error));
        // Another node may have the same port of 127.0.0.1 if this one has another loopback address.
        let listener = match address.ip() == Ipv4Addr::LOCALHOST || address.ip().is_unspecified() {
            true => listen_with_localhost(host, address).await,
            false => host.listen(address).await,
        };
        let listener = listener.map_err(failed)?;
        let mut local = listener.local_addr().map_err(failed)?;
        if let Some(advertised) = advertised {
            return Ok((listener, advertised.address()));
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
        Ok((listener, local.to_string().into()))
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
