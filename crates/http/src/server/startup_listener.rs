use std::future::ready;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::response::Response;
use catga_config::{HttpSettings, SETTINGS, Settings};
use catga_host::{BoxFuture, Connection, Environment, Host, Listener};
use catga_runtime::OpenListener;
use catga_vocabulary::{Fault, FaultCode};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::admin::health::{self, WaitReason};
use crate::base::drain::close_after;
use crate::base::handler::handler;
use crate::base::middleware::map_response;
use crate::base::trace::{new_trace, trace_of};
use crate::connections::upgrade;
use crate::connections::{ClientLimits, Connections};
use crate::response::problem::Problem;
use crate::response::reconnect;
use crate::routes::metrics_page;
use crate::server::{from_env, origins};

tokio::task_local! {
    /// The configuration of the node whose backend is being opened.
    static CONFIGURED: Arc<Settings>;
}

/// The HTTP port of a node that is starting.
///
/// A node starts only after it has reached a quorum, so peers must be able to connect before it serves. They connect
/// at `/catga/peer`, as they do later. Probes report the node as alive but not ready, `/metrics` says that it has
/// no leader, and all other requests get 503.
/// A [`Server`](crate::Server) then takes over the listener and keeps the port. Peer connections stay open, and
/// already connected clients still get one response. Dropping a `StartupListener` stops accepting in the same way.
pub struct StartupListener {
    address: SocketAddr,
    /// Requests the listener from the task that accepts. None once it was taken. If this is dropped, the
    /// task drops the listener.
    take: Mutex<Option<oneshot::Sender<oneshot::Sender<Listener>>>>,
    wait_reason: WaitReason,
}

impl StartupListener {
    /// Makes listeners opened within `opening` read their CORS origins from `settings` instead of the process
    /// environment. Backends then need not pass on HTTP settings.
    #[doc(hidden)]
    pub fn with_settings<F: Future>(
        settings: Arc<Settings>,
        opening: F,
    ) -> impl Future<Output = F::Output> {
        CONFIGURED.scope(settings, opening)
    }

    /// Serves `listener`, and hands the connections of peers to `peers`, whose futures run in tasks of
    /// their own.
    ///
    /// # Panics
    /// If `listener` has no local address.
    pub fn open(
        host: Arc<dyn Host>,
        listener: Listener,
        peers: impl Fn(Connection) -> BoxFuture<'static, ()> + Send + Sync + 'static,
    ) -> Arc<Self> {
        let address = listener.local_addr().expect("a listener has a local address");
        let http = http_settings();
        // The server reports an invalid variable.
        let origins = from_env::cors_origins(&http).unwrap_or_default();
        let wait_reason = WaitReason::default();
        let app = router(&host, Arc::new(peers), Arc::clone(&wait_reason));
        let app = match &*origins {
            [] => app,
            some => origins::allow(some, app),
        };
        // An idle connection has no use here, because each response closes its connection.
        let idle_timeout = Some(http.header_wait.built_in());
        let limits = ClientLimits { idle_timeout, ..ClientLimits::default() };
        let connections = Connections::new(host.clone(), app.clone(), app, limits);
        let (take, taken) = oneshot::channel::<oneshot::Sender<Listener>>();
        let accepting = async move {
            tokio::select! {
                taken = taken => if let Ok(receiver) = taken {
                    // If the receiver is gone, the listener closes.
                    let _ = receiver.send(listener);
                },
                () = connections.accept_from(&listener) => {}
            }
            // Each connection closes after its response.
            connections.closed().await;
        };
        // The task ends when the listener was taken or the `StartupListener` dropped.
        drop(host.spawn("startup-listener", Box::pin(accepting)));
        Arc::new(Self { address, take: Mutex::new(Some(take)), wait_reason })
    }

    /// Opens the port of the server for a node without peers, whose start waits for an operator. None if that fails, or
    /// if neither `PORT` nor `BIND` is set: the program may then run no server, or one at an address of its own.
    #[doc(hidden)]
    pub async fn for_probes(host: &Arc<dyn Host>) -> Option<Arc<Self>> {
        let address = {
            let http = http_settings();
            if !http.port.is_set() && !http.bind.is_set() {
                return None;
            }
            // The server reports an invalid address, and a port that is in use.
            from_env::address(&http).ok()?
        };
        let listener = host.listen(address).await.ok()?;
        let drop_peer = |_: Connection| Box::pin(ready(())) as BoxFuture<'static, ()>;
        Some(Self::open(Arc::clone(host), listener, drop_peer))
    }
}

