//! Finds the member that a process runs, and its options.

use std::error::Error;
use std::net::SocketAddr;
use std::path::PathBuf;

use catga::config::Settings;
use catga::enrolment::Enrolment;
use catga::{Cluster, Config, DataDir, Wiring};
use catga_cli::certificates;

use super::Application;

/// The members of the cluster: `node1` and so on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Members(Vec<Endpoint>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Endpoint {
    url: String,
    port: u16,
}

/// A node with the members of its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Member {
    pub(super) all: Members,
    pub(super) name: String,
    pub(super) port: u16,
    /// The address at which the other members reach the node.
    address: String,
    /// The directory of its certificate, which may hold the private key of the CA too.
    pub(super) tls: Option<PathBuf>,
}

impl Endpoint {
    /// The host in the URL.
    fn host(&self) -> Option<&str> {
        let host = self.url.rsplit('/').find(|part| !part.is_empty())?;
        Some(host.rsplit_once(':').map_or(host, |(host, _)| host))
    }
}

impl Members {
    /// Returns `count` members on consecutive ports of this machine.
    pub(super) fn local(first_port: u16, count: u16) -> Self {
        let endpoint = |port| Endpoint { url: format!("http://localhost:{port}"), port };
        Self((first_port..first_port + count).map(endpoint).collect())
    }

    /// Parses addresses such as `http://10.0.0.1:5001`.
    ///
    /// # Errors
    /// When an address has no port.
    pub(super) fn parse(addresses: &[String]) -> Result<Self, String> {
        let endpoint = |url: &String| {
            let port = url.trim_end_matches('/').rsplit_once(':');
            let port = port.and_then(|(_, port)| port.parse().ok()).ok_or_else(|| {
                format!(
                    "CLUSTER_MEMBERS has `{url}`: each member must be an address with a port, such as \
                     http://10.0.0.1:5001"
                )
            })?;
            Ok(Endpoint { url: url.clone(), port })
        };
        Ok(Self(addresses.iter().map(endpoint).collect::<Result<_, String>>()?))
    }

    pub(super) fn first_port(&self) -> u16 {
        self.0.first().map_or(0, |endpoint| endpoint.port)
    }

    pub(super) fn all(&self) -> Vec<Member> {
        let member = |(number, endpoint): (usize, &Endpoint)| Member {
            all: self.clone(),
            name: format!("node{}", number + 1),
            port: endpoint.port,
            address: endpoint.url.clone(),
            tls: None,
        };
        self.0.iter().enumerate().map(member).collect()
    }

    /// Finds a member by its name, its port, or both.
    ///
    /// # Errors
    /// When no member or several match, or the name and the port belong to different members.
    pub(super) fn find(&self, name: Option<&str>, port: Option<u16>) -> Result<Member, String> {
        let all = self.all();
        let named = name.map(|name| {
            let by_name = all.iter().find(|member| member.name == name);
            by_name.or_else(|| self.by_host(name).map(|number| &all[number])).ok_or_else(|| {
                format!(
                    "NODE_ID is `{name}`, and the members are {}: set it to one of them, add a node with \
                     --join, or run a single node with --nodes 1",
                    listed(&all, |member| member.name.clone())
                )
            })
        });
        let named = named.transpose()?;
        let Some(port) = port else {
            return named
                .cloned()
                .ok_or_else(|| "set NODE_ID to the member that this process runs".to_owned());
        };
        // Members on different machines may have the same port.
        let with_port: Vec<_> = all.iter().filter(|member| member.port == port).cloned().collect();
        match (named, &with_port[..]) {
            (_, []) => Err(format!(
                "PORT is {port}, and the members are on ports {}: set it to one of them, change \
                 the ports of all with --port, or run a single node with --nodes 1",
                listed(&all, |member| member.port.to_string())
            )),
            (Some(named), found) if found.contains(named) => Ok(named.clone()),
            (None, [member]) => Ok(member.clone()),
            (Some(named), [other, ..]) => Err(format!(
                "NODE_ID is `{}`, whose port is {}, and PORT is {port}, the port of {}: omit one of \
                 the variables, or set both to the same node",
                named.name, named.port, other.name
            )),
            (None, found) => Err(format!(
                "PORT is {port}, the port of {}: set NODE_ID to one of them",
                listed(found, |member| member.name.clone())
            )),
        }
    }

    /// True if all members are on this machine.
    pub(super) fn are_local(&self) -> bool {
        let is_local = |host: &str| ["localhost", "127.0.0.1", "[::1]"].contains(&host);
        self.0.iter().all(|endpoint| endpoint.host().is_some_and(is_local))
    }

    /// Returns the index of the only member whose host is `name`, with or without its domain: `shop-0`
    /// is at `http://shop-0.shop:5001`.
    fn by_host(&self, name: &str) -> Option<usize> {
        let matches = |endpoint: &Endpoint| {
            let host = endpoint.host()?;
            Some(host == name || host.split('.').next() == Some(name))
        };
        let mut found = (0..).zip(&self.0).filter(|(_, endpoint)| matches(endpoint) == Some(true));
        match (found.next(), found.next()) {
            (Some((number, _)), None) => Some(number),
            _ => None,
        }
    }

    /// Returns a node that joins these members and is reachable at `address`.
    pub(super) fn joining_node(&self, name: String, port: u16, address: String) -> Member {
        Member { all: self.clone(), name, port, address, tls: None }
    }
}

