//! Opens the port of a member, and checks that the other members can reach it.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use catga_host::{Host, Listener, listen_with_localhost, timeout};
use catga_vocabulary::{Fault, FaultCode};

use super::member_address::MemberAddress;

/// How long the start waits for the IP addresses of the node's own host name.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(1);

/// The address on which a node listens for peers and clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ListenAddress {
    pub(super) address: SocketAddr,
    /// The program or `BIND` set the IP address.
    pub(super) is_configured: bool,
}

impl ListenAddress {
    /// Returns the loopback address in `own` if it is one, and the wildcard address otherwise.
    pub(super) fn default_ip(own: &MemberAddress) -> IpAddr {
        let all = match own.ip() {
            Some(IpAddr::V6(_)) => Ipv6Addr::UNSPECIFIED.into(),
            _ => Ipv4Addr::UNSPECIFIED.into(),
        };
        own.loopback().unwrap_or(all)
    }

    /// Returns true if the node is reachable only from this machine, and no member is known to be on
    /// another.
    pub(super) fn is_on_one_machine_with(self, members: &[MemberAddress]) -> bool {
        let is_elsewhere = |member: &MemberAddress| member.ip().is_some_and(|ip| !ip.is_loopback());
        self.address.ip().is_loopback() && !members.iter().any(is_elsewhere)
    }

    /// Opens the listener of the node that `members` reach at `own`.
    ///
    /// # Errors
    /// When the address cannot be bound, or the members would not reach the listener.
    pub(super) async fn open(
        self,
        host: &dyn Host,
        own: &MemberAddress,
        members: &[MemberAddress],
    ) -> Result<Listener, Fault> {
        let reached_at = resolve(host, own).await;
        let this = self.adapt_to(&reached_at);
        let Self { address, is_configured } = this;
        // Another member may use the same port of 127.0.0.1 or ::1.
        let is_shared = members.iter().any(|member| {
            member != own && member.port() == address.port() && member.loopback().is_some()
        });
        let listener = if is_shared || is_configured && address.ip().is_loopback() {
            host.listen(address).await
        } else {
            listen_with_localhost(host, address).await
        };
        let listener = listener.map_err(|error| fault(bind_error(address, &error)))?;
        this.check_reached(host, own, &reached_at).await.map_err(fault)?;
        Ok(listener)
    }

    /// Fails if the members could not reach a listener on this address.
    pub(super) async fn check(self, host: &dyn Host, own: &MemberAddress) -> Result<(), String> {
        let reached_at = resolve(host, own).await;
        self.adapt_to(&reached_at).check_reached(host, own, &reached_at).await
    }

    /// Adapts a default address to `reached_at`, the resolved addresses of the node's host name. The name may resolve
    /// to another loopback address, or to IPv6 only.
    fn adapt_to(self, reached_at: &[IpAddr]) -> Self {
        let ip = match self.address.ip() {
            _ if self.is_configured || reached_at.iter().any(|ip| self.covers(*ip)) => None,
            own if own.is_loopback() => reached_at.iter().find(|ip| ip.is_loopback()).copied(),
            _ => reached_at.first().map(|_| Ipv6Addr::UNSPECIFIED.into()),
        };
        let ip = ip.unwrap_or(self.address.ip());
        Self { address: SocketAddr::new(ip, self.address.port()), ..self }
    }

    /// Fails if neither this node nor a possible proxy listens on `reached_at`, the resolved addresses of `own`.
    async fn check_reached(
        self,
        host: &dyn Host,
        own: &MemberAddress,
        reached_at: &[IpAddr],
    ) -> Result<(), String> {
        let Self { address, is_configured } = self;
        let Some(ip) = reached_at.first() else { return Ok(()) };
        // A different port means that a proxy or NAT forwards connections.
        if address.port() != own.port() || reached_at.iter().any(|ip| self.covers(*ip)) {
            return Ok(());
        }
        if own.ip().is_none()
            && !address.ip().is_loopback()
            && reached_at.iter().all(IpAddr::is_loopback)
        {
            // On Debian a machine resolves its own name to 127.0.1.1 (hosts(5)); other machines do not.
            return Ok(());
        }
        for ip in reached_at {
            // If this node can bind the address, it belongs to this machine and nothing listens there.
            if host.listen(SocketAddr::new(*ip, own.port())).await.is_err() {
                return Ok(());
            }
        }
        let all = if ip.is_ipv6() { "::" } else { "0.0.0.0" };
        let why = format!(
            "the members reach this node at {own}, but it listens only on {address}: set BIND to {ip}, or \
             to {all} for all addresses of this machine"
        );
        if is_configured && address.ip().is_loopback() && !ip.is_loopback() {
            tracing::warn!("{why}, unless this machine redirects these connections");
            return Ok(());
        }
        Err(why)
    }