/// The settings of the node whose backend is being opened, or else those in the variables of the process.
fn http_settings() -> HttpSettings {
    let configured = CONFIGURED.try_with(|settings| settings.http.clone());
    configured.unwrap_or_else(|_| SETTINGS.http.read(&Environment::of_process()))
}

impl OpenListener for StartupListener {
    fn local_addr(&self) -> SocketAddr {
        self.address
    }

    fn set_reason(&self, reason: Option<&'static str>) {
        *self.wait_reason.lock() = reason;
    }

    fn take(&self) -> BoxFuture<'_, Option<Listener>> {
        let take = self.take.lock().take();
        Box::pin(async move {
            let (sender, receiver) = oneshot::channel();
            take?.send(sender).ok()?;
            receiver.await.ok()
        })
    }
}

catga_host::debug_fields!(StartupListener { address, .. });

fn router(host: &Arc<dyn Host>, peers: upgrade::AcceptPeer, wait_reason: WaitReason) -> Router {
    let unmatched = host.clone();
    let other_method = host.clone();
    let router = health::starting(wait_reason)
        .merge(metrics_page::starting())
        .merge(upgrade::router(host, peers))
        .fallback(handler(move |request| starting(&*unmatched, &request)))
        .method_not_allowed_fallback(handler(move |request| starting(&*other_method, &request)));
    router.layer(map_response(close_after))
}

fn starting(host: &dyn Host, request: &Request) -> Response {
    let trace = trace_of(request).unwrap_or_else(|| new_trace(host));
    let fault = Fault::new(
        FaultCode::Starting,
        "the node is starting and serves only peers and probes: retry, or call another node",
    );
    reconnect::refusal(Problem::fault(&fault, false, trace), request)
}

#[cfg(test)]
mod tests {
    use std::io;

    use catga_host::{Accept, TokioHost};
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, copy, split};
    use tokio::sync::mpsc;
    use tokio::task::yield_now;

    use super::*;

    struct Streams(tokio::sync::Mutex<mpsc::Receiver<DuplexStream>>);

    impl Accept for Streams {
        fn accept(&self) -> BoxFuture<'_, io::Result<(Connection, SocketAddr)>> {
            Box::pin(async {
                let stream = self.0.lock().await.recv().await.expect("the test holds the sender");
                Ok((Connection::new(stream), self.local_addr()?))
            })
        }

        fn local_addr(&self) -> io::Result<SocketAddr> {
            Ok(([127, 0, 0, 1], 1).into())
        }
    }

    /// Lets all other tasks of the test's one thread run.
    async fn settle() {
        for _ in 0..20 {
            yield_now().await;
        }
    }

    #[tokio::test]
    async fn a_peer_whose_request_is_incomplete_when_the_listener_is_taken_gets_its_connection() {
        let (streams, accepts) = mpsc::channel(1);
        let listener = Listener::new(Streams(tokio::sync::Mutex::new(accepts)));
        let echo = |peer| -> BoxFuture<'static, ()> {
            let (mut reader, mut writer) = split(peer);
            Box::pin(async move {
                copy(&mut reader, &mut writer).await.expect("the peer reads");
            })
        };
        let startup = StartupListener::open(Arc::new(TokioHost::current()), listener, echo);
        let (mut peer, stream) = tokio::io::duplex(1024);
        streams.send(stream).await.expect("the listener accepts");
        peer.write_all(b"GET /catga/peer HTTP/1.1\r\n").await.expect("the buffer has room");
        settle().await;

        let listener = startup.take().await.expect("it is taken once");
        assert!(startup.take().await.is_none());
        settle().await;
        // Bytes after the head belong to the upgraded connection.
        let rest = b"host: x\r\nconnection: upgrade\r\nupgrade: catga/1\r\n\r\nearly";
        peer.write_all(rest).await.expect("the buffer has room");
        let mut received = Vec::new();
        while !received.ends_with(b"early") {
            let read = peer.read_buf(&mut received).await.expect("the node answers");
            assert_ne!(read, 0, "it ended after {}", String::from_utf8_lossy(&received));
        }
        assert!(received.starts_with(b"HTTP/1.1 101 "));

        let (_peer, stream) = tokio::io::duplex(1024);
        streams.send(stream).await.expect("the channel has room");
        settle().await;
        assert!(streams.try_reserve().is_err(), "the startup listener accepts nothing any more");
        listener.accept().await.expect("the new owner accepts");
    }
}
