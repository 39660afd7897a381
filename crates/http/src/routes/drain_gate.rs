//! Decides what becomes of requests and connections while a server drains.

use std::future::ready;
use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::response::Response;
use axum::routing::Route;
use catga_vocabulary::{Fault, FaultCode};
use futures_util::future::Either;
use tower::layer::layer_fn;
use tower::util::MapResponseLayer;
use tower::{Service, service_fn};

use crate::base::drain::DrainState;
use crate::base::handler::{Handler, Responding};
use crate::base::trace::trace_of;
use crate::observer::Observer;
use crate::response::problem::Problem;
use crate::response::reconnect;

/// Rejects requests to the service's routes in the last phase of draining.
pub(crate) struct DrainGate {
    pub(crate) state: DrainState,
    pub(crate) observer: Arc<Observer>,
}

impl DrainGate {
    /// Lets `router` answer 503 once requests are rejected.
    ///
    /// This and [`close_connections`] avoid middleware, which allocates a future for each request.
    pub(crate) fn guard(self, router: Router) -> Router {
        let gate = Arc::new(self);
        router.layer(layer_fn(move |mut route: Route| {
            let gate = Arc::clone(&gate);
            // A route is always ready.
            service_fn(move |request: Request| match gate.rejection(&request) {
                None => Either::Left(route.call(request)),
                Some(response) => Either::Right(ready(Ok(response))),
            })
        }))
    }

    /// As [`guard`](Self::guard) for one handler, without the three allocations of a layer.
    pub(crate) fn before<R: Send + Sync + 'static>(
        self,
        route: Arc<R>,
        respond: fn(Arc<R>, Request) -> Responding,
    ) -> Handler {
        Handler::new(move |request| match self.rejection(&request) {
            None => respond(Arc::clone(&route), request),
            Some(response) => Box::pin(ready(response)),
        })
    }

    fn rejection(&self, request: &Request) -> Option<Response> {
        if !self.state.is_rejecting() {
            return None;
        }
        let trace = trace_of(request).unwrap_or_else(|| self.observer.new_trace());
        let fault =
            Fault::new(FaultCode::ShuttingDown, "this node is shutting down: call another node");
        Some(reconnect::refusal(Problem::fault(&fault, false, trace), request))
    }
}

/// Lets `router` close the connection after a response while it drains. The connections of our own server do that
/// themselves, since a layer costs each request several allocations.
pub(crate) fn close_connections(router: Router, state: DrainState) -> Router {
    router.layer(MapResponseLayer::new(move |response: Response| state.close_after(response)))
}
