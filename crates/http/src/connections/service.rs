use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::ConnectInfo;
use axum::http::{Extensions, Request};
use axum::response::Response;
use axum::routing::future::RouteFuture;
use hyper::body::Incoming;
use hyper::service::Service;

use super::body_discarder::BodyDiscarder;

/// Calls the router for the requests of one connection.
#[derive(Clone)]
pub(super) struct ConnectionService {
    pub(super) app: Router,
    pub(super) bodies: Arc<BodyDiscarder>,
    pub(super) peer: SocketAddr,
    /// Request extensions from the TLS handshake, such as the client certificate.
    pub(super) extensions: Extensions,
}

impl Service<Request<Incoming>> for ConnectionService {
    type Response = Response;
    type Error = Infallible;
    type Future = RouteFuture<Infallible>;

    fn call(&self, mut request: Request<Incoming>) -> Self::Future {
        request.extensions_mut().insert(ConnectInfo(self.peer));
        request.extensions_mut().extend(self.extensions.clone());
        // A router is always ready.
        tower::Service::call(&mut self.app.clone(), self.bodies.wrap(request))
    }
}