/// `node1, node2 and node3`.
fn listed(members: &[Member], what: impl Fn(&Member) -> String) -> String {
    let mut listed: Vec<_> = members.iter().map(what).collect();
    let last = listed.pop().unwrap_or_default();
    if listed.is_empty() { last } else { format!("{} and {last}", listed.join(", ")) }
}

impl Member {
    /// Returns the configuration of this member, with its data in `dir`. The `config` can override it,
    /// and set the address to listen on, the secret of the cluster and the files for TLS.
    pub(super) fn cluster(
        &self,
        application: &Application,
        dir: DataDir,
        config: &Config,
    ) -> catga::Result<Cluster> {
        if !self.has_tls(config.framework()) && !config.framework().cluster.secret.is_set() {
            tracing::info!(
                "CLUSTER_SECRET and TLS are not set: only nodes of this user on this machine can be peers"
            );
        }
        let members = self.all.0.iter().map(|endpoint| endpoint.url.clone());
        let cluster = Cluster::new(application.cluster_id, members)
            .name(&self.name)
            .address(&self.address)
            .listen_on_loopback(self.port)
            .data_dir(dir);
        let cluster = match &self.tls {
            Some(dir) => cluster.tls(certificates::of(dir, &self.name)),
            None => cluster,
        };
        let mut cluster = (application.cluster)(cluster);
        if self.all.are_local() && !config.framework().cluster.address.is_set() {
            cluster = (application.local_cluster)(cluster);
        }
        cluster.with_settings(config.framework())
    }

    /// Returns true if the nodes use TLS.
    pub(super) fn has_tls(&self, settings: &Settings) -> bool {
        self.tls.is_some() || settings.cluster.tls_ca.is_set()
    }

    /// Returns the service that signs certificates for new nodes. It needs the private key of the CA, from the
    /// certificate directory or an environment variable.
    pub(super) fn enrolment(
        &self,
        wiring: &mut Wiring,
        cluster_id: &'static str,
        settings: &Settings,
    ) -> Enrolment {
        let in_dir = |name| self.tls.as_ref().map(|dir| dir.join(name));
        let ca = settings.cluster.tls_ca.get().ok().flatten().or(in_dir(certificates::CA));
        let key = in_dir(certificates::CA_KEY).filter(|key| key.exists());
        let enrolment = ca.into_iter().fold(Enrolment::new(wiring, cluster_id), Enrolment::ca);
        key.into_iter().fold(enrolment, Enrolment::ca_key).with_env()
    }
}

/// Returns the address at which the members reach a node that joins them: `CLUSTER_ADDRESS`, or the
/// single address in `BIND`, or localhost if all members are on this machine.
pub(super) fn own_address(
    settings: &Settings,
    port: u16,
    members_are_local: bool,
) -> Result<String, Box<dyn Error>> {
    if let Some(address) = settings.cluster.address.get()? {
        return Ok(address);
    }
    match settings.http.bind.get()?.filter(|ip| !ip.is_unspecified()) {
        Some(ip) => Ok(format!("http://{}", SocketAddr::new(ip, port))),
        None if members_are_local => Ok(format!("http://localhost:{port}")),
        None => Err(format!(
            "the members in CLUSTER_MEMBERS may be on other machines: set CLUSTER_ADDRESS to the address \
             at which they reach this node, such as http://10.0.0.4:{port}"
        )
        .into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(addresses: &str) -> Result<Members, String> {
        Members::parse(&addresses.split(',').map(ToOwned::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn a_member_is_found_by_its_name_or_its_port() {
        let members = Members::local(5001, 3);
        let all = members.all();
        assert_eq!((all[0].port, all[2].port, all.len()), (5001, 5003, 3));
        assert_eq!(members.find(Some("node1"), None), Ok(all[0].clone()));
        assert_eq!(members.find(None, Some(5002)), Ok(all[1].clone()));
        assert_eq!(members.find(Some("node3"), Some(5003)), Ok(all[2].clone()));
        for (name, port, part) in [
            (Some("node4"), None, "`node4`, and the members are node1, node2 and node3"),
            (None, Some(5004), "5004, and the members are on ports 5001, 5002 and 5003"),
            (Some("node1"), Some(5002), "node2"),
        ] {
            let why = members.find(name, port).expect_err("no member matches");
            assert!(why.contains(part), "{why}");
        }
    }

    #[test]
    fn members_may_be_on_other_machines() {
        let members = parse("http://10.0.0.1:5001/,http://10.0.0.2:5002").expect("read");
        let second = members.find(None, Some(5002)).expect("a member");
        assert_eq!((second.name.as_str(), members.first_port()), ("node2", 5001));
        assert_eq!(second.address, "http://10.0.0.2:5002");
        let why = parse("http://10.0.0.1").expect_err("it has no port");
        assert!(why.contains("`http://10.0.0.1`"), "{why}");

        let pods = parse("http://orders-0.orders:5001/,http://orders-1.orders:5001").expect("read");
        assert_eq!(pods.find(Some("orders-0"), None), Ok(pods.all()[0].clone()));
        assert_eq!(pods.find(Some("orders-1.orders"), None), Ok(pods.all()[1].clone()));
        assert!(pods.find(Some("orders"), None).is_err());

        let members = parse("http://10.0.0.1:5001,http://10.0.0.2:5001").expect("read");
        let second = members.find(Some("node2"), Some(5001)).expect("a member");
        assert_eq!(second.address, "http://10.0.0.2:5001");
        let why = members.find(None, Some(5001)).expect_err("both are on that port");
        assert!(why.contains("node1 and node2") && why.contains("NODE_ID"), "{why}");
    }
}