    /// Returns true if the listener accepts connections to `ip`.
    fn covers(self, ip: IpAddr) -> bool {
        let own = self.address.ip();
        own == ip || own.is_unspecified() && (own.is_ipv6() || ip.is_ipv4())
    }
}

/// Resolves `own`. Returns no addresses if that fails, or for `localhost`, where the node always listens.
async fn resolve(host: &dyn Host, own: &MemberAddress) -> Vec<IpAddr> {
    if own.host() == "localhost" {
        return Vec::new();
    }
    if let Some(ip) = own.ip() {
        return vec![ip];
    }
    match timeout(host, RESOLVE_TIMEOUT, host.resolve(&own.to_string())).await {
        Ok(Ok(found)) => {
            let found = found.iter().filter_map(|found| found.parse::<SocketAddr>().ok());
            found.map(|found| found.ip()).collect()
        }
        // The members may still resolve it, with other name servers.
        Ok(Err(error)) => {
            tracing::debug!(address = %own, %error, "this node cannot resolve its own name");
            Vec::new()
        }
        Err(_) => Vec::new(),
    }
}

fn fault(why: String) -> Fault {
    Fault::new(FaultCode::LogUnavailable, why)
}

pub(crate) fn bind_error(address: SocketAddr, error: &io::Error) -> String {
    let what = match error.kind() {
        io::ErrorKind::AddrInUse => {
            format!(
                "{}; stop it, or choose another port with the environment variable PORT",
                catga_host::PORT_TAKEN
            )
        }
        _ => error.to_string(),
    };
    format!("cannot listen on {address}: {what}")
}

#[cfg(test)]
mod tests {
    use catga_host::TokioHost;

    use super::*;
    use crate::Cluster;

    #[test]
    fn the_default_address_depends_on_the_member_address() {
        for (own, on_loopback, by_default) in [
            ("localhost:5001", "127.0.0.1:5001", "127.0.0.1:5001"),
            ("127.0.0.2:5001", "127.0.0.2:5001", "127.0.0.2:5001"),
            ("[::1]:5001", "[::1]:5001", "[::1]:5001"),
            ("[fd00::1]:5001", "127.0.0.1:5001", "[::]:5001"),
            ("10.0.0.1:5001", "127.0.0.1:5001", "0.0.0.0:5001"),
        ] {
            let cluster = Cluster::new("c", [own]);
            let own = MemberAddress::parse(own);
            let at = |cluster: Cluster| {
                cluster.listening(own.as_ref().expect("an address")).address.to_string()
            };
            assert_eq!(at(cluster.clone()), by_default);
            assert_eq!(at(cluster.listen_on_loopback(5001)), on_loopback);
        }
    }

