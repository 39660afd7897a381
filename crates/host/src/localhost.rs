use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};

use crate::{Accept, BoxFuture, Connection, Host, Listener};

/// Part of the error of a program whose port is in use. The process that has started it looks for this in its output.
#[doc(hidden)]
pub const PORT_TAKEN: &str = "another program listens there";

/// Listens on `address`. If that is a loopback or wildcard address, it also listens on the same port of
/// `127.0.0.1` and `::1`.
///
/// Some clients resolve `localhost` to only one of the two, such as the `wget` of busybox. The additional
/// addresses are optional: a machine may have no IPv6, and another program may listen there.
///
/// # Errors
/// When it cannot listen on `address` itself.
pub async fn listen_with_localhost(host: &dyn Host, address: SocketAddr) -> io::Result<Listener> {
    let mut listener = host.listen(address).await?;
    let ip = address.ip();
    let port = listener.local_addr()?.port();
    if !ip.is_loopback() && !ip.is_unspecified() {
        return Ok(listener);
    }
    // A socket on `::` accepts IPv4 too (ipv6(7), IPV6_V6ONLY).
    let has_v4 = ip == Ipv4Addr::LOCALHOST || ip.is_unspecified();
    let has_v6 = ip == Ipv6Addr::LOCALHOST || ip == Ipv6Addr::UNSPECIFIED;
    let v4 = (!has_v4).then_some(IpAddr::V4(Ipv4Addr::LOCALHOST));
    let v6 = (!has_v6).then_some(IpAddr::V6(Ipv6Addr::LOCALHOST));
    for other in [v4, v6].into_iter().flatten() {
        let other = SocketAddr::new(other, port);
        match host.listen(other).await {
            Ok(second) => {
                let second_first = AtomicBool::new(false);
                listener = Listener::new(TwoListeners { first: listener, second, second_first });
            }
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => tracing::warn!(
                %address, %other,
                "another program listens on this address of localhost: clients that connect to it do not \
                 reach this node"
            ),
            Err(error) => {
                tracing::debug!(%other, %error, "cannot listen on this address of localhost")
            }
        }
    }
    Ok(listener)
}

/// Accepts from both listeners. The local address is that of the first.
struct TwoListeners {
    first: Listener,
    second: Listener,
    /// Alternates which listener is polled first, so that neither can starve the other.
    second_first: AtomicBool,
}

impl Accept for TwoListeners {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Connection, SocketAddr)>> {
        let (one, other) = if self.second_first.fetch_xor(true, Ordering::Relaxed) {
            (&self.second, &self.first)
        } else {
            (&self.first, &self.second)
        };
        Box::pin(async move {
            tokio::select! {
                biased;
                accepted = one.accept() => accepted,
                accepted = other.accept() => accepted,
            }
        })
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.first.local_addr()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TokioHost;

    const LOCALHOST: [IpAddr; 2] =
        [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];

    async fn can_listen_on(host: &TokioHost, ip: IpAddr) -> bool {
        host.listen(SocketAddr::new(ip, 0)).await.is_ok()
    }

    async fn is_reached(host: &TokioHost, listener: &Listener, ip: IpAddr) -> bool {
        let port = listener.local_addr().expect("it listens").port();
        let connection = host.connect(&SocketAddr::new(ip, port).to_string()).await;
        connection.is_ok() && listener.accept().await.is_ok()
    }

    #[tokio::test]
    async fn a_loopback_or_wildcard_listener_accepts_on_both_addresses_of_localhost() {
        let host = TokioHost::current();
        for address in ["127.0.0.1", "127.0.1.1", "::1", "0.0.0.0", "::"] {
            let address: IpAddr = address.parse().expect("an address");
            if !can_listen_on(&host, address).await {
                continue;
            }
            let listener = listen_with_localhost(&host, SocketAddr::new(address, 0)).await;
            let listener = listener.expect("a port is free");
            assert_eq!(listener.local_addr().map(|at| at.ip()).ok(), Some(address));
            for ip in LOCALHOST {
                let is_reached = is_reached(&host, &listener, ip).await;
                assert_eq!(is_reached, can_listen_on(&host, ip).await, "{ip} at {address}");
            }
        }
    }

    #[tokio::test]
    async fn an_address_in_use_by_another_program_is_skipped() {
        let host = TokioHost::current();
        let [v4, v6] = LOCALHOST;
        let Ok(theirs) = host.listen(SocketAddr::new(v6, 0)).await else { return };
        let port = theirs.local_addr().expect("it listens").port();
        let ours = listen_with_localhost(&host, SocketAddr::new(v4, port)).await;
        let ours = ours.expect("the port is free there");
        assert!(is_reached(&host, &ours, v4).await && is_reached(&host, &theirs, v6).await);
    }
}
