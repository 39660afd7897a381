//! Serves the events of one stream to its callers: as pages, or live.

mod event_json;

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{FromRequestParts, RawPathParams};
use axum::http::header::VARY;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::Response;
use catga_core::{Context, Fault, FaultCode, StreamKey, StreamName};
use catga_host::BoxFuture;
use catga_runtime::{Events, HistoryCursor, LiveEvents, Node};
use futures_util::stream::unfold;

pub(crate) use self::event_json::{EventJson, EventWriters};
use crate::access::{AdmittedClient, Guard, Policy, RECHECK_INTERVAL};
use crate::admin::{Parameters, parameters};
use crate::call_headers::CallHeaders;
use crate::endpoint::StreamCheck;
use crate::invalid::Invalid;
use crate::observer::{Observer, RouteMetrics};
use crate::page::link_next;
use crate::principal::PrincipalReader;
use crate::reply::{json_bytes, keep_private, set_position};
use crate::routes::Assembly;
use crate::streams::{self, StreamLimiter};
use crate::{Page, Problem, sse};

pub(crate) struct EventRoute {
    observer: Arc<Observer>,
    metrics: RouteMetrics,
    guard: Arc<Guard>,
    principal: Option<PrincipalReader>,
    streams: Arc<StreamLimiter>,
    writers: EventWriters,
    /// The number of parameters in the path, which are the parts of the key.
    key_parts: usize,
    check: Option<Box<dyn StreamCheck>>,
}

/// A request that is admitted.
struct AdmittedRequest {
    route: Arc<EventRoute>,
    request: Parts,
    admitted: AdmittedClient,
    context: Context,
    trace: u128,
}

struct LiveReader {
    reader: AdmittedRequest,
    events: LiveEvents,
    /// Fires when the reader must be authorized again.
    recheck: BoxFuture<'static, ()>,
}

struct Key(Vec<String>);

impl StreamKey for Key {
    fn parts(&self, part: &mut dyn FnMut(&str)) {
        self.0.iter().for_each(|text| part(text));
    }
}

impl EventRoute {
    pub(crate) fn new(
        path: &str,
        policy: &Policy,
        writers: EventWriters,
        check: Option<Box<dyn StreamCheck>>,
        assembly: &Assembly,
    ) -> Arc<Self> {
        let guard = Guard::new(&assembly.access, policy.audience()).needing(path, &policy.grants);
        Arc::new(Self {
            observer: assembly.observer.clone(),
            metrics: assembly.observer.route(&Method::GET, path, StatusCode::OK),
            guard: Arc::new(guard.limited_to(policy.rate)),
            principal: assembly.settings.principal.clone(),
            streams: assembly.streams(),
            writers,
            key_parts: crate::route_path::path_params(path).count(),
            check,
        })
    }

    pub(crate) async fn call(self: Arc<Self>, request: Parts) -> Response {
        let started = self.node().host().now();
        let headers = CallHeaders::read(&request.headers, false);
        let trace = headers.trace_id().unwrap_or_else(|| self.observer.new_trace());
        let answered = Box::pin(self.answer(request, headers, trace)).await;
        let mut response = answered.unwrap_or_else(Problem::into_response);
        set_position(&mut response, self.node().position());
        response.headers_mut().append(VARY, HeaderValue::from_static("accept"));
        keep_private(&mut response);
        self.metrics.record(&mut response, started, Some(trace), None);
        response
    }

    fn node(&self) -> &Node {
        &self.observer.node
    }

