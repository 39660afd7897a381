//! `/metrics`: OpenMetrics, or the text format of Prometheus for a client that prefers it.

use axum::Router;
use axum::http::HeaderMap;
use axum::http::header::{CONTENT_TYPE, VARY};
use axum::response::{IntoResponse, Response};
use catga_runtime::Node;

use super::program_paths::ProgramPaths;
use crate::base::accept;
use crate::base::handler::get;

const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
const PROMETHEUS_TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

pub(super) fn router(node: &Node, of_program: &ProgramPaths) -> Router {
    let node = node.clone();
    let metrics = get(move |request| {
        page(request.headers(), || node.metrics_text(), || node.prometheus_text())
    });
    of_program.place(&[("/metrics", metrics)])
}

/// The page of a node that is starting, so that an alert fires if it never reaches a quorum. It says no more than the
/// probes, since no credential can be checked yet.
pub(crate) fn starting() -> Router {
    let text = "# HELP catga_has_leader 1 if this node knows a leader.\n\
                # TYPE catga_has_leader gauge\ncatga_has_leader 0\n";
    let metrics = get(move |request| {
        page(request.headers(), || format!("{text}# EOF\n"), || text.to_owned())
    });
    Router::new().route("/metrics", metrics)
}

fn page(
    request: &HeaderMap,
    open_metrics: impl FnOnce() -> String,
    prometheus_text: impl FnOnce() -> String,
) -> Response {
    let (kind, text) = match accept::preferred(request, &[OPEN_METRICS, PROMETHEUS_TEXT]) {
        Some(1) => (PROMETHEUS_TEXT, prometheus_text()),
        _ => (OPEN_METRICS, open_metrics()),
    };
    ([(CONTENT_TYPE, kind), (VARY, "accept")], text).into_response()
}
