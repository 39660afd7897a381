//! A node in memory whose peers connect while it is starting.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga::admin::{MembershipChange, MembershipError};
use catga::backend::{Backend, Memory, Parts, PeerCalls, PeerError, PeerRequests};
use catga::status::{MemberStatus, NodeName};
use catga::{Fault, Limits, Node};
use catga_host::{BoxFuture, Connection, Host};
use catga_http::StartupListener;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinHandle;

use crate::order_routes::{Gate, builder};
use crate::stream::answer;

/// Peers whose connections echo.
#[derive(Debug, Default)]
pub(crate) struct EchoPeers {
    /// Holds the node while it waits for another leader.
    pub(crate) hand_over: Gate,
}

impl PeerCalls for EchoPeers {
    fn call(
        &self,
        _to: &NodeName,
        _request: Bytes,
        _within: Duration,
    ) -> BoxFuture<'static, Result<Bytes, PeerError>> {
        Box::pin(async { Err(PeerError::NotSent("there are no peers".to_owned())) })
    }

    fn serve(&self, _handler: Arc<dyn PeerRequests>) {}

    fn members(&self) -> Vec<MemberStatus> {
        Vec::new()
    }

    fn change(&self, _: MembershipChange) -> BoxFuture<'_, Result<(), MembershipError>> {
        let why = "the members are fixed".to_owned();
        Box::pin(std::future::ready(Err(MembershipError::Refused(why))))
    }

    fn accept(&self, connection: Connection) -> BoxFuture<'static, ()> {
        Box::pin(async {
            let (mut reader, mut writer) = tokio::io::split(connection);
            // The test may have dropped the other end.
            let _ = tokio::io::copy(&mut reader, &mut writer).await;
        })
    }

    fn hand_over(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            self.hand_over.entered.notify_one();
            self.hand_over.released.notified().await;
        })
    }
}

/// Opens the startup listener and waits until the test lets the node start.
#[derive(Debug)]
struct WaitingBackend {
    peers: Arc<EchoPeers>,
    opened: oneshot::Sender<SocketAddr>,
    released: Arc<Notify>,
}

impl Backend for WaitingBackend {
    async fn open(self, host: Arc<dyn Host>, node: NodeName) -> Result<Parts, Fault> {
        let Self { peers, opened, released } = self;
        let listening = host.listen(([127, 0, 0, 1], 0).into()).await;
        let listener = listening.expect("a port is free");
        let address = listener.local_addr().expect("it listens");
        let accepting = peers.clone();
        let accept = move |connection| accepting.accept(connection);
        let listener = StartupListener::open(host.clone(), listener, accept);
        opened.send(address).expect("the test waits for it");
        released.notified().await;
        let parts = Memory.open(host, node).await?;
        Ok(parts.with_peers(peers).with_listener(listener))
    }
}

pub(crate) struct StartingNode {
    pub(crate) peers: Arc<EchoPeers>,
    pub(crate) address: SocketAddr,
    released: Arc<Notify>,
    node: JoinHandle<Node>,
}

impl StartingNode {
    pub(crate) async fn begin() -> Self {
        let mut limits = Limits::default();
        // Draining must not wait for peer connections.
        limits.drain_wait = Duration::from_secs(3600);
        let (opened, address) = oneshot::channel();
        let (peers, released) = (Arc::<EchoPeers>::default(), Arc::<Notify>::default());
        let backend = WaitingBackend { peers: peers.clone(), opened, released: released.clone() };
        let builder = builder(limits, Arc::default()).backend(backend);
        let start = async { builder.start().await.expect("the shop is valid") };
        let node = tokio::spawn(start);
        Self { peers, address: address.await.expect("it opens"), released, node }
    }

    pub(crate) async fn finish(self) -> (Node, Arc<EchoPeers>) {
        self.released.notify_one();
        (self.node.await.expect("no panic"), self.peers)
    }
}

const UPGRADE: &str =
    "GET /catga/peer HTTP/1.1\r\nhost: x\r\nconnection: Upgrade\r\nupgrade: catga/1\r\n\r\n";

#[derive(Debug)]
pub(crate) struct PeerConnection(TcpStream);

impl PeerConnection {
    pub(crate) async fn open(address: SocketAddr) -> Self {
        let mut stream = TcpStream::connect(address).await.expect("it listens");
        stream.write_all(UPGRADE.as_bytes()).await.expect("it takes bytes");
        let response = answer(&mut stream).await.to_ascii_lowercase();
        assert!(response.starts_with("http/1.1 101 "), "{response}");
        assert!(response.contains("\r\nupgrade: catga/1\r\n"), "{response}");
        assert!(response.contains("\r\nconnection: upgrade\r\n"), "{response}");
        let mut connection = Self(stream);
        connection.check_echo().await;
        connection
    }

    pub(crate) async fn check_echo(&mut self) {
        let mut received = [0; 4];
        let echoed = async {
            self.0.write_all(b"echo").await.expect("it takes bytes");
            self.0.read_exact(&mut received).await.expect("it answers");
        };
        tokio::time::timeout(Duration::from_secs(10), echoed).await.expect("the node answers");
        assert_eq!(&received, b"echo");
    }
}