    /// Opens a listener on a free port of `at`, for a node that its members reach at `own`.
    async fn open(at: &str, is_configured: bool, own: &str) -> Result<(), String> {
        let host = TokioHost::current();
        let any = host.listen(SocketAddr::new(at.parse().expect("an IP address"), 0)).await;
        let address = any.and_then(|any| any.local_addr()).expect("a port is free");
        let own = MemberAddress::parse(&format!("{own}:{}", address.port())).expect("an address");
        let opened = ListenAddress { address, is_configured }.open(&host, &own, &[]).await;
        opened.map(drop).map_err(|fault| fault.to_string())
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn the_start_fails_if_the_members_cannot_reach_the_node() {
        // On Linux, all of 127.0.0.0/8 belongs to the machine.
        for (at, is_configured, own, is_reached) in [
            ("127.0.0.1", true, "127.0.0.1", true),
            ("127.0.0.1", true, "localhost", true),
            ("0.0.0.0", true, "127.0.0.2", true),
            ("127.0.0.1", false, "127.0.0.2", true),
            ("127.0.0.1", true, "127.0.0.2", false),
            // An address of another machine: a proxy may forward connections.
            ("127.0.0.1", false, "192.0.2.1", true),
        ] {
            let opened = open(at, is_configured, own).await;
            assert_eq!(opened.is_ok(), is_reached, "{at} {own}: {opened:?}");
            if let Err(why) = opened {
                assert!(why.contains("127.0.0.2") && why.contains("BIND"), "{why}");
            }
        }
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_node_does_not_bind_the_loopback_address_of_another_member() {
        let host = TokioHost::current();
        let any = host.listen(([127, 0, 0, 2], 0).into()).await;
        let address = any.and_then(|any| any.local_addr()).expect("a port is free");
        let members = ["127.0.0.1", "127.0.0.2"].map(|ip| {
            MemberAddress::parse(&format!("{ip}:{}", address.port())).expect("an address")
        });
        let second = ListenAddress { address, is_configured: false };
        let _second = second.open(&host, &members[1], &members).await.expect("it listens");
        let first = host.listen((Ipv4Addr::LOCALHOST, address.port()).into()).await;
        assert!(first.is_ok(), "{first:?}");
    }

    #[tokio::test]
    async fn a_host_name_that_resolves_to_loopback_is_no_error() {
        let host = TokioHost::current();
        let localhost = IpAddr::V4(Ipv4Addr::LOCALHOST);
        let free = host.listen(SocketAddr::new(localhost, 0)).await.and_then(|it| it.local_addr());
        let port = free.expect("a port is free").port();
        let this = ListenAddress { address: ([192, 0, 2, 1], port).into(), is_configured: true };
        for (own, is_ok) in [("node1", true), ("127.0.0.1", false)] {
            let own = MemberAddress::parse(&format!("{own}:{port}")).expect("an address");
            let checked = this.check_reached(&host, &own, &[localhost]).await;
            assert_eq!(checked.is_ok(), is_ok, "{own}: {checked:?}");
        }
    }

    #[test]
    fn default_addresses_adapt_to_the_resolved_host_name() {
        let adapted = |address: &str, is_configured, reached_at: &[&str]| {
            let address = SocketAddr::new(address.parse().expect("an IP address"), 5001);
            let reached_at: Vec<_> =
                reached_at.iter().map(|ip| ip.parse().expect("an IP address")).collect();
            ListenAddress { address, is_configured }.adapt_to(&reached_at).address.ip().to_string()
        };
        assert_eq!(adapted("127.0.0.1", false, &["127.0.1.1"]), "127.0.1.1");
        assert_eq!(adapted("127.0.0.1", false, &["10.0.0.1"]), "127.0.0.1");
        assert_eq!(adapted("0.0.0.0", false, &["fd00::1", "10.0.0.1"]), "0.0.0.0");
        assert_eq!(adapted("0.0.0.0", false, &["fd00::1"]), "::");
        assert_eq!(adapted("0.0.0.0", false, &[]), "0.0.0.0");
        for given in ["0.0.0.0", "127.0.0.1"] {
            assert_eq!(adapted(given, true, &["fd00::1"]), given);
        }
    }

    #[tokio::test]
    async fn an_ipv6_member_is_unreachable_only_if_bind_is_ipv4() {
        if TokioHost::current().listen(([0, 0, 0, 0, 0, 0, 0, 1], 0).into()).await.is_err() {
            return;
        }
        for at in ["::1", "::", "0.0.0.0"] {
            assert_eq!(open(at, true, "[::1]").await, Ok(()), "{at}");
        }
        let why = open("127.0.0.1", true, "[::1]").await.expect_err("it listens on IPv4 alone");
        assert!(why.contains("set BIND to ::1, or to :: for all"), "{why}");
    }
}
