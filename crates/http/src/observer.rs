//! Observes requests: each becomes metrics, a span and a line of the access log.

pub(crate) mod own_routes;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::body::HttpBody;
use axum::extract::{MatchedPath, Request};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use catga_monitor::{FailedRequest, Monitor};
use catga_runtime::Node;
use catga_telemetry::{OpenSpan, SpanKind, Work};
use catga_vocabulary::{Context, MessageId, SideEffects};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Unit;

use crate::auth::layer_recheck::LayerRecheck;
use crate::base::middleware::Next;
use crate::base::trace::{RequestTrace, new_trace, trace_in};
use crate::request::call_headers::{CallHeaders, correlation};
use crate::response::problem::{FAULT_TEXTS, Problem};
use crate::response::reply::{POSITION, is_private, keep_private, set_position};
use crate::response::side_effects;

/// The target of the log line of each request, so that a filter can exclude it.
const ACCESS: &str = "catga_http::access";

/// The status that proxies log for a caller who has left.
const CALLER_LEFT: u16 = 499;

/// If a caller leaves after waiting this long, the request counts as a failure of the route. It is below the common timeout of 5 s.
const PATIENCE: Duration = Duration::from_secs(4);

/// A call may time out this much before its deadline, since each hop rounds the remaining time down.
const ROUNDING: Duration = Duration::from_millis(10);

/// The buckets of OpenTelemetry, plus three smaller ones, since most requests take less than 5 ms.
const BUCKETS: [f64; 17] = [
    0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1.0, 2.5, 5.0,
    7.5, 10.0,
];

