//! Layers from async functions. Unlike those of axum they all have one type, so a router's code for layers is compiled
//! once.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::extract::Request;
use axum::response::Response;
use axum::routing::Route;
use futures_util::FutureExt;
use futures_util::future::Map;
use tower::{Layer, Service};

use super::handler::Responding;

#[derive(Clone)]
pub(crate) struct Middleware(Arc<dyn Fn(Request, Next) -> Responding + Send + Sync>);

/// What is inside of a layer.
pub(crate) struct Next(Route);

#[derive(Clone)]
pub(crate) struct Layered {
    around: Middleware,
    inner: Route,
}

pub(crate) fn from_fn<R: Future<Output = Response> + Send + 'static>(
    around: impl Fn(Request, Next) -> R + Send + Sync + 'static,
) -> Middleware {
    Middleware(Arc::new(move |request, next| -> Responding { Box::pin(around(request, next)) }))
}

pub(crate) fn from_fn_with_state<S, R>(state: S, around: fn(S, Request, Next) -> R) -> Middleware
where
    S: Clone + Send + Sync + 'static,
    R: Future<Output = Response> + Send + 'static,
{
    from_fn(move |request, next| around(state.clone(), request, next))
}

pub(crate) fn map_response(change: fn(Response) -> Response) -> Middleware {
    from_fn(move |request, next: Next| async move { change(next.run(request).await) })
}

/// Adds `value` to the extensions of each request.
pub(crate) fn extension(value: impl Clone + Send + Sync + 'static) -> Middleware {
    from_fn(move |mut request: Request, next: Next| {
        request.extensions_mut().insert(value.clone());
        next.run(request)
    })
}

impl Next {
    pub(crate) fn run(mut self, request: Request) -> impl Future<Output = Response> {
        // A route does nothing until its future is polled.
        self.0.call(request).map(|Ok(response)| response)
    }
}

impl Layer<Route> for Middleware {
    type Service = Layered;

    fn layer(&self, inner: Route) -> Layered {
        Layered { around: self.clone(), inner }
    }
}

impl Service<Request> for Layered {
    type Response = Response;
    type Error = Infallible;
    type Future = Map<Responding, fn(Response) -> Result<Response, Infallible>>;

    /// A route is always ready.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request) -> Self::Future {
        (self.around.0)(request, Next(self.inner.clone())).map(Ok as fn(_) -> _)
    }
}
