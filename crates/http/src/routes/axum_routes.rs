//! The options of routes that take types of axum and tower.

use std::convert::Infallible;

use axum::Router;
use axum::extract::Request;
use axum::response::IntoResponse;
use axum::routing::Route;
use tower::{Layer, Service};

use super::Routes;
use crate::auth::access::Audience;

/// Puts a layer around the routes of a router.
pub(super) type ApplyLayer = Box<dyn FnOnce(Router) -> Router + Send>;

impl Routes {
    /// Puts a layer of tower around all routes, whether they are added before or after it. The last layer is the
    /// outermost. Layers run before authentication. Probes, `/health` and peers are outside of them.
    ///
    /// As in axum, a layer must not fail, runs after routing, and has one instance for each route.
    ///
    /// ```
    /// use catga_http::Routes;
    /// use tower_http::compression::CompressionLayer;
    /// use tower_http::cors::CorsLayer;
    ///
    /// let routes = Routes::new("Shop").layer(CompressionLayer::new()).layer(CorsLayer::permissive());
    /// ```
    pub fn layer<L>(mut self, layer: L) -> Self
    where
        L: Layer<Route> + Clone + Send + Sync + 'static,
        L::Service: Service<Request> + Clone + Send + Sync + 'static,
        <L::Service as Service<Request>>::Response: IntoResponse + 'static,
        <L::Service as Service<Request>>::Error: Into<Infallible> + 'static,
        <L::Service as Service<Request>>::Future: Send + 'static,
    {
        self.layers.push(Box::new(move |router| router.layer(layer)));
        self
    }

    /// Serves unmatched paths, including `/`. On a server with [callers](Self::callers), it needs a caller.
    pub fn fallback<S>(mut self, service: S) -> Self
    where
        S: Service<Request, Error = Infallible> + Clone + Send + Sync + 'static,
        S::Response: IntoResponse,
        S::Future: Send + 'static,
    {
        self.fallback = Some((Router::new().fallback_service(service), Audience::Callers));
        self
    }

    /// As [`fallback`](Self::fallback), without a caller: for the files of a web application that logs its users in.
    ///
    /// ```
    /// use catga_http::Routes;
    /// use tower_http::services::{ServeDir, ServeFile};
    ///
    /// let files = ServeDir::new("ui").fallback(ServeFile::new("ui/index.html"));
    /// let routes = Routes::new("Shop").fallback_open(files);
    /// ```
    pub fn fallback_open<S>(mut self, service: S) -> Self
    where
        S: Service<Request, Error = Infallible> + Clone + Send + Sync + 'static,
        S::Response: IntoResponse,
        S::Future: Send + 'static,
    {
        self.fallback = Some((Router::new().fallback_service(service), Audience::Anyone));
        self
    }
}
