//! Lets the axum routes of the program keep the paths of built-in pages, such as `/health`.

use axum::Router;
use axum::body::Body;
use axum::extract::{MatchedPath, Request};
use axum::http::StatusCode;
use axum::http::header::ALLOW;
use axum::response::IntoResponse;
use axum::routing::MethodRouter;
use futures_util::FutureExt;
use tower::ServiceExt;

use crate::base::middleware::{Next, from_fn};

/// The routers of the program. axum does not list their paths, so a layer answers in place of each route.
#[derive(Default)]
pub(super) struct ProgramPaths(Vec<Router>);

impl ProgramPaths {
    pub(super) fn add(&mut self, router: Router) {
        self.0.push(router.layer(from_fn(async |request: Request, _: Next| {
            let matched = request.extensions().get::<MatchedPath>();
            if matched.is_some_and(|path| path.as_str() == request.uri().path()) {
                StatusCode::OK.into_response()
            } else {
                StatusCode::NOT_FOUND.into_response()
            }
        })));
    }

    /// True if the program has a route for `GET` with exactly this path.
    pub(super) fn has(&self, path: &str) -> bool {
        self.0.iter().any(|router| {
            let request = Request::get(path).body(Body::empty()).expect("it is a built-in path");
            let Some(Ok(response)) = router.clone().oneshot(request).now_or_never() else {
                return false;
            };
            // axum adds `Allow` if the path has only other methods.
            response.status() == StatusCode::OK && !response.headers().contains_key(ALLOW)
        })
    }

    /// Serves each of the built-in `pages` at its path, or below `/catga` if the program has that path.
    pub(super) fn place(&self, pages: &[(&str, MethodRouter)]) -> Router {
        pages.iter().fold(Router::new(), |router, (path, page)| {
            let prefix = if self.has(path) { "/catga" } else { "" };
            router.route(&format!("{prefix}{path}"), page.clone())
        })
    }
}
