use std::fmt;
use std::io::ErrorKind;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use catga_host::{BoxFuture, Connection, Host, timeout};
use catga_journal::{FillLevel, PeerError};
use catga_postgres::Registry;
#[cfg(feature = "tls")]
use catga_raft::Credentials;
use catga_raft::rejection_marks::{SECRET_ADVICE, namesake};
use catga_raft::{
    Address as Endpoint, LinkState, Peer, PeerTransport, Peers, Recipient, Secret, Serve, StoreId,
    Topic, TransportOptions,
};
use catga_tape::{Address, CallError, Courier, CourierHandler, StoreError};
use catga_vocabulary::NodeName;
use parking_lot::Mutex;

use super::directory::PeerDirectory;
use super::registration::{Registration, since_renewal};
use crate::backend::cluster::peer_listener::USES_HTTP_UPGRADE;

/// The log splits larger messages. Requests on a link are ordered, so a heartbeat may wait behind each part.
const MESSAGE_BYTES_MAX: usize = 1 << 20;

/// Longer than between Raft members: the log has heartbeats of its own, and a closed link leaves calls in doubt.
const KEEPALIVE_INTERVAL: Duration = Duration::from_millis(500);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(3);

/// Keeps refresh tasks from piling up while the database does not answer.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(10);

/// Keeps connection probes of an unresponsive machine from piling up.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the transport options of the process `me`. The peer id is the instance id, so that a request never reaches
/// a restarted process.
pub(crate) fn transport_options(
    app: &str,
    me: &Address,
    endpoint: &Endpoint,
    secret: Secret,
) -> TransportOptions {
    // Includes the instance id, because the handshake rejects a peer with the same name.
    let name = NodeName::new(format!("{}@{:x}", me.name, me.life.0));
    let peer = Peer { name, id: me.life.0, store: StoreId(me.life.0.into()) };
    let mut options = TransportOptions::new(format!("postgres:{app}"), peer, endpoint.clone());
    options.secret = Some(secret);
    options.upgrade = USES_HTTP_UPGRADE;
    options.max_request = MESSAGE_BYTES_MAX;
    options.keepalive_interval = KEEPALIVE_INTERVAL;
    options.keepalive_timeout = KEEPALIVE_TIMEOUT;
    options
}

/// Requires TLS on the links of the node `name`. The handshake then uses the names in the certificate.
#[cfg(feature = "tls")]
pub(super) fn with_tls(
    mut options: TransportOptions,
    (app, name): (&str, &NodeName),
    credentials: Arc<Credentials>,
) -> TransportOptions {
    options.cluster = app.to_owned();
    options.me.name = name.clone();
    options.with_tls(credentials)
}

/// Carries requests over the links between the processes of a [`Registry`].
pub(crate) struct LinkCourier {
    host: Arc<dyn Host>,
    directory: Arc<PeerDirectory>,
    handler: OnceLock<Arc<dyn CourierHandler>>,
    /// Set while this process serves.
    registration: Mutex<Option<Registration>>,
}

impl LinkCourier {
    pub(super) fn new(
        host: Arc<dyn Host>,
        registry: Registry,
        transport: PeerTransport,
        me: Address,
        endpoint: Endpoint,
    ) -> Self {
        let directory = Arc::new(PeerDirectory::new(registry, transport, me, endpoint));
        Self { host, directory, handler: OnceLock::new(), registration: Mutex::default() }
    }

