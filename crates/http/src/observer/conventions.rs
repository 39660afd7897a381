//! The metric and the span of a request by the semantic conventions of OpenTelemetry
//! (<https://opentelemetry.io/docs/specs/semconv/http/>). Only a node with telemetry has them.

use std::time::Duration;

use axum::http::StatusCode;
use catga_runtime::Node;
use catga_telemetry::{OpenSpan, SpanKind, Work};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Unit;

use super::{Observer, RouteLabels, RouteMetrics};
use crate::request::call_headers::CallHeaders;

/// The buckets of the conventions, plus three smaller ones, since most requests take less than 5 ms.
const BUCKETS: [f64; 17] = [
    0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1.0, 2.5, 5.0,
    7.5, 10.0,
];

/// `http_server_request_duration_seconds`.
#[derive(Clone)]
pub(super) struct ServerDurations(Family<Labels, Histogram>);

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Labels {
    http_request_method: String,
    http_route: String,
    http_response_status_code: u16,
}

impl ServerDurations {
    /// None without telemetry.
    pub(super) fn register(node: &Node) -> Option<Self> {
        node.tracer()?;
        let family = Family::<Labels, Histogram>::new_with_constructor(|| Histogram::new(BUCKETS));
        node.register_unprefixed_metrics(|registry| {
            let name = "http_server_request_duration";
            let help = "Duration of HTTP server requests";
            registry.register_with_unit(name, help, Unit::Seconds, family.clone());
        });
        Some(Self(family))
    }

    pub(super) fn of(&self, route: &RouteLabels, status: StatusCode) -> Histogram {
        let labels = Labels {
            http_request_method: if route.method == "other" { "_OTHER" } else { &route.method }
                .into(),
            http_route: if route.route == "none" { "" } else { &route.route }.into(),
            http_response_status_code: status.as_u16(),
        };
        self.0.get_or_create(&labels).clone()
    }
}

impl Observer {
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
}

impl RouteMetrics {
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
}
