//! The cluster backend. It owns the options of a member, and checks them at the start. Out come the journal on Raft,
//! the listener for peers, and the calls to them.

mod backend;
mod environment;
pub(crate) mod listening;
pub(crate) mod member_address;
pub(crate) mod peer_listener;
mod peers;

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

#[cfg(feature = "tls")]
use catga_raft::Tls;
use catga_raft::{DataOptions, MemberOptions, Secret, SecretTooShort};
use catga_runtime::{Backend, Backups, Builder, StartFault};
use catga_vocabulary::{Layer, NodeName};

use self::backend::invalid_option;
use self::listening::ListenAddress;
use self::member_address::MemberAddress;
use crate::DataDir;

/// A node of a cluster, which stores what it acknowledges on the disks of a majority of the members.
///
/// Every member is configured with the same cluster id and the same members, and finds its own address
/// among them by its port or its name. Peers connect to its HTTP port; there is no other.
///
/// ```no_run
/// # use std::time::Duration;
/// use catga::Cluster;
///
/// let members = ["http://localhost:5001", "http://localhost:5002", "http://localhost:5003"];
/// let cluster = Cluster::new("orders", members).listen(([127, 0, 0, 1], 5002).into());
/// ```
///
/// A new cluster starts when all of its members run; afterwards a majority is enough. A node with an empty
/// data directory that finds an existing cluster joins it.
#[derive(Clone, Debug)]
pub struct Cluster {
    id: String,
    members: Vec<String>,
    name: Option<String>,
    address: Option<String>,
    listen: Option<SocketAddr>,
    /// False if only the port of `listen` was configured.
    has_listen_ip: bool,
    data: Option<DataDir>,
    /// The options of the default data directory, used if `data` is None. Its path is ignored.
    default_data: DataDir,
    secret: Option<Result<Secret, SecretTooShort>>,
    #[cfg(feature = "tls")]
    tls: Option<Tls>,
    trusts_network: bool,
    election_timeout: Duration,
    is_always_bulk: bool,
    heartbeat_interval: Duration,
    /// If None, it follows the election timeout.
    keepalive_timeout: Option<Duration>,
    bootstrap_timeout: Duration,
    /// Defaults to the newest version of this build.
    engine_version_max: Option<u32>,
    /// The members found no cluster while these exist.
    guarded_backups: Option<Box<Backups>>,
}

impl Cluster {
    /// Configures the cluster `id` with `members`, such as `http://node1:5001`.
    pub fn new<M: Into<String>>(
        id: impl Into<String>,
        members: impl IntoIterator<Item = M>,
    ) -> Self {
        let data = DataOptions::new(NodeName::new(""), "");
        let defaults = MemberOptions::new(data, "", [], "");
        Self {
            id: id.into(),
            members: members.into_iter().map(Into::into).collect(),
            name: None,
            address: None,
            listen: None,
            has_listen_ip: false,
            data: None,
            default_data: DataDir::new("data"),
            secret: None,
            #[cfg(feature = "tls")]
            tls: None,
            trusts_network: false,
            election_timeout: defaults.election_timeout,
            is_always_bulk: false,
            heartbeat_interval: defaults.heartbeat_interval,
            keepalive_timeout: None,
            bootstrap_timeout: defaults.start_timeout,
            engine_version_max: None,
            guarded_backups: None,
        }
    }

