use std::time::Duration;

use crate::{Address, DataOptions, LocalSecret, Peer, Secret, TransportOptions};

/// The options of a cluster member.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct MemberOptions {
    /// The data of the node.
    pub data: DataOptions,
    /// The cluster's id.
    pub cluster: String,
    /// The addresses of the members, including this one: the first members of the cluster, and
    /// nodes that become voters when they join.
    pub members: Vec<Address>,
    /// The address of this node. To become a voter it must be among `members`.
    pub address: Address,
    /// The secret that peers must prove; see [`TransportOptions::secret`].
    pub secret: Option<Secret>,
    /// The secret of members that all run on this machine, if no other secret is set. See
    /// [`TransportOptions::local_secret`].
    pub local_secret: Option<LocalSecret>,
    /// The certificates of this node and its peers.
    #[cfg(feature = "tls")]
    pub tls: Option<crate::Tls>,
    /// Whether links start as an HTTP upgrade; see [`TransportOptions::upgrade`].
    pub upgrade: bool,
    /// A follower campaigns after three to four election timeouts without a heartbeat.
    pub election_timeout: Duration,
    /// How often a leader sends heartbeats.
    pub heartbeat_interval: Duration,
    /// How long a peer may be silent; see [`TransportOptions::keepalive_timeout`].
    pub keepalive_timeout: Duration,
    /// How long a start waits for missing members during the bootstrap, and for a leader when
    /// joining.
    pub start_timeout: Duration,
    /// For simulations: followers work in bulk also under light load, and with readers.
    #[doc(hidden)]
    pub is_always_bulk: bool,
}

impl MemberOptions {
    /// The default options of the node at `address` in `cluster`.
    pub fn new(
        data: DataOptions,
        cluster: impl Into<String>,
        members: impl IntoIterator<Item = Address>,
        address: impl Into<Address>,
    ) -> Self {
        Self {
            data,
            cluster: cluster.into(),
            members: members.into_iter().collect(),
            address: address.into(),
            secret: None,
            local_secret: None,
            #[cfg(feature = "tls")]
            tls: None,
            upgrade: true,
            election_timeout: Duration::from_millis(500),
            heartbeat_interval: Duration::from_millis(100),
            keepalive_timeout: Duration::from_secs(1),
            start_timeout: Duration::from_secs(300),
            is_always_bulk: false,
        }
    }

    pub(super) fn link_options(&self, me: Peer) -> TransportOptions {
        let mut options = TransportOptions::new(self.cluster.clone(), me, self.address.clone());
        options.secret.clone_from(&self.secret);
        options.upgrade = self.upgrade;
        options.keepalive_timeout = self.keepalive_timeout;
        options
    }
}
