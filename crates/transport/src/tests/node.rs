use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use catga_host::{BoxFuture, Deadlines, Host, timeout};
use catga_journal::PeerError;
use catga_virtual_host::VirtualHost;
use catga_vocabulary::NodeName;
use futures_util::future::join_all;
use tokio::sync::Semaphore;

use super::network::{TestHost, TestNetwork};
use crate::context::TransportContext;
use crate::{
    Address, LinkState, NodeId, Peer, PeerTransport, Peers, Recipient, Serve, StoreId, Topic,
    TransportOptions,
};

pub(crate) const SECOND: Duration = Duration::from_secs(1);

pub(crate) fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

pub(crate) fn address(id: NodeId) -> Address {
    format!("node{id}:1").into()
}

pub(crate) fn test_peer(id: NodeId) -> Peer {
    Peer { name: NodeName::new(format!("n{id}")), id, store: StoreId(u128::from(id) << 70) }
}

pub(crate) fn options(id: NodeId) -> TransportOptions {
    TransportOptions { upgrade: false, ..TransportOptions::new("shop", test_peer(id), address(id)) }
}

/// The context for a test that implements one end of a connection itself.
pub(crate) fn context(options: TransportOptions) -> TransportContext {
    let inner = VirtualHost::new(options.me.id + 1000);
    let host: Arc<dyn Host> = Arc::new(TestHost { inner, network: TestNetwork::default() });
    let deadlines = Deadlines::new(Arc::clone(&host));
    TransportContext::new(Arc::clone(&host), host, options, deadlines)
}

/// A node that connects to others and accepts connections.
pub(crate) struct Node {
    pub(crate) transport: PeerTransport,
    pub(crate) host: Arc<TestHost>,
    pub(crate) handler: Arc<TestHandler>,
    pub(crate) address: Address,
}

impl Node {
    pub(crate) fn start(network: &TestNetwork, id: NodeId) -> Self {
        Self::with(network, options(id))
    }

    pub(crate) fn with(network: &TestNetwork, options: TransportOptions) -> Self {
        Self::on(network, VirtualHost::new(options.me.id), options)
    }

    pub(crate) fn on(
        network: &TestNetwork,
        inner: Arc<VirtualHost>,
        options: TransportOptions,
    ) -> Self {
        let host = TestHost { inner, network: network.clone() };
        let host = Arc::new(host);
        let address = options.address.clone();
        let transport = PeerTransport::new(Arc::clone(&host) as Arc<dyn Host>, options);
        let handler = Arc::new(TestHandler::default());
        transport.serve(Arc::clone(&handler) as Arc<dyn Serve>);
        let listener = network.listen(&address);
        let listening = transport.clone();
        let listen = async move { listening.listen(listener).await };
        drop(host.spawn("listen", Box::pin(listen)));
        Self { transport, host, handler, address }
    }

    /// Crashes its process.
    pub(crate) async fn kill(self) {
        self.host.inner.crash().await;
    }

    pub(crate) fn call(
        &self,
        to: &Node,
        topic: Topic,
        request: impl Into<Bytes>,
    ) -> BoxFuture<'static, Result<Bytes, PeerError>> {
        self.call_within(&to.address, topic, request, SECOND)
    }

    pub(crate) fn call_within(
        &self,
        to: &Address,
        topic: Topic,
        request: impl Into<Bytes>,
        within: Duration,
    ) -> BoxFuture<'static, Result<Bytes, PeerError>> {
        let to = Recipient { address: Arc::clone(to), id: None };
        self.transport.call(&to, topic, vec![request.into()], within)
    }

    pub(crate) fn state(&self, of: &Address) -> LinkState {
        self.transport.link(of).borrow().clone()
    }

    /// Waits for a state of the link to `of` that matches `wanted`, and returns it.
    pub(crate) async fn wait_until(
        &self,
        of: &Address,
        wanted: impl FnMut(&LinkState) -> bool,
    ) -> LinkState {
        let mut link = self.transport.link(of);
        let wait = async { link.wait_for(wanted).await.map(|state| state.clone()) };
        let state = timeout(&*self.host, ms(10_000), wait).await;
        state.unwrap_or_else(|_| panic!("{:?}", self.state(of))).expect("an open transport")
    }

    pub(crate) async fn wait_until_up(&self, to: &Node) {
        self.transport.connect_to(&[Arc::clone(&to.address)]);
        self.wait_until(&to.address, |state| matches!(state, LinkState::Up(_))).await;
    }
}

/// Runs `calls` in the background. The returned future gives their results.
pub(crate) fn spawn_calls(
    calls: Vec<BoxFuture<'static, Result<Bytes, PeerError>>>,
) -> impl Future<Output = Vec<Result<Bytes, PeerError>>> {
    let calls = tokio::spawn(join_all(calls));
    async { calls.await.expect("no call panics") }
}

pub(crate) async fn connected_nodes(network: &TestNetwork) -> (Node, Node) {
    let one = Node::start(network, 1);
    let two = Node::start(network, 2);
    one.wait_until_up(&two).await;
    two.wait_until_up(&one).await;
    (one, two)
}

/// Records requests and handles them according to their first word.
pub(crate) struct TestHandler {
    requests: Mutex<Vec<(Topic, Bytes)>>,
    /// Requests that start with `hold` wait for a permit.
    pub(crate) gate: Arc<Semaphore>,
}

impl Default for TestHandler {
    fn default() -> Self {
        Self { requests: Mutex::default(), gate: Arc::new(Semaphore::new(0)) }
    }
}

impl TestHandler {
    pub(crate) fn requests(&self) -> Vec<(Topic, Bytes)> {
        self.requests.lock().expect("no panic").clone()
    }
}

impl Serve for TestHandler {
    fn serve(
        &self,
        from: &Peer,
        topic: Topic,
        request: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, String>> {
        self.requests.lock().expect("no panic").push((topic, request.clone()));
        let gate = Arc::clone(&self.gate);
        let from = from.clone();
        if request.starts_with(b"panic now") {
            panic!("requested by the test");
        }
        Box::pin(async move {
            match &*request {
                request if request.starts_with(b"hold") => drop(gate.acquire().await),
                b"fail" => return Err("requested by the test".to_owned()),
                b"panic" => panic!("requested by the test"),
                b"much" => return Ok(vec![7; 3 << 20].into()),
                b"who" => return Ok(from.name.as_str().to_owned().into()),
                _ => {}
            }
            Ok(request)
        })
    }
}