    /// Sets the name of this node (`NODE_ID`), which overrides that of the builder. The default is its
    /// position among the members: `node1` and so on.
    ///
    /// A name selects a member only if it is that member's host. Otherwise set the port or the
    /// [`address`](Self::address) too.
    #[must_use]
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.name = Some(name.into());
        self
    }

    /// Sets the address at which the members reach this node, if neither its port nor its name identifies it
    /// among them.
    #[must_use]
    pub fn address(mut self, address: impl Into<String>) -> Self {
        self.address = Some(address.into());
        self
    }

    /// Sets the address to listen on. Defaults to the port at which the members reach this node, on the
    /// loopback interface if its address is a loopback address, and on all interfaces otherwise.
    #[must_use]
    pub fn listen(mut self, address: SocketAddr) -> Self {
        self.listen = Some(address);
        self.has_listen_ip = true;
        self
    }

    /// Listens on `port` of the loopback interface, unless the variable `BIND`
    /// ([`with_env`](Self::with_env)) sets another address.
    ///
    /// ```
    /// use catga::Cluster;
    ///
    /// let members = ["http://[::1]:5001", "http://[::1]:5002", "http://[::1]:5003"];
    /// let cluster = Cluster::new("orders", members).listen_on_loopback(5002);
    /// ```
    ///
    /// The node uses its loopback address among the members, or `localhost`, which is `127.0.0.1` and
    /// `::1`. The start fails if the members reach the node at another address of this machine.
    #[must_use]
    pub fn listen_on_loopback(mut self, port: u16) -> Self {
        self.listen = Some((Ipv4Addr::LOCALHOST, port).into());
        self.has_listen_ip = false;
        self
    }

    /// Sets the data directory. Defaults to `data/{name}`.
    #[must_use]
    pub fn data_dir(mut self, dir: impl Into<DataDir>) -> Self {
        self.data = Some(dir.into());
        self
    }

    /// Sets the secret that authenticates the members to each other, of at least 16 bytes. It is never sent:
    /// each peer proves that it knows it, and then encrypts its connections with a key that derives from it.
    ///
    /// By default, members that are all on the loopback interface share a secret in a file that only their
    /// user can read: `$XDG_STATE_HOME/catga/secret` or `~/.local/state/catga/secret`. The first member
    /// creates it.
    #[must_use]
    pub fn secret(mut self, secret: impl Into<String>) -> Self {
        self.secret = Some(Secret::new(secret));
        self
    }

    /// Requires mutual TLS between peers, which encrypts their connections and authenticates each peer by
    /// its certificate. It uses the same port; it does not encrypt the requests of clients.
    ///
    /// With a [`secret`](Self::secret) too, a peer needs both.
    #[cfg(feature = "tls")]
    #[must_use]
    pub fn tls(mut self, tls: Tls) -> Self {
        self.tls = Some(tls);
        self
    }

    /// Accepts peers without a secret or TLS. Every client that reaches this node's port, also through a
    /// proxy, can then join the cluster, and read and write everything. All members must have the same
    /// setting.
    #[must_use]
    pub fn trust_network(mut self) -> Self {
        self.trusts_network = true;
        self
    }

    /// Sets the election timeout (500 ms). A follower starts an election after three to four timeouts without a
    /// heartbeat. A leader whose process has crashed is replaced at once, and a silent one after the
    /// [keepalive timeout](Self::keepalive_timeout).
    #[must_use]
    pub fn election_timeout(mut self, timeout: Duration) -> Self {
        self.election_timeout = timeout;
        self
    }

    /// For simulations: followers work in bulk also under light load, and with readers.
    #[doc(hidden)]
    #[must_use]
    pub fn always_bulk(mut self, is_always: bool) -> Self {
        self.is_always_bulk = is_always;
        self
    }

    /// Sets how often the leader sends heartbeats (100 ms).
    #[must_use]
    pub fn heartbeat_interval(mut self, interval: Duration) -> Self {
        self.heartbeat_interval = interval;
        self
    }

    /// Sets how long a peer may be silent, beyond two round trips. Its connection is then closed, and a leader that
    /// most members have lost is replaced. The default is twice the election timeout (so 1 s), and at least 100 ms.
    ///
    /// Raise it if machines stall for longer, as under a CPU limit. A failed machine is then noticed later. It must
    /// be from 100 ms to three election timeouts.
    #[must_use]
    pub fn keepalive_timeout(mut self, timeout: Duration) -> Self {
        self.keepalive_timeout = Some(timeout);
        self
    }

    /// Sets how long the start waits for the other members of a new cluster, or for progress while it joins
    /// an existing one (5 minutes). Then it fails, and its error names the missing members.
    #[must_use]
    pub fn bootstrap_timeout(mut self, wait: Duration) -> Self {
        self.bootstrap_timeout = wait;
        self
    }

    /// Sets the newest engine version that this node supports. Defaults to that of its build,
    /// [`ENGINE_VERSION`](crate::ENGINE_VERSION). A cluster activates a newer version when all members
    /// support it, and never returns to an older one.
    ///
    /// To be able to downgrade after an upgrade, set this to the active version, and remove it in a later
    /// restart.
    #[must_use]
    pub fn engine_version_max(mut self, version: u32) -> Self {
        self.engine_version_max = Some(version);
        self
    }

    /// Parses the members, and reports a fault for each that is invalid.
    fn members(&self, faults: &mut Vec<StartFault>) -> Vec<MemberAddress> {
        let mut members = Vec::new();
        for member in &self.members {
            match MemberAddress::parse(member) {
                Ok(address) if members.contains(&address) => {
                    faults.push(invalid_option("members", member, "it is listed twice"));
                }
                Ok(address) => members.push(address),
                Err(why) => faults.push(invalid_option("members", member, why)),
            }
        }
        members
    }

    /// Returns the address at which the members reach this node.
    fn own_address(
        &self,
        members: &[MemberAddress],
        faults: &mut Vec<StartFault>,
    ) -> Option<MemberAddress> {
        if let Some(address) = &self.address {
            return match MemberAddress::parse(address) {
                Ok(address) => Some(address),
                Err(why) => {
                    faults.push(invalid_option("address", address, why));
                    None
                }
            };
        }
        let by_name = self.name.as_ref().and_then(|name| MemberAddress::find(members, name));
        let is_own_port =
            |member: &&MemberAddress| self.listen.is_some_and(|at| at.port() == member.port());
        let mut by_port = members.iter().filter(is_own_port);
        let own = match (by_name, by_port.next(), by_port.next()) {
            (Some(own), _, _) | (None, Some(own), None) => Some(own.clone()),
            _ if members.len() == 1 => members.first().cloned(),
            _ => None,
        };
        if own.is_none() {
            let own = match (&self.name, self.listen) {
                (None, None) => "neither its name nor its port is set".to_owned(),
                (Some(name), None) => {
                    format!("its name {name} is not the host of a member, and its port is not set")
                }
                (None, Some(at)) => {
                    format!("its port {} is not that of exactly one member", at.port())
                }
                (Some(name), Some(at)) => format!(
                    "its name {name} is not the host of a member, and its port {} is not that of exactly one",
                    at.port()
                ),
            };
            let why = format!(
                "cannot identify this node in the member list: {own}; set `Cluster::address` (CLUSTER_ADDRESS) to its \
                 entry in the list, `listen` (PORT) to a port that only it has, or `name` (NODE_ID) to a host that \
                 only it has"
            );
            faults.push(invalid_option("members", &self.members.join(", "), &why));
        }
        own
    }

    /// Returns where this node listens if the members reach it at `own`.
    fn listening(&self, own: &MemberAddress) -> ListenAddress {
        let address = match self.listen {
            Some(at) if self.has_listen_ip || !at.ip().is_loopback() => at,
            Some(at) => SocketAddr::new(own.loopback().unwrap_or(at.ip()), at.port()),
            None => SocketAddr::new(ListenAddress::default_ip(own), own.port()),
        };
        ListenAddress { address, is_configured: self.has_listen_ip }
    }

    /// Returns `node1` for the first member and so on, or None if the position of this node is unknown.
    fn name_by_position(&self) -> Option<String> {
        let mut faults = Vec::new();
        let members = self.members(&mut faults);
        let own = self.own_address(&members, &mut faults)?;
        let position = members.iter().position(|member| *member == own)?;
        faults.is_empty().then(|| format!("node{}", position + 1))
    }

    fn has_tls(&self) -> bool {
        #[cfg(feature = "tls")]
        return self.tls.is_some();
        #[cfg(not(feature = "tls"))]
        false
    }

    /// Returns true if there is no secret and no TLS, and the network is not trusted.
    fn lacks_authentication(&self) -> bool {
        self.secret.is_none() && !self.has_tls() && !self.trusts_network
    }
}

/// Selects the cluster backend.
pub trait InCluster {
    /// The builder with its backend replaced.
    type Builder;

    /// Runs the node as a member of a cluster. Commands run on the leader, and what it acknowledges survives
    /// the loss of any minority of the members.
    #[must_use]
    fn cluster(self, cluster: Cluster) -> Self::Builder;
}

impl<B: Backend, E: Layer, H: Layer> InCluster for Builder<B, E, H> {
    type Builder = Builder<Cluster, E, H>;

    fn cluster(self, cluster: Cluster) -> Self::Builder {
        let named = match (&cluster.name, cluster.name_by_position()) {
            (Some(name), _) => self.name(name.as_str()),
            (None, Some(name)) => self.default_name(name),
            (None, None) => self,
        };
        named.backend(cluster)
    }
}
