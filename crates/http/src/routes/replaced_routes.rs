//! Keeps an axum handler from running a request again that the route of a command has run at its path, in another
//! release.

use std::sync::Arc;

use axum::extract::{MatchedPath, Request};
use axum::response::Response;
use catga_runtime::{Node, RouteKeys};
use catga_vocabulary::Context;

use crate::Problem;
use crate::base::middleware::Next;
use crate::openapi::route_path::without_names;

/// The middleware of axum routes. It runs inside of those that set the caller, who owns the key.
pub(super) async fn refuse_retries(
    (node, title): (Node, Arc<str>),
    request: Request,
    next: Next,
) -> Response {
    let key = request.headers().get("idempotency-key").and_then(|key| key.to_str().ok());
    let key = key.map(Arc::<str>::from);
    if key.is_some() && !request.method().is_safe() {
        let mut context = Box::new(Context::current());
        context.key = key;
        let paths = paths_of(&request);
        let admitted = Box::pin(RouteKeys::admit_to_handler(&node, &title, &paths, &context));
        if let Err(fault) = admitted.await {
            return Problem::from(fault).into_response();
        }
    }
    next.run(request).await
}

/// The routes that may have served `request`. Its path has the prefixes of outer routers, which a route does not know.
fn paths_of(request: &Request) -> Vec<String> {
    let Some(matched) = request.extensions().get::<MatchedPath>() else { return Vec::new() };
    let path = without_names(matched.as_str());
    let starts = path.match_indices('/').map(|(start, _slash)| start);
    starts.map(|start| format!("{} {}", request.method(), &path[start..])).collect()
}
