//! TLS between nodes whose journal is on a server.

use catga_runtime::StartFault;

use super::Servers;
use crate::backend::peer_tls;

impl Servers {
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

    /// Adds a fault for each TLS setting of a node without links, since it would encrypt nothing.
    pub(super) fn check_tls(&self, faults: &mut Vec<StartFault>) {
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
}
