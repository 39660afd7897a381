//! Serves the events of one stream to its callers: as pages, or live.

mod event_json;
mod key_shape;

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{FromRequestParts, RawPathParams};
use axum::http::header::VARY;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::Response;
use catga_host::BoxFuture;
use catga_runtime::{EventPage, Events, HistoryCursor, LiveEvents, Node, read_locally};
use catga_vocabulary::{
    Context, Fault, FaultCode, Offset, Position, ReadLevel, StreamName, ViewSet,
};
use futures_util::stream::unfold;

pub(crate) use self::event_json::EventWriters;
pub(crate) use self::key_shape::KeyShape;
use crate::admin::{Parameters, parameters};
use crate::auth::access::{AdmittedClient, Guard, Policy, RECHECK_INTERVAL};
use crate::auth::principal::PrincipalReader;
use crate::base::invalid::Invalid;
use crate::observer::{Observer, RequestInfo, RouteMetrics};
use crate::request::call_headers::CallHeaders;
use crate::request::detached::detached;
use crate::request::preconditions;
use crate::response::error_style::ErrorStyle;
use crate::response::page::Cursors;
use crate::response::reply::{json_bytes, keep_private, set_position};
use crate::response::sse;
use crate::routes::Assembly;
use crate::routes::endpoint::Endpoint;
use crate::routes::endpoint::stream_check::check_reader;
use crate::routes::streams::StreamLimiter;
use crate::{Page, Problem};

pub(crate) struct EventRoute {
    observer: Arc<Observer>,
    metrics: RouteMetrics,
    guard: Arc<Guard>,
    principal: Option<PrincipalReader>,
    errors: ErrorStyle,
    streams: Arc<StreamLimiter>,
    writers: EventWriters,
    key: KeyShape,
    /// The query that admits readers.
    check: Option<Endpoint>,
    is_for_any_tenant: bool,
    has_optional_caller: bool,
}

/// A request that is admitted.
struct AdmittedRequest {
    route: Arc<EventRoute>,
    stream: StreamName,
    request: Parts,
    admitted: AdmittedClient,
    context: Context,
    /// The read level that the client has chosen.
    level: Option<ReadLevel>,
    trace: u128,
}

struct LiveReader {
    reader: AdmittedRequest,
    events: LiveEvents,
    /// Fires when the reader must be authorized again.
    recheck: BoxFuture<'static, ()>,
    /// The reader may have the events up to here.
    authorized: Offset,
}

impl EventRoute {
    pub(crate) fn new(
        path: &str,
        policy: &Policy,
        (writers, key): (EventWriters, KeyShape),
        check: Option<Endpoint>,
        assembly: &Assembly,
    ) -> Arc<Self> {
        let guard = Guard::of_route(&assembly.access, path, policy);
        Arc::new(Self {
            observer: assembly.observer.clone(),
            metrics: assembly.observer.route(&Method::GET, path, StatusCode::OK),
            guard: Arc::new(guard.with_rates_of(policy)),
            principal: policy.principal(assembly.settings.principal.as_ref()),
            errors: assembly.settings.errors.clone(),
            streams: assembly.streams(),
            writers,
            key,
            check,
            is_for_any_tenant: policy.is_for_any_tenant,
            has_optional_caller: policy.has_optional_caller(),
        })
    }