    async fn answer(
        self: &Arc<Self>,
        mut request: Parts,
        mut headers: CallHeaders,
        trace: u128,
    ) -> Result<Response, Problem> {
        let admitted = self.guard.admit(&request).await.map_err(|error| error.problem(trace))?;
        headers.set_admitted(&admitted, &self.guard.access);
        if let Some(principal) = &self.principal {
            headers.set_principal(principal.read(&request.headers));
        }
        let mut invalid = std::mem::take(&mut headers.invalid);
        let stream = self.stream(&mut request).await.map_err(|error| invalid.push(error));
        let mut parameters = Parameters::untrimmed(&request);
        let after = parameters.one("after", parameters::cursor);
        let limit = parameters.one("limit", parameters::limit).unwrap_or(Page::default().limit);
        invalid.extend(parameters.into_invalid());
        let last =
            sse::last_id::<HistoryCursor>(&request.headers).map_err(|error| invalid.push(error));
        let (Ok(stream), Ok(last), true) = (stream, last, invalid.is_empty()) else {
            return Err(Problem::invalid(invalid, trace));
        };
        let (after, mut context) = (last.or(after), headers.context().clone());
        let incarnation = self.node().position().incarnation;
        let is_reset = after.is_some_and(|after| after.position().incarnation != incarnation);
        if let Some(after) = after {
            // The authorizing query must be at least as recent as the last event that the client saw. Positions of
            // other incarnations are dropped: a browser repeats the headers of its first request, even after a
            // restore.
            let seen = context.after.into_iter().chain([after.position()]);
            context.after = seen.filter(|seen| seen.incarnation == incarnation).max();
        }
        let is_stream = request.method == Method::GET && sse::is_accepted(&request.headers);
        let request = if is_stream { streams::detached(request) } else { request };
        let reader = AdmittedRequest { route: Arc::clone(self), request, admitted, context, trace };
        reader.check().await?;
        let events = self.node().events().stream_named(stream);
        let events = match after.filter(|_| !(is_reset && is_stream)) {
            Some(after) => events.after(after),
            None => events,
        };
        let answered = match is_stream {
            true => reader.live(events, is_reset),
            false => reader.page(events, limit).await,
        };
        answered.map_err(|fault| Problem::fault(&fault, true, trace))
    }

    async fn stream(&self, request: &mut Parts) -> Result<StreamName, Invalid> {
        let path = RawPathParams::from_request_parts(request, &()).await;
        let path = path.map_err(|_| Invalid::body("the path is not UTF-8"))?;
        let mut parts: Vec<_> = path.iter().map(|(_, text)| text.to_owned()).collect();
        // The parameters of an outer router come first.
        let key = Key(parts.split_off(parts.len().saturating_sub(self.key_parts)));
        Ok(StreamName::new(self.writers.category, &key))
    }
}

impl AdmittedRequest {
    async fn check(&self) -> Result<(), Problem> {
        let Self { route, request, admitted, context, trace } = self;
        match &route.check {
            Some(check) => check.check(request, admitted, context, *trace).await,
            None => Ok(()),
        }
    }

    async fn page(&self, events: Events, limit: usize) -> Result<Response, Fault> {
        let (route, node) = (&self.route, self.route.node());
        if let Some(seen) = self.context.after {
            node.events().after(seen).check_places()?;
            route.streams.changes.reach(seen).await;
            if node.position().offset < seen.offset {
                let why = format!("this node did not reach position {seen} in time; try again");
                return Err(Fault::new(FaultCode::PositionNotReached, why));
            }
        }
        let page = events.page(limit).await?;
        let mut items = Vec::new();
        for event in &page.events {
            items.push(route.writers.json(node, event).await?);
        }
        let next = page.has_more.then(|| page.next.to_string());
        let json =
            format!(r#"{{"items":[{}],"next":{}}}"#, items.join(","), serde_json::json!(next));
        let mut response = json_bytes(StatusCode::OK, json.into_bytes());
        if let Some(next) = next {
            link_next(&mut response, &self.request.uri, &next);
        }
        Ok(response)
    }

    fn live(self, events: Events, is_reset: bool) -> Result<Response, Fault> {
        let open = self.route.streams.open(&self.route.guard, &self.admitted, &self.request)?;
        let recheck = self.sleep(RECHECK_INTERVAL);
        let reader = Box::new(LiveReader { reader: self, events: events.live(), recheck });
        let events = unfold(Some(reader), |reader| async move {
            let mut reader = reader?;
            Some(match reader.next().await.transpose()? {
                Ok(event) => (event, Some(reader)),
                Err(problem) => (sse::problem(&problem), None),
            })
        });
        Ok(open.respond(if is_reset { sse::RESET } else { "" }, events))
    }

    fn sleep(&self, time: Duration) -> BoxFuture<'static, ()> {
        self.route.node().host().sleep(time)
    }
}

impl LiveReader {
    /// The next event; none once the journal has closed.
    async fn next(&mut self) -> Result<Option<String>, Problem> {
        let event = loop {
            tokio::select! {
                biased;
                () = &mut self.recheck => {}
                event = self.events.next() => break event,
            }
            self.reader.check().await?;
            self.recheck = self.reader.sleep(RECHECK_INTERVAL);
        };
        let (route, trace) = (&self.reader.route, self.reader.trace);
        let failed = |fault| Problem::fault(&fault, true, trace);
        let Some(event) = event.transpose().map_err(failed)? else { return Ok(None) };
        let json = route.writers.json(route.node(), &event).await.map_err(failed)?;
        Ok(Some(sse::message(HistoryCursor::from(&event), &json)))
    }
}
