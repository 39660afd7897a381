//! [`OpenListener`], a port that a backend opens before the HTTP server runs.
//!
//! The members of a cluster must reach each other in order to start, while the server starts only after its node. So
//! the backend opens the port, and the server later takes the listener over.

use std::fmt;
use std::net::SocketAddr;

use catga_host::{BoxFuture, Listener};

/// A listener that is open while the node starts, so that peers can reach the node. The HTTP server takes it over.
///
/// # Contract
/// 1. Once this value is dropped or its listener is taken, this value accepts no further connection.
/// 2. Open connections and requests in flight continue.
pub trait OpenListener: fmt::Debug + Send + Sync + 'static {
    /// The address of the listener. It stays available after the listener was taken.
    fn local_addr(&self) -> SocketAddr;

    /// False if the port is only for peers, so that an HTTP server must open another one.
    fn is_for_clients(&self) -> bool {
        true
    }

    /// Sets or clears the reason why the start is waiting. The reason is public, since any client that sends a health
    /// probe to this port gets it.
    fn set_reason(&self, reason: Option<&'static str>) {
        let _ = reason;
    }

    /// Gives the listener to the caller; `None` if it was taken before.
    ///
    /// # Cancel safety
    /// Dropping the future may close the listener.
    fn take(&self) -> BoxFuture<'_, Option<Listener>>;
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::io;
    use std::sync::Arc;

    use catga_host::{Accept, Connection, Host};
    use catga_vocabulary::{Fault, NodeName};
    use parking_lot::Mutex;

    use super::*;
    use crate::{Backend, Builder, Memory, Node, Parts};

    /// Stands in for a socket. The socket counts as open while anything but the test holds a clone.
    type Open = Arc<()>;

    #[derive(Debug)]
    struct TestListener(Mutex<Option<Open>>);

    struct Accepting(#[expect(dead_code, reason = "is dropped with the listener")] Open);

    fn address() -> SocketAddr {
        ([127, 0, 0, 1], 5001).into()
    }

    impl OpenListener for TestListener {
        fn local_addr(&self) -> SocketAddr {
            address()
        }

        fn take(&self) -> BoxFuture<'_, Option<Listener>> {
            let open = self.0.lock().take();
            Box::pin(async { open.map(|open| Listener::new(Accepting(open))) })
        }
    }

    impl Accept for Accepting {
        fn accept(&self) -> BoxFuture<'_, io::Result<(Connection, SocketAddr)>> {
            Box::pin(pending())
        }

        fn local_addr(&self) -> io::Result<SocketAddr> {
            Ok(address())
        }
    }

    #[derive(Debug)]
    struct ListeningBackend(Arc<TestListener>);

    impl Backend for ListeningBackend {
        async fn open(self, host: Arc<dyn Host>, node: NodeName) -> Result<Parts, Fault> {
            Ok(Memory.open(host, node).await?.with_listener(self.0))
        }
    }

    async fn start() -> (Node, Open) {
        let open = Open::default();
        let listener = Arc::new(TestListener(Mutex::new(Some(open.clone()))));
        let backend = ListeningBackend(listener);
        let node = Builder::default().backend(backend).start().await.expect("it starts");
        assert_eq!(node.listening_at(), Some(address()));
        (node, open)
    }

    #[tokio::test]
    async fn a_taken_listener_stays_open_after_the_node_has_stopped() {
        let (node, open) = start().await;
        let listener = node.take_listener().await.expect("not taken yet");
        assert!(node.take_listener().await.is_none());
        assert_eq!(node.listening_at(), Some(address()));
        node.shutdown().await;
        drop(node);
        assert_eq!(Arc::strong_count(&open), 2);
        drop(listener);
        assert_eq!(Arc::strong_count(&open), 1);
    }

    #[tokio::test]
    async fn a_listener_that_was_not_taken_closes_with_the_node() {
        let (node, open) = start().await;
        node.shutdown().await;
        assert_eq!(Arc::strong_count(&open), 1, "the node has stopped");

        let (node, open) = start().await;
        assert_eq!(Arc::strong_count(&open), 2);
        drop(node);
        assert_eq!(Arc::strong_count(&open), 1, "the node was dropped");
    }
}
