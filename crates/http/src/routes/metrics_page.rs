use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::routing::get;
use catga_runtime::Node;

/// The media type of OpenMetrics.
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

pub(crate) fn router(node: &Node) -> Router {
    let node = node.clone();
    let page = async move || ([(CONTENT_TYPE, OPEN_METRICS)], node.metrics_text());
    Router::new().route("/metrics", get(page))
}

/// The page of a node that is starting, so that an alert fires if it never reaches a quorum. It says no more than the
/// probes, since no credential can be checked yet.
pub(crate) fn starting() -> Router {
    let text = "# TYPE catga_has_leader gauge\ncatga_has_leader 0\n# EOF\n";
    Router::new().route("/metrics", get(async move || ([(CONTENT_TYPE, OPEN_METRICS)], text)))
}