    /// Serves the connection of a peer, after its HTTP upgrade, until it closes.
    pub(crate) fn accept(&self, connection: Connection) -> BoxFuture<'static, ()> {
        let transport = self.directory.transport.clone();
        Box::pin(async move { transport.accept(connection).await })
    }

    /// The sizes and limits of the tables of the links.
    pub(crate) fn held(&self) -> Vec<FillLevel> {
        self.directory.transport.held()
    }

    /// None without TLS.
    #[cfg(feature = "tls")]
    pub(crate) fn credentials(&self) -> Option<&Arc<Credentials>> {
        self.directory.transport.credentials()
    }

    fn call_self(
        &self,
        request: Bytes,
        within: Duration,
    ) -> BoxFuture<'static, Result<Bytes, CallError>> {
        let is_serving = self.registration.lock().is_some();
        let host = self.host.clone();
        let handler = if is_serving { self.handler.get().cloned() } else { None };
        Box::pin(async move {
            let response = timeout(&*host, within, handler.ok_or(CallError::Gone)?.handle(request));
            response.await.map_err(|elapsed| CallError::Unknown(elapsed.to_string()))
        })
    }
}

impl Courier for LinkCourier {
    fn address(&self) -> &Address {
        &self.directory.me
    }

    fn serve(&self, handler: Arc<dyn CourierHandler>) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            // The call is repeated if the database was down.
            if self.handler.set(handler.clone()).is_ok() {
                self.directory.transport.serve(Arc::new(HandlerAdapter(handler)));
            }
            let registration = Registration::start(&self.host, &self.directory).await?;
            *self.registration.lock() = Some(registration);
            Ok(())
        })
    }

    fn discover(&self, within: Duration) -> BoxFuture<'_, Vec<Address>> {
        // Runs in a task, so that a refresh that outlasts `within` still benefits the next call.
        let host = self.host.clone();
        let directory = self.directory.clone();
        let refresh = async move {
            let limited = timeout(&*host, REFRESH_TIMEOUT, directory.refresh()).await;
            if limited != Ok(Ok(())) {
                tracing::debug!(result = ?limited, "cannot read the registry of nodes");
            }
        };
        Box::pin(async move {
            let _ =
                timeout(&*self.host, within, self.host.spawn("registry", Box::pin(refresh))).await;
            self.directory.addresses()
        })
    }

    fn call(
        &self,
        to: &Address,
        request: Bytes,
        within: Duration,
    ) -> BoxFuture<'static, Result<Bytes, CallError>> {
        if request.len() > MESSAGE_BYTES_MAX {
            let why = format!(
                "the request has {} bytes, the limit is {MESSAGE_BYTES_MAX}",
                request.len()
            );
            return Box::pin(std::future::ready(Err(CallError::NotSent(why))));
        }
        if to == self.address() {
            return self.call_self(request, within);
        }
        let host = self.host.clone();
        let directory = self.directory.clone();
        let to = to.clone();
        let until = host.now().saturating_add(within);
        Box::pin(async move {
            let left = || until.saturating_sub(host.now());
            let not_connected =
                |_| CallError::NotSent(format!("no connection to {} within {within:?}", to.name));
            let address = timeout(&*host, left(), connect(&*host, &directory, &to))
                .await
                .map_err(not_connected)??;
            let transport = &directory.transport;
            let recipient = Recipient { address, id: Some(to.life.0) };
            let mut link = transport.link(&recipient.address);
            let response = tokio::select! {
                biased;
                response = transport.call(&recipient, Topic::Application, vec![request], left()) => response,
                // A link stays up until its next reconnect fails. A request sent in between would wait for its
                // timeout, and delay the election.
                true = async { link.wait_for(|state| *state == LinkState::Crashed).await.is_ok() } => {
                    Err(PeerError::Unknown("the process has ended".to_owned()))
                }
            };
            match response {
                Ok(response) => Ok(response),
                Err(PeerError::NotSent(_)) if has_ended(&link.borrow(), &to) => {
                    Err(CallError::Gone)
                }
                Err(PeerError::NotSent(why)) => Err(CallError::NotSent(why)),
                Err(PeerError::Unknown(why)) => Err(CallError::Unknown(why)),
                Err(error) => Err(CallError::Unknown(error.to_string())),
            }
        })
    }

    fn since_renewal<'a>(&'a self, process: &'a Address) -> BoxFuture<'a, Option<Duration>> {
        Box::pin(async move { since_renewal(&self.directory, process).await.ok() })
    }

    fn warning(&self) -> Option<String> {
        self.directory.warning()
    }

    fn message_bytes_max(&self) -> usize {
        MESSAGE_BYTES_MAX
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            let registration = self.registration.lock().take();
            self.directory.transport.shut_down().await;
            if let Some(registration) = registration {
                registration.end(&*self.host, &self.directory).await;
            }
        })
    }
}