/// Measures and logs requests.
#[derive(Clone)]
pub(crate) struct Observer {
    pub(crate) node: Node,
    requests: Family<RequestLabels, Counter>,
    durations: Family<RouteLabels, Histogram>,
    /// Empty without operator routes.
    monitor: Arc<OnceLock<Monitor>>,
    /// None without telemetry.
    server_durations: Option<ServerDurations>,
    /// True for routes inside the program's layers, which may still change the response.
    is_deferring: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RequestLabels {
    method: String,
    route: String,
    status: u16,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RouteLabels {
    method: String,
    route: String,
}

/// The metrics of one route, looked up once.
#[derive(Clone)]
pub(crate) struct RouteMetrics {
    observer: Arc<Observer>,
    labels: RouteLabels,
    /// The usual status of the route, and its counter.
    usual: (StatusCode, Counter),
    duration: Histogram,
    /// The histogram of [`ServerDurations`] for the usual status.
    usual_duration: OnceLock<Histogram>,
}

impl Observer {
    pub(crate) fn new(node: Node, monitor: Arc<OnceLock<Monitor>>) -> Arc<Self> {
        let requests = Family::<RequestLabels, Counter>::default();
        let durations = Family::<RouteLabels, Histogram>::new_with_constructor(|| {
            // From 50 µs, for a reply from memory, to 13 s, above the default deadline.
            Histogram::new(exponential_buckets(50e-6, 2.0, 19))
        });
        node.register_metrics(|registry| {
            registry.register("http_requests", "HTTP requests answered", requests.clone());
            registry.register_with_unit(
                "http_request_duration",
                "Time from the head of an HTTP request to its answer",
                Unit::Seconds,
                durations.clone(),
            );
        });
        let server_durations = ServerDurations::register(&node);
        Arc::new(Self { node, requests, durations, monitor, server_durations, is_deferring: false })
    }

    /// The observer for routes within layers. It leaves the recording to [`observe_layers`].
    pub(crate) fn deferring(&self) -> Arc<Self> {
        Arc::new(Self { is_deferring: true, ..self.clone() })
    }

    /// The metrics of the route at `path`, whose usual status is `usual`.
    pub(crate) fn route(
        self: &Arc<Self>,
        method: &Method,
        path: &str,
        usual: StatusCode,
    ) -> RouteMetrics {
        let labels =
            RouteLabels { method: method_label(method).to_owned(), route: path.to_owned() };
        let counter = self.counter(&labels, usual);
        let duration = self.durations.get_or_create(&labels).clone();
        let usual = (usual, counter);
        RouteMetrics {
            observer: self.clone(),
            labels,
            usual,
            duration,
            usual_duration: OnceLock::new(),
        }
    }

    /// Opens the span of a request, and makes it the trace of the call. None without a collector.
    #[inline]
    pub(crate) fn open_span(
        &self,
        headers: &mut CallHeaders,
        started: Duration,
    ) -> Option<Box<OpenSpan>> {
        let tracer = self.node.tracer()?;
        let span = tracer.open_entry(headers.context().trace, started)?;
        headers.set_trace(span.trace());
        headers.carry_state(tracer);
        Some(Box::new(span))
    }

    /// A trace id for a request without one.
    pub(crate) fn new_trace(&self) -> u128 {
        new_trace(&**self.node.host())
    }

    fn counter(&self, labels: &RouteLabels, status: StatusCode) -> Counter {
        let RouteLabels { method, route } = labels.clone();
        let labels = RequestLabels { method, route, status: status.as_u16() };
        self.requests.get_or_create(&labels).clone()
    }
}

/// The data that a route inside layers passes out for recording.
#[derive(Clone)]
struct DeferredRecord {
    metrics: RouteMetrics,
    info: RequestInfo,
    /// True if the response was private before the layers, which may replace its `Cache-Control`.
    was_private: bool,
}

impl RouteMetrics {
    /// Records the response to a request that arrived at `started`.
    pub(crate) fn record(&self, response: &mut Response, started: Duration, info: &RequestInfo) {
        if self.observer.is_deferring {
            let was_private = is_private(response);
            response.extensions_mut().insert(DeferredRecord {
                metrics: self.clone(),
                info: info.clone(),
                was_private,
            });
        } else {
            self.record_status(response, started, info);
        }
    }

    /// Exports the span of a request, if it is kept.
    pub(crate) fn end_span(&self, open: OpenSpan, status: StatusCode, started: Duration) {
        let Some(tracer) = self.observer.node.tracer() else { return };
        let took = tracer.host().now().saturating_sub(started);
        let is_slow = tracer.keeps_slow(Work::Request, took);
        if !tracer.keeps(Work::Request, open, is_slow, status.is_server_error()) {
            return;
        }
        let RouteLabels { method, route } = &self.labels;
        // A fallback takes all paths.
        let route = if route == "none" { "/*" } else { route };
        let mut span = open.end(format!("{method} {route}"), started, took);
        span.kind = SpanKind::Server;
        span.set_text("http.request.method", method);
        span.set_text("http.route", route);
        span.set_number("http.response.status_code", status.as_u16());
        if status.is_server_error() {
            span.set_text("error.type", status.as_u16());
            span.set_error(status);
        }
        tracer.export(vec![span]);
    }

    fn record_status(&self, response: &Response, started: Duration, info: &RequestInfo) {
        let status = response.status();
        let took = self.observer.node.host().now().saturating_sub(started);
        self.duration.observe(took.as_secs_f64());
        if let Some(durations) = &self.observer.server_durations {
            let look_up = || durations.of(&self.labels, status);
            if status == self.usual.0 {
                self.usual_duration.get_or_init(look_up).observe(took.as_secs_f64());
            } else {
                look_up().observe(took.as_secs_f64());
            }
        }
        if status == self.usual.0 {
            self.usual.1.inc();
        } else {
            self.observer.counter(&self.labels, status).inc();
            if status.is_server_error() && !info.ends_short_wait(status, took) {
                self.note_failure(response, took, info.trace);
            }
        }
        tracing::info!(
            target: ACCESS,
            method = self.labels.method,
            route = self.labels.route,
            status = status.as_u16(),
            duration_ms = took.as_secs_f64() * 1e3,
            trace_id = info.trace.map(|trace| tracing::field::display(format!("{trace:032x}"))),
            message_id = info.message.map(tracing::field::display),
            correlation_id = info.correlation.as_deref(),
            "answered"
        );
    }

    #[cold]
    fn note_failure(&self, response: &Response, took: Duration, trace: Option<u128>) {
        let Some(monitor) = self.observer.monitor.get() else { return };
        let (code, text) = response.extensions().get().and_then(Problem::cause).unzip();
        let code = code.unwrap_or(response.status().as_str()).to_owned();
        let text = text.map(str::to_owned);
        let at_ms = monitor.node().host().wall_ms();
        let route = format!("{} {}", self.labels.method, self.labels.route);
        monitor.note_failure(&route, FailedRequest { code, text, at_ms, took, trace });
    }
}

/// The histograms that OpenTelemetry specifies (<https://opentelemetry.io/docs/specs/semconv/http/>).
#[derive(Clone)]
struct ServerDurations(Family<ServerLabels, Histogram>);

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ServerLabels {
    http_request_method: String,
    http_route: String,
    http_response_status_code: u16,
}

impl ServerDurations {
    /// None without telemetry.
    fn register(node: &Node) -> Option<Self> {
        node.tracer()?;
        let family =
            Family::<ServerLabels, Histogram>::new_with_constructor(|| Histogram::new(BUCKETS));
        node.register_unprefixed_metrics(|registry| {
            let name = "http_server_request_duration";
            let help = "Duration of HTTP server requests";
            registry.register_with_unit(name, help, Unit::Seconds, family.clone());
        });
        Some(Self(family))
    }

    fn of(&self, route: &RouteLabels, status: StatusCode) -> Histogram {
        let labels = ServerLabels {
            http_request_method: if route.method == "other" { "_OTHER" } else { &route.method }
                .into(),
            http_route: if route.route == "none" { "" } else { &route.route }.into(),
            http_response_status_code: status.as_u16(),
        };
        self.0.get_or_create(&labels).clone()
    }
}

/// The ids of a request for the access log, and how long its caller waits.
#[derive(Clone, Default)]
pub(crate) struct RequestInfo {
    pub(crate) trace: Option<u128>,
    pub(crate) message: Option<MessageId>,
    pub(crate) correlation: Option<Arc<str>>,
    /// The deadline that the caller has set by `Prefer: wait`.
    pub(crate) wait: Option<Duration>,
}

impl RequestInfo {
    pub(crate) fn of_call(context: &Context) -> Self {
        Self {
            trace: context.trace.map(|trace| trace.trace_id),
            message: None,
            correlation: context.correlation.clone(),
            wait: context.deadline,
        }
    }

    /// Reads only the ids.
    pub(crate) fn of_headers(headers: &HeaderMap) -> Self {
        let mut info = Self { trace: trace_in(headers), ..Self::default() };
        if tracing::enabled!(target: ACCESS, tracing::Level::INFO) {
            let mut values = headers.get_all("x-correlation-id").iter();
            info.correlation = values.find_map(|value| correlation(value.as_bytes()));
        }
        info
    }

    /// True if the response only ends a short wait of the caller. With `Prefer: wait=0.001`, a healthy route times out.
    fn ends_short_wait(&self, status: StatusCode, took: Duration) -> bool {
        matches!(status, StatusCode::SERVICE_UNAVAILABLE | StatusCode::GATEWAY_TIMEOUT)
            && self.wait.is_some_and(|wait| wait < PATIENCE && took + ROUNDING >= wait)
    }
}

/// Records a request that is dropped before [`Self::answered`]: its caller has left, or its route has panicked.
pub(crate) struct PendingRequest<'a> {
    pub(crate) metrics: &'a (dyn Fn() -> RouteMetrics + Sync),
    pub(crate) info: &'a RequestInfo,
    pub(crate) started: Duration,
    /// Since when the route owes a response. None if it waits by design, or may be waiting for the caller.
    pub(crate) owed_since: Option<Duration>,
}

impl PendingRequest<'_> {
    pub(crate) fn answered(self) {
        let _ = std::mem::ManuallyDrop::new(self);
    }
}

