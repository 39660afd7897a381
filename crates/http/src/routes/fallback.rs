use std::sync::Arc;

use axum::Router;
use axum::extract::{MatchedPath, NestedPath, Request};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Redirect, Response};

use crate::base::forwarded_prefix::add_forwarded_prefix;
use crate::base::handler::handler;
use crate::observer::{Observer, RequestInfo};
use crate::response::problem::Problem;
use crate::response::reply::set_position;

/// Serves requests that `router` does not match: first by `hidden`, then by the program's fallback. Without a
/// fallback, `/` redirects to Swagger UI and other paths get 404. Unsupported methods get 405 with `Allow`.
pub(crate) fn add(
    router: Router,
    hidden: Router,
    own: Option<Router>,
    observer: &Arc<Observer>,
) -> Router {
    let hidden = match own {
        Some(own) => hidden.fallback_service(own),
        None => reject_paths(hidden, observer),
    };
    reject_methods(router.fallback_service(reject_methods(hidden, observer)), observer)
}

fn reject_paths(router: Router, observer: &Arc<Observer>) -> Router {
    let unmatched = observer.clone();
    router.fallback(handler(move |request| {
        if request.uri().path() == "/" && [Method::GET, Method::HEAD].contains(request.method()) {
            return Redirect::temporary(&swagger_location(&request)).into_response();
        }
        let detail = "no route matches this path";
        reject(&unmatched, &request, StatusCode::NOT_FOUND, "no-route", detail)
    }))
}

fn swagger_location(request: &Request) -> String {
    match request.extensions().get::<NestedPath>().map(NestedPath::as_str) {
        // A relative path would replace the last segment of `/flows`.
        Some(nest) if !nest.ends_with('/') && !nest.contains('{') => {
            add_forwarded_prefix(format!("{nest}/swagger-ui/"), request.headers())
        }
        // Relative, since a proxy may serve the node below a prefix.
        _ => "swagger-ui/".to_owned(),
    }
}

pub(crate) fn reject_methods(router: Router, observer: &Arc<Observer>) -> Router {
    let observer = observer.clone();
    router.method_not_allowed_fallback(handler(move |request| {
        let status = StatusCode::METHOD_NOT_ALLOWED;
        let detail = "this path has other methods";
        reject(&observer, &request, status, "method-not-allowed", detail)
    }))
}

fn reject(
    observer: &Arc<Observer>,
    request: &Request,
    status: StatusCode,
    code: &'static str,
    detail: &str,
) -> Response {
    let started = observer.node.host().now();
    let mut info = RequestInfo::of_headers(request.headers());
    let trace = *info.trace.get_or_insert_with(|| observer.new_trace());
    let method = request.method();
    let path = request.uri().path();
    let detail = format!("{method} `{path}`: {detail}; /openapi.json lists all routes");
    let mut response = Problem::new(status, code, &detail, trace).into_response();
    set_position(&mut response, observer.node.position());
    let route = request.extensions().get::<MatchedPath>().map_or("none", MatchedPath::as_str);
    observer.route(method, route, status).record(&mut response, started, &info);
    response
}
