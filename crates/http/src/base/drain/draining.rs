use std::convert::Infallible;
use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use catga_host::BoxFuture;

use crate::base::drain::DrainState;

/// A future that is ready once the [`Server`](crate::Server) begins to drain, and an extractor for the handlers of
/// [`Routes::merge`](crate::Routes::merge).
///
/// A response that never ends delays the shutdown until `Limits::drain_wait` has passed. End it by this:
///
/// ```
/// use catga::axum::body::Body;
/// use catga::http::{Caller, Draining};
/// use futures_util::StreamExt;
///
/// # fn prices() -> impl futures_util::Stream<Item = std::io::Result<String>> { futures_util::stream::empty() }
/// async fn ticker(caller: Caller, draining: Draining) -> Body {
///     Body::from_stream(prices().take_until(draining).take_until(caller.ended()))
/// }
/// ```
#[must_use = "futures do nothing unless polled"]
pub struct Draining(BoxFuture<'static, ()>);

impl<S: Sync> FromRequestParts<S> for Draining {
    type Rejection = Infallible;

    async fn from_request_parts(request: &mut Parts, _: &S) -> Result<Self, Infallible> {
        let state = request.extensions.get::<DrainState>().cloned().unwrap_or_default();
        Ok(Self(Box::pin(async move { state.begun().await })))
    }
}

impl Future for Draining {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        self.0.as_mut().poll(cx)
    }
}

impl fmt::Debug for Draining {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Draining")
    }
}