impl Drop for PendingRequest<'_> {
    #[cold]
    fn drop(&mut self) {
        let metrics = (self.metrics)();
        let has_panicked = std::thread::panicking();
        let status = match StatusCode::from_u16(CALLER_LEFT) {
            Ok(left) if !has_panicked => left,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        let mut response = status.into_response();
        metrics.record(&mut response, self.started, self.info);
        let now = metrics.observer.node.host().now();
        if !has_panicked && self.owed_since.is_some_and(|since| now >= since + PATIENCE) {
            metrics.note_failure(&response, now.saturating_sub(self.started), None);
        }
    }
}

/// Tells the monitor that a route is not the program's. Only a request shows its path, which may have a prefix.
pub(crate) async fn built_in(observer: Arc<Observer>, request: Request, next: Next) -> Response {
    if let Some((monitor, path)) =
        observer.monitor.get().zip(request.extensions().get::<MatchedPath>())
    {
        monitor.note_built_in(format!("{} {}", method_label(request.method()), path.as_str()));
    }
    next.run(request).await
}

/// Observes the routes that are not messages.
pub(crate) async fn observe(observer: Arc<Observer>, request: Request, next: Next) -> Response {
    let started = observer.node.host().now();
    let path = request.extensions().get::<MatchedPath>();
    let path = path.map_or("none", MatchedPath::as_str);
    let metrics = observer.route(request.method(), path, StatusCode::OK);
    let has_preference = request.headers().contains_key("prefer");
    let mut info = RequestInfo::of_headers(request.headers());
    if has_preference {
        info.wait = CallHeaders::read(request.headers(), false).context().deadline;
    }
    // Only the route knows whether a body has arrived.
    let may_wait = !request.body().is_end_stream() || has_preference;
    let owed_since = (!may_wait).then_some(started);
    let pending = PendingRequest { metrics: &|| metrics.clone(), info: &info, started, owed_since };
    let mut response = FAULT_TEXTS.scope(observer.node.fault_texts(), next.run(request)).await;
    pending.answered();
    if !response.headers().contains_key(&POSITION) {
        set_position(&mut response, observer.node.position());
    }
    info.trace =
        info.trace.or(response.extensions().get::<RequestTrace>().map(|trace| trace.0.trace_id));
    metrics.record(&mut response, started, &info);
    response
}

