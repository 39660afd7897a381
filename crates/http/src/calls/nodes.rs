//! Chooses the node of the callee for each request, and sends it there.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderValue, Method, Request};
use bytes::Bytes;
use catga_calls::{CallError, CallRequest, CallResponse, PreparedCall, Roster};
use catga_client::{Client, Connector, Error, capture_connection};
use catga_host::Host;
use parking_lot::Mutex;

use super::node_url::NodeUrl;
use super::{call_headers, http_headers};
use crate::ShardAccess;

/// Enough for a handshake between continents.
const PING_WAIT: Duration = Duration::from_secs(2);

const RESPONSE_BYTES_MAX: usize = 64 << 20;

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
    /// None for one URL, since its calls can go nowhere else.
    roster: Option<Arc<Roster>>,
}

struct CalleeNode {
    url: NodeUrl,
    avoided_until: Mutex<Duration>,
    /// None before the first request, and after one that has failed: its other connections may be dead too, or a load
    /// balancer may have led them all to a node that is cut off.
    pool: Mutex<Option<Pool>>,
}

struct Pool {
    client: Client,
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
        connector: Connector,
    ) -> Self {
        let roster =
            (urls.len() > 1).then(|| pinging_roster(host.clone(), urls.clone(), connector.clone()));
        let all = urls.into_iter().map(|url| CalleeNode {
            url,
            avoided_until: Mutex::default(),
            pool: Mutex::default(),
        });
        let host = host.clone();
        let all = all.collect();
        Self { host, connector, authorization, all, turn: AtomicUsize::new(0), roster }
    }

    /// Sends `request` to the first node that accepts a connection.
    pub(super) async fn call(&self, request: CallRequest) -> Result<CallResponse, CallError> {
        let host = &*self.host;
        let mut reasons = Vec::new();
        let prepared = match &self.roster {
            Some(roster) => Some(roster.prepare(&request.name).await),
            None => None,
        };
        for node in self.in_order(&prepared.as_ref().map(PreparedCall::nodes).unwrap_or_default()) {
            let mut post = self.post(&node.url, &request).map_err(CallError::NotSent)?;
            let watched =
                prepared.as_ref().map(|prepared| (prepared, capture_connection(&mut post)));
            let mut attempt = Attempt { host, node, began: host.now(), has_failed: None };
            let given_up = async {
                let (prepared, connection) = watched?;
                prepared.silence_of(node.url.as_str()).await;
                // The roster avoids it, and only until it answers again.
                attempt.has_failed = Some(false);
                *node.pool.lock() = None;
                let why = format!("{} has fallen silent", node.url);
                if connection.connection_metadata().is_none() {
                    return Some(CallError::NotSent(why));
                }
                (!Roster::outlasts_silence(&request)).then_some(CallError::Unknown(why))
            };
            let sent = tokio::select! {
                biased;
                sent = self.send(node, post) => sent,
                Some(error) = given_up => Err(error),
            };
            let is_served =
                sent.as_ref().is_ok_and(|response| !matches!(response.status, 502 | 503));
            attempt.has_failed.get_or_insert(!is_served);
            match sent {
                Err(CallError::NotSent(why)) => reasons.push(why),
                sent => return sent,
            }
        }
        reasons.dedup();
        Err(CallError::NotSent(reasons.join("; ")))
    }

    /// All nodes: first the `answering` ones that are not avoided, beginning with the one whose turn it is.
    fn in_order(&self, answering: &[Arc<str>]) -> Vec<&CalleeNode> {
        let now = self.host.now();
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        let mut ranks: [Vec<_>; 4] = Default::default();
        for node in &self.all {
            let is_silent = !answering.iter().any(|url| &**url == node.url.as_str());
            let is_avoided = *node.avoided_until.lock() > now;
            ranks[2 * usize::from(is_silent) + usize::from(is_avoided)].push(node);
        }
        for nodes in &mut ranks {
            let first = turn.checked_rem(nodes.len()).unwrap_or_default();
            nodes.rotate_left(first);
        }
        ranks.concat()
    }

    fn new_pool(&self) -> Pool {
        let client = Client::new(self.connector.clone()).body_bytes_max(RESPONSE_BYTES_MAX);
        Pool { client, since: self.host.now() }
    }

    fn post(&self, url: &NodeUrl, call: &CallRequest) -> Result<Request<Bytes>, String> {
        let mut request = Request::new(call.body.clone());
        *request.method_mut() = Method::POST;
        *request.uri_mut() = url.of_call(&call.name)?;
        *request.headers_mut() = http_headers(&call.headers);
        request
            .headers_mut()
            .extend(self.authorization.clone().map(|value| (AUTHORIZATION, value)));
        Ok(request)
    }

    async fn send(&self, to: &CalleeNode, post: Request<Bytes>) -> Result<CallResponse, CallError> {
        let CalleeNode { url, pool, .. } = to;
        let client = pool.lock().get_or_insert_with(|| self.new_pool()).client.clone();
        let response = client.send(post).await.map_err(|error| match error {
            Error::NotSent(why) => CallError::NotSent(format!("cannot connect to {url}: {why}")),
            Error::Broken(why) => CallError::Unknown(format!("no response from {url}: {why}")),
            other => CallError::Unknown(format!("no response from {url}: {other}")),
        })?;
        self.roster.iter().for_each(|roster| roster.note_answer(url.as_str()));
        let (head, body) = response.into_parts();
        let status = head.status.as_u16();
        let headers = call_headers(&head.headers);
        Ok(CallResponse { status, headers, body })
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

/// The roster of these nodes, which names them by their URLs.
fn pinging_roster(host: Arc<dyn Host>, urls: Vec<NodeUrl>, connector: Connector) -> Arc<Roster> {
    let client = Client::new(connector).timeout(PING_WAIT);
    let tasks = host.clone();
    let ping_all = move |roster: &Arc<Roster>| {
        for url in &urls {
            let ping = ping(client.clone(), url.clone(), roster.clone());
            drop(tasks.spawn("call-ping", Box::pin(ping)));
        }
    };
    Roster::new(host, Box::new(ping_all))
}

/// A node answers this probe even without room for other requests. Any status shows that it runs.
async fn ping(client: Client, url: NodeUrl, roster: Arc<Roster>) {
    let base = ShardAccess::node_of(url.as_str());
    let Ok(request) = Request::get(format!("{base}/livez")).body("".into()) else { return };
    match client.send(request).await {
        Ok(_) | Err(Error::TooLarge { .. }) => roster.note_answer(url.as_str()),
        Err(Error::TimedOut(_)) => {}
        Err(_) => roster.note_refusal(url.as_str()),
    }
}
