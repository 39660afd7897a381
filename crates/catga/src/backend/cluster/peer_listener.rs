//! The listener for peers, which the HTTP server shares once it runs.

use std::sync::Arc;

use catga_host::{Host, Listener};
use catga_raft::PeerTransport;
use catga_runtime::OpenListener;

/// Peers connect by an HTTP upgrade, so that they can share the port with clients.
pub(crate) const USES_HTTP_UPGRADE: bool = cfg!(feature = "http");

/// Accepts peers on `listener` until the HTTP server takes it.
#[cfg(feature = "http")]
pub(crate) fn open(
    host: &Arc<dyn Host>,
    listener: Listener,
    transport: &PeerTransport,
) -> Arc<dyn OpenListener> {
    let transport = transport.clone();
    let accept = move |connection| {
        let transport = transport.clone();
        Box::pin(async move { transport.accept(connection).await }) as catga_host::BoxFuture<_>
    };
    catga_http::StartupListener::open(host.clone(), listener, accept)
}

/// Accepts peers on `listener`.
#[cfg(not(feature = "http"))]
pub(crate) fn open(
    host: &Arc<dyn Host>,
    listener: Listener,
    transport: &PeerTransport,
) -> Arc<dyn OpenListener> {
    Arc::new(without_http::PeerListener::open(host, listener, transport.clone()))
}

#[cfg(not(feature = "http"))]
mod without_http {
    use std::net::SocketAddr;
    use std::sync::Arc;

    use catga_host::{BoxFuture, Host, Listener, Task};
    use catga_raft::PeerTransport;
    use catga_runtime::OpenListener;
    use parking_lot::Mutex;

    #[derive(Debug)]
    pub(super) struct PeerListener {
        address: SocketAddr,
        accepting: Mutex<Task>,
    }

    impl PeerListener {
        pub(super) fn open(
            host: &Arc<dyn Host>,
            listener: Listener,
            transport: PeerTransport,
        ) -> Self {
            let address = listener.local_addr().expect("a bound listener has an address");
            let accepting = async move { transport.listen(listener).await };
            let accepting = Mutex::new(host.spawn("peers", Box::pin(accepting)));
            Self { address, accepting }
        }
    }

    impl OpenListener for PeerListener {
        fn local_addr(&self) -> SocketAddr {
            self.address
        }

        fn take(&self) -> BoxFuture<'_, Option<Listener>> {
            Box::pin(std::future::ready(None))
        }
    }

    impl Drop for PeerListener {
        fn drop(&mut self) {
            self.accepting.get_mut().abort();
        }
    }
}