/// Records the responses of the program's layers, and keeps those to a caller, and those that a layer may have
/// authorized, out of shared caches. A lasting response stays subject to the layers.
pub(crate) async fn observe_layers(
    (observer, recheck): (Arc<Observer>, Arc<LayerRecheck>),
    request: Request,
    next: Next,
) -> Response {
    let started = observer.node.host().now();
    let method = request.method().clone();
    let info = RequestInfo::of_headers(request.headers());
    let path = request.extensions().get::<MatchedPath>().cloned();
    let has_credential = ["cookie", "authorization", "x-api-key"]
        .into_iter()
        .any(|name| request.headers().contains_key(name));
    let (request, admission) = recheck.remember(request);
    let response = FAULT_TEXTS.scope(observer.node.fault_texts(), next.run(request));
    let route = path.as_ref().map_or("none", MatchedPath::as_str);
    let metrics = &|| observer.route(&method, route, StatusCode::OK);
    let pending = PendingRequest { metrics, info: &info, started, owed_since: None };
    let (mut response, effects) = SideEffects::of(response).await;
    pending.answered();
    if effects > 0 && !method.is_safe() {
        side_effects::correct(&mut response);
    }
    let status = response.status();
    let DeferredRecord { metrics, info, was_private } =
        response.extensions_mut().remove().unwrap_or_else(|| {
            let usual = if status.is_server_error() { StatusCode::OK } else { status };
            let metrics = observer.route(&method, route, usual);
            DeferredRecord { metrics, info, was_private: false }
        });
    if was_private || (has_credential && path.is_some()) {
        keep_private(&mut response);
    }
    metrics.record_status(&response, started, &info);
    match admission {
        Some(admission) => Box::pin(admission.guard(response)).await,
        None => response,
    }
}

/// Groups unknown methods, so that clients cannot create unlimited label values.
fn method_label(method: &Method) -> &'static str {
    match *method {
        Method::GET => "GET",
        Method::HEAD => "HEAD",
        Method::POST => "POST",
        Method::PUT => "PUT",
        Method::PATCH => "PATCH",
        Method::DELETE => "DELETE",
        Method::OPTIONS => "OPTIONS",
        _ => "other",
    }
}
