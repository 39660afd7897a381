//! Chooses the node of the callee for each request, and sends it there.

use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderValue, Method, Request};
use bytes::Bytes;
use catga_calls::{CallError, CallRequest, CallResponse};
use catga_host::Host;
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper_util::client::legacy::Client;
use parking_lot::Mutex;

use super::connector::{Connector, Tls};
use super::node_url::NodeUrl;
use super::{call_headers, http_headers};

const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// Below the idle timeouts of nodes and of most load balancers, since a request is lost if it meets their close.
const IDLE_TIMEOUT: Duration = Duration::from_secs(50);

/// The most idle connections to one node.
const IDLE_MAX: usize = 256;

/// How long a node that has failed is tried only after the others.
const AVOIDED_FOR: Duration = Duration::from_secs(10);

/// A request that is dropped after this time without a response counts as a failure of its node.
const SILENCE_MAX: Duration = Duration::from_millis(250);

/// How long a pool is kept despite failures, so that an overloaded node does not get a connection for each request.
const POOL_AGE_MIN: Duration = Duration::from_secs(1);

pub(super) struct Nodes {
    host: Arc<dyn Host>,
    connector: Connector,
    authorization: Option<HeaderValue>,
    all: Vec<CalleeNode>,
    turn: AtomicUsize,
}

struct CalleeNode {
    url: NodeUrl,
    avoided_until: Mutex<Duration>,
    /// None before the first request, and after one that has failed: its other connections may be dead too, or a load
    /// balancer may have led them all to a node that is cut off.
    pool: Mutex<Option<Pool>>,
}

struct Pool {
    client: Client<Connector, Full<Bytes>>,
    since: Duration,
}

/// A request to one node. At its end, the node is avoided if it has failed or was silent.
struct Attempt<'a> {
    host: &'a dyn Host,
    node: &'a CalleeNode,
    began: Duration,
    has_failed: Option<bool>,
}

impl Nodes {
    pub(super) fn new(
        host: &Arc<dyn Host>,
        urls: Vec<NodeUrl>,
        authorization: Option<HeaderValue>,
        tls: Tls,
    ) -> Self {
        let connector = Connector { host: host.clone(), tls };
        let all = urls.into_iter().map(|url| CalleeNode {
            url,
            avoided_until: Mutex::default(),
            pool: Mutex::default(),
        });
        let (host, all) = (host.clone(), all.collect());
        Self { host, connector, authorization, all, turn: AtomicUsize::new(0) }
    }

    /// Sends `request` to the first node that accepts a connection.
    pub(super) async fn call(&self, request: CallRequest) -> Result<CallResponse, CallError> {
        let (host, mut reasons) = (&*self.host, Vec::new());
        for node in self.in_order() {
            let mut attempt = Attempt { host, node, began: host.now(), has_failed: None };
            let sent = self.send(node, &request).await;
            attempt.has_failed =
                Some(!sent.as_ref().is_ok_and(|it| !matches!(it.status, 502 | 503)));
            match sent {
                Err(CallError::NotSent(why)) => reasons.push(why),
                sent => return sent,
            }
        }
        reasons.dedup();
        Err(CallError::NotSent(reasons.join("; ")))
    }

    /// All nodes: first those that are not avoided, beginning with the one whose turn it is.
    fn in_order(&self) -> Vec<&CalleeNode> {
        let (now, turn) = (self.host.now(), self.turn.fetch_add(1, Ordering::Relaxed));
        let (mut usable, mut avoided): (Vec<_>, Vec<_>) =
            self.all.iter().partition(|node| *node.avoided_until.lock() <= now);
        for nodes in [&mut usable, &mut avoided] {
            let first = turn.checked_rem(nodes.len()).unwrap_or_default();
            nodes.rotate_left(first);
        }
        usable.append(&mut avoided);
        usable
    }

    fn new_pool(&self) -> Pool {
        let client = Client::builder(self.connector.clone())
            .pool_idle_timeout(IDLE_TIMEOUT)
            // Without it, only a connection that is about to be used expires.
            .pool_timer(hyper_util::rt::TokioTimer::new())
            .pool_max_idle_per_host(IDLE_MAX)
            .build(self.connector.clone());
        Pool { client, since: self.host.now() }
    }

    async fn send(&self, node: &CalleeNode, call: &CallRequest) -> Result<CallResponse, CallError> {
        let url = &node.url;
        let mut request = Request::new(Full::new(call.body.clone()));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = url.of_call(&call.name).map_err(CallError::NotSent)?;
        *request.headers_mut() = http_headers(&call.headers);
        request.headers_mut().extend(self.authorization.clone().map(|it| (AUTHORIZATION, it)));
        let unknown = |why: String| CallError::Unknown(format!("no response from {url}: {why}"));
        // The client repeats a request only if an idle connection has closed before its first byte.
        let response =
            node.pool.lock().get_or_insert_with(|| self.new_pool()).client.request(request);
        let response = response.await.map_err(|error| match error.is_connect() {
            true => CallError::NotSent(format!("cannot connect to {url}: {}", cause(&error))),
            false => unknown(cause(&error)),
        })?;
        let (head, body) = response.into_parts();
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await.map_err(|error| {
            unknown(match error.is::<LengthLimitError>() {
                true => format!("it is over the limit of {RESPONSE_BYTES_MAX} bytes"),
                false => cause(&*error),
            })
        })?;
        let (status, headers) = (head.status.as_u16(), call_headers(&head.headers));
        Ok(CallResponse { status, headers, body: body.to_bytes() })
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        let now = self.host.now();
        if self.has_failed.unwrap_or(now >= self.began + SILENCE_MAX) {
            *self.node.avoided_until.lock() = now + AVOIDED_FOR;
            self.node.pool.lock().take_if(|pool| now >= pool.since + POOL_AGE_MIN);
        }
    }
}

/// The innermost error. Those around it only name the step of the client.
fn cause(error: &(dyn Error + 'static)) -> String {
    std::iter::successors(Some(error), |error| (*error).source())
        .last()
        .unwrap_or(error)
        .to_string()
}