    pub(crate) async fn call(self: Arc<Self>, request: Parts) -> Response {
        let started = self.node().host().now();
        let headers = CallHeaders::read(&request.headers, false);
        let trace = headers.trace_id().unwrap_or_else(|| self.observer.new_trace());
        let info = RequestInfo { trace: Some(trace), ..RequestInfo::of_call(headers.context()) };
        let answered = Box::pin(self.answer(request, headers, trace)).await;
        let mut response = answered.unwrap_or_else(Problem::into_response);
        set_position(&mut response, self.node().position());
        if self.has_optional_caller {
            self.guard.access.vary_by_credential(&mut response);
        }
        self.guard.name_schemes(&mut response);
        response.headers_mut().append(VARY, HeaderValue::from_static("accept"));
        keep_private(&mut response);
        self.metrics.record(&mut response, started, &info);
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
        let slot = self.guard.take_slot(admitted.caller(), &request).await;
        let slot = slot.map_err(|error| error.problem(trace))?;
        admitted.write_to(&mut headers, &self.guard.access);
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
        let (stream, last) = match (stream, last) {
            (Ok(stream), Ok(last)) if invalid.is_empty() => (stream, last),
            _ => return Err(self.errors.set_status(Problem::invalid(invalid, trace))),
        };
        let after = last.or(after);
        let mut context = headers.context().clone();
        let incarnation = self.node().position().incarnation;
        let is_reset = after.is_some_and(|after| after.position().incarnation != incarnation);
        if let Some(after) = after {
            // The authorizing query must be at least as recent as the last event that the client saw. Positions of
            // other incarnations are dropped: a browser repeats the headers of its first request, even after a
            // restore.
            let seen = context.after.into_iter().chain([after.position()]);
            context.after = seen.filter(|seen| seen.incarnation == incarnation).max();
        }
        let is_stream = request.method == Method::GET && sse::is_preferred(&request.headers);
        let request = if is_stream { detached(request) } else { request };
        // `check` compares the tenants after each read, since another tenant may begin the stream meanwhile.
        let events = self.node().events().all_tenants().stream_named(stream.clone());
        let level = headers.level;
        // A live reader gets the events that this node lacks now once they arrive.
        let is_local = is_stream || matches!(level, Some(ReadLevel::Local | ReadLevel::Session));
        let events = if is_local { events.local() } else { events };
        let route = Arc::clone(self);
        let reader = AdmittedRequest { route, stream, request, admitted, context, level, trace };
        let precondition = preconditions::check_read(&reader.request.headers, None);
        let response = if is_stream {
            reader.live(events, after, is_reset, last.is_some()).await
        } else {
            reader.page(resumed(events, after), limit).await
        }?;
        precondition.map(|()| slot.send(response)).map_err(|failed| failed.problem(trace))
    }

    async fn stream(&self, request: &mut Parts) -> Result<StreamName, Invalid> {
        let path = RawPathParams::from_request_parts(request, &()).await;
        let path = path.map_err(|_| Invalid::malformed("the path is not UTF-8"))?;
        let values: Vec<_> = path.iter().map(|(_, text)| text).collect();
        Ok(StreamName::new(self.writers.category, &self.key.key(&values)?))
    }
}

fn resumed(events: Events, after: Option<HistoryCursor>) -> Events {
    match after {
        Some(after) => events.after(after),
        None => events,
    }
}

/// True if events after the cursor are forgotten. A browser would repeat a request that fails for ever.
async fn lacks_events(events: &Events, after: Option<HistoryCursor>) -> bool {
    let Some(after) = after else { return false };
    let rest = events.clone().after(after);
    rest.page(1).await.is_err_and(|fault| fault.code() == FaultCode::Forgotten)
}

impl AdmittedRequest {
    /// Authorizes the reader for the events `upto`, by the route's query and by the tenant of the stream.
    async fn check(&self, upto: Option<Position>) -> Result<(), Problem> {
        self.check_query(upto).await?;
        if self.route.is_for_any_tenant {
            return Ok(());
        }
        let events = self.route.node().events();
        let admitted = events.check_tenant(&self.stream, &self.context).await;
        admitted.map_err(|fault| self.problem(&fault))
    }

    /// Asks the query by views that include the events `upto`, since these may create the stream or change its owner.
    async fn check_query(&self, upto: Option<Position>) -> Result<(), Problem> {
        let Self { route, request, admitted, context, trace, .. } = self;
        let Some(check) = &route.check else { return Ok(()) };
        let mut context = context.clone();
        if let Some(upto) = upto {
            route.streams.changes.reach(upto).await;
            context.after = context.after.max(Some(upto));
        }
        if let Some(principal) = &route.principal {
            // Its credential may have ended since the stream began.
            context.principal = principal.read(&request.headers);
        }
        let behind = upto.map(|upto| route.node().views_behind(upto.offset)).unwrap_or_default();
        let mut checking: BoxFuture<'_, _> =
            Box::pin(check_reader(check, request.clone(), admitted, context, *trace));
        if self.level == Some(ReadLevel::Local) {
            checking = Box::pin(read_locally(checking));
        }
        let (checked, read) = ViewSet::read_by(checking).await;
        if checked.is_ok() && read.0 & behind.0 != 0 {
            let why = "the query that admits readers has read a view that lacks events; try again";
            return Err(self.problem(&Fault::new(FaultCode::PositionNotReached, why)));
        }
        self.check_stream(&checked?).await
    }

