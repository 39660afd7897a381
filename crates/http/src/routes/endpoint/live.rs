//! Serves a query again whenever its reply changes: as server-sent events, or as a long poll.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::http::header::{IF_NONE_MATCH, VARY};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method};
use axum::response::Response;
use catga_host::timeout;
use catga_vocabulary::{CatchPanic, Context, Position, ReadLevel};
use futures_util::stream::unfold;

use super::{CallError, Endpoint};
use crate::auth::access::AdmittedClient;
use crate::request::call_headers::CallHeaders;
use crate::request::detached::detached;
use crate::request::preconditions;
use crate::response::etag::EntityTag;
use crate::response::sse;
use crate::routes::streams::{Changes, StreamLimiter};

/// After each run, a query pauses for this multiple of its run time, so that slow queries cannot starve other
/// requests.
const PAUSE_FACTOR: u32 = 9;

const PAUSE_MAX: Duration = Duration::from_secs(1);

pub(crate) struct LiveRoute {
    pub(crate) endpoint: Arc<Endpoint>,
    pub(crate) streams: Arc<StreamLimiter>,
}

/// A query of one request that can be asked repeatedly.
struct LiveQuery {
    endpoint: Arc<Endpoint>,
    request: Parts,
    admitted: AdmittedClient,
    context: Context,
    level: Option<ReadLevel>,
    changes: Changes,
    /// How long the last run has taken.
    took: Duration,
}

struct Reply {
    json: Vec<u8>,
    tag: EntityTag,
    /// The reply shows nothing after this position.
    position: Position,
}

impl LiveRoute {
    pub(crate) async fn serve(self: Arc<Self>, request: Request) -> Response {
        let Endpoint { responder, metrics, .. } = &*self.endpoint;
        let is_stream = request.method() == Method::GET && sse::is_preferred(request.headers());
        let mut headers = CallHeaders::read(request.headers(), false);
        let waits = headers.context().deadline.is_some();
        let mut response = if is_stream || waits && request.headers().contains_key(IF_NONE_MATCH) {
            let started = self.endpoint.node().host().now();
            let request = detached(request.into_parts().0);
            let watched = Box::pin(self.watch(request, &mut headers, is_stream));
            let watched = CatchPanic::new(watched).await;
            let watched = watched.unwrap_or_else(|panic| Err(responder.panicked(panic)));
            responder.finish(watched, &headers, None, metrics, started)
        } else {
            self.endpoint.serve(request).await
        };
        response.headers_mut().append(VARY, HeaderValue::from_static("accept"));
        response
    }

    async fn watch(
        &self,
        request: Parts,
        headers: &mut CallHeaders,
        is_stream: bool,
    ) -> Result<Response, CallError> {
        let Endpoint { admitter, responder, .. } = &*self.endpoint;
        let node = self.endpoint.node();
        let streams = &self.streams;
        let admitted = admitter.admit_client(&request, headers).await?;
        let last: Option<Position> = sse::last_id(&request.headers).unwrap_or_else(|invalid| {
            headers.invalid.push(invalid);
            None
        });
        if !headers.invalid.is_empty() {
            return Err(CallError::Invalid(std::mem::take(&mut headers.invalid)));
        }
        let mut open = streams.open(&admitter.guard, &admitted, &request)?;
        let mut context = headers.context().clone();
        let is_current = |seen: &Position| seen.incarnation == node.position().incarnation;
        let is_reset = last.is_some_and(|last| !is_current(&last));
        if last.is_some() {
            // A browser repeats the headers of its first request, also after a restore.
            context.after = last.into_iter().chain(context.after).filter(is_current).max();
        }
        if let Some(seen) = context.after {
            streams.changes.reach(seen).await;
        }
        let wait = context.deadline.take().unwrap_or_default();
        // Only the first run takes a slot. The limit of streams covers the wait and the later runs.
        let slot = admitter.guard.take_slot(admitted.caller(), &request).await?;
        let endpoint = Arc::clone(&self.endpoint);
        let changes = streams.changes.subscribe(context.tenant.clone());
        let level = headers.level;
        let took = Duration::ZERO;
        let mut query = LiveQuery { endpoint, request, admitted, context, level, changes, took };
        let mut reply = query.ask().await?;
        preconditions::check_read(&query.request.headers, (!is_stream).then_some(reply.tag))?;
        if is_stream {
            let first = format!("{}{}", if is_reset { sse::RESET } else { "" }, reply.event());
            let events = unfold(Some((query, reply.tag)), |state| Box::pin(next_event(state)));
            return Ok(open.respond(&first, Box::pin(events)));
        }
        if !reply.tag.is_known_to(&query.request.headers) {
            let response = responder.query_response(reply.json.into(), reply.tag, &query.request);
            return Ok(slot.send(response));
        }
        drop(slot);
        let changed = timeout(&**node.host(), wait, Box::pin(query.changed_from(reply.tag)));
        if let Some(Ok(changed)) = open.unless_ended(changed).await {
            reply = changed?;
        }
        Ok(responder.query_response(open.until_sent(reply.json), reply.tag, &query.request))
    }
}

type StreamState = Option<(LiveQuery, EntityTag)>;

async fn next_event(state: StreamState) -> Option<(String, StreamState)> {
    let (mut query, tag) = state?;
    Some(match query.changed_from(tag).await {
        Ok(reply) => (reply.event(), Some((query, reply.tag))),
        Err(error) => {
            let responder = &query.endpoint.responder;
            let trace = query.context.trace.map(|trace| trace.trace_id);
            let trace = trace.unwrap_or_else(|| responder.observer.new_trace());
            let problem = responder.problem(error, false, trace);
            (responder.errors.last_event(&problem), None)
        }
    })
}

impl LiveQuery {
    async fn ask(&mut self) -> Result<Reply, CallError> {
        let endpoint = &self.endpoint;
        let node = endpoint.node();
        let started = node.host().now();
        // A message is not `Clone`, so it is read again.
        let mut exchange = endpoint.exchanges.begin();
        endpoint.reader.read_query(&mut *exchange, &mut self.request, &self.admitted).await?;
        if let Some(principal) = &endpoint.admitter.principal {
            // Its credential may have ended since the stream began.
            self.context.principal = principal.read(&self.request.headers);
        }
        let mut headers = CallHeaders::of(self.context.clone(), self.level);
        exchange.call(node, &mut headers).await.answer?;
        let position = node.position();
        let json = endpoint.responder.encode(&*exchange).await?;
        self.context.after = None;
        self.took = node.host().now().saturating_sub(started);
        Ok(Reply { tag: EntityTag::of(&json).with_version(exchange.version()), json, position })
    }

    /// The next reply that differs from the one with `tag`.
    async fn changed_from(&mut self, tag: EntityTag) -> Result<Reply, CallError> {
        let mut is_idle = false;
        loop {
            let pause = self.took.saturating_mul(PAUSE_FACTOR).min(PAUSE_MAX);
            let host = &**self.endpoint.node().host();
            host.sleep(pause).await;
            self.changes.next(host, is_idle).await;
            // Boxed, so that a waiting stream does not hold the memory of a call.
            let reply = Box::pin(self.ask()).await?;
            if reply.tag != tag {
                return Ok(reply);
            }
            is_idle = true;
        }
    }
}

impl Reply {
    fn event(&self) -> String {
        let json = String::from_utf8_lossy(&self.json);
        // A browser drops an event without data.
        sse::message(self.position, if json.is_empty() { "null" } else { &json })
    }
}