/// Waits until the link to the process `to` is up, and returns its address. Requests are not queued earlier, so that a
/// call to a stopped process fails immediately.
async fn connect(
    host: &dyn Host,
    directory: &PeerDirectory,
    to: &Address,
) -> Result<Endpoint, CallError> {
    let found =
        directory.endpoint_of(to).await.map_err(|error| CallError::NotSent(error.to_string()))?;
    let endpoint =
        found.filter(|endpoint| *endpoint != directory.endpoint).ok_or(CallError::Gone)?;
    let mut link = directory.transport.link(&endpoint);
    // A link reports a crash only if it was connected to the process before.
    let is_new = *link.borrow() == LinkState::Connecting;
    if is_new && refuses_connections(host, &endpoint).await {
        return Err(CallError::Gone);
    }
    let has_result =
        |state: &LinkState| !matches!(state, LinkState::Connecting | LinkState::Unresponsive);
    let state = link.wait_for(has_result).await.map(|state| state.clone());
    match state {
        Ok(state) if has_ended(&state, to) => Err(CallError::Gone),
        // With TLS, a process with the same name rejects the handshake and reports its id. The rejection may be a
        // second old.
        Ok(LinkState::Rejected(why))
            if to.name == directory.me.name && why.contains(&namesake(to.life.0)) =>
        {
            let is_gone = refuses_connections(host, &endpoint).await;
            Err(if is_gone { CallError::Gone } else { CallError::SameName })
        }
        Ok(LinkState::Rejected(why)) => {
            // The transport's advice applies only to a Raft cluster.
            let why = why.replace(
                SECRET_ADVICE,
                "restart both nodes, so that they read the same row of the table link_secret",
            );
            Err(CallError::NotSent(format!("no connection to {endpoint}: {why}")))
        }
        Ok(_) => Ok(endpoint),
        Err(_) => Err(CallError::NotSent("this node has too many links".to_owned())),
    }
}

/// Connects in a task of `host`, since the caller may be on a thread whose runtime has no I/O.
async fn refuses_connections(host: &dyn Host, endpoint: &Endpoint) -> bool {
    let connecting = host.connect(endpoint);
    let (sender, refused) = tokio::sync::oneshot::channel();
    let expired = host.sleep(PROBE_TIMEOUT);
    let probe = async move {
        let error = tokio::select! {
            connected = connecting => connected.err(),
            () = expired => None,
        };
        let _ =
            sender.send(error.is_some_and(|error| error.kind() == ErrorKind::ConnectionRefused));
    };
    drop(host.spawn("probe", Box::pin(probe)));
    refused.await.unwrap_or_default()
}

/// True if the link to the address of `process` shows that it has ended.
fn has_ended(state: &LinkState, process: &Address) -> bool {
    match state {
        LinkState::Up(peer) => peer.id != process.life.0,
        state => matches!(state, LinkState::Crashed | LinkState::ShutDown),
    }
}

/// Passes requests from the transport to the log.
struct HandlerAdapter(Arc<dyn CourierHandler>);

impl Serve for HandlerAdapter {
    fn serve(
        &self,
        _: &Peer,
        _: Topic,
        request: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, String>> {
        let response = self.0.handle(request);
        Box::pin(async move { Ok(response.await) })
    }
}

impl fmt::Debug for LinkCourier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PeerDirectory { me, endpoint, .. } = &*self.directory;
        f.debug_tuple("LinkCourier").field(me).field(endpoint).finish()
    }
}