    /// Fails if the query has decided about another stream that exists, whose key it has decoded from the same path.
    async fn check_stream(&self, decoded: &[String]) -> Result<(), Problem> {
        let route = &self.route;
        let decoded = Vec::from_iter(decoded.iter().map(String::as_str));
        let other =
            route.key.key(&decoded).map(|key| StreamName::new(route.writers.category, &key));
        let Some(other) = other.ok().filter(|other| *other != self.stream) else { return Ok(()) };
        let page = route.node().events().all_tenants().stream_named(other).local().page(1).await;
        if page.map_err(|fault| self.problem(&fault))?.events.is_empty() {
            return Ok(());
        }
        let why = "the query that admits readers takes this path for the key of another stream; the service must \
                   give its fields the types of the key";
        Err(self.problem(&Fault::denied(why)))
    }

    fn problem(&self, fault: &Fault) -> Problem {
        self.route.guard.problem(fault, true, self.trace)
    }

    async fn page(&self, events: Events, limit: usize) -> Result<Response, Problem> {
        let page = self.read_page(events, limit).await;
        let last = page.as_ref().ok().and_then(|page| page.events.last());
        self.check(last.map(|event| event.meta.position)).await?;
        let page = page.map_err(|fault| self.problem(&fault))?;
        self.write_page(page).await.map_err(|fault| self.problem(&fault))
    }

    async fn read_page(&self, events: Events, limit: usize) -> Result<EventPage, Fault> {
        let route = &self.route;
        let node = self.route.node();
        if let Some(seen) = self.context.after {
            node.events().after(seen).check_places()?;
            route.streams.changes.reach(seen).await;
            if node.position().offset < seen.offset {
                let why = format!("this node did not reach position {seen} in time; try again");
                return Err(Fault::new(FaultCode::PositionNotReached, why));
            }
        }
        events.page(limit).await
    }

    async fn write_page(&self, page: EventPage) -> Result<Response, Fault> {
        let route = &self.route;
        let node = self.route.node();
        let mut items = Vec::new();
        for event in &page.events {
            items.push(route.writers.json(node, event).await?);
        }
        let next = page.has_more.then(|| page.next.to_string());
        let json =
            format!(r#"{{"items":[{}],"next":{}}}"#, items.join(","), serde_json::json!(next));
        let mut response = json_bytes(StatusCode::OK, json.into_bytes());
        if let Some(next) = next {
            Cursors { next: Some(next), previous: None }.link(&mut response, &self.request.uri);
        }
        Ok(response)
    }

    async fn live(
        self,
        events: Events,
        after: Option<HistoryCursor>,
        is_reset: bool,
        has_id: bool,
    ) -> Result<Response, Problem> {
        self.check(None).await?;
        let open = self.route.streams.open(&self.route.guard, &self.admitted, &self.request);
        let open = open.map_err(|error| error.problem(self.trace))?;
        let is_reset = is_reset || lacks_events(&events, after).await;
        let events = if is_reset { events } else { resumed(events, after) };
        let mut first = if is_reset { sse::RESET } else { "" }.to_owned();
        // The client of a quiet stream would have no id, and look like a new one when it connects again.
        if (is_reset || !has_id)
            && let Ok(page) = events.page(1).await
            && page.events.is_empty()
        {
            first += &sse::id(page.next, &self.request.headers);
        }
        let recheck = self.sleep(RECHECK_INTERVAL);
        let authorized = Offset::ZERO;
        let reader =
            Box::new(LiveReader { reader: self, events: events.live(), recheck, authorized });
        let events = unfold(Some(reader), |reader| async move {
            let mut reader = reader?;
            Some(match reader.next().await.transpose()? {
                Ok(event) => (event, Some(reader)),
                Err(problem) => (reader.reader.route.errors.last_event(&problem), None),
            })
        });
        Ok(open.respond(&first, Box::pin(events)))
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
            self.reader.check(None).await?;
            self.recheck = self.reader.sleep(RECHECK_INTERVAL);
        };
        let route = &self.reader.route;
        let failed = |fault| self.reader.problem(&fault);
        let Some(event) = event.transpose().map_err(failed)? else { return Ok(None) };
        if event.meta.position.offset > self.authorized {
            // One query covers all events that are recorded by now.
            let now = route.node().position().max(event.meta.position);
            self.reader.check(Some(now)).await?;
            self.authorized = now.offset;
        }
        let json = route.writers.json(route.node(), &event).await.map_err(failed)?;
        Ok(Some(sse::message(HistoryCursor::from(&event), &json)))
    }
}
