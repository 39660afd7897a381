//! Owns the state of a server that shuts down.

use std::convert::Infallible;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll};

use axum::extract::FromRequestParts;
use axum::http::header::CONNECTION;
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode};
use axum::response::Response;
use catga_host::BoxFuture;
use tokio::sync::Notify;

/// The progress of draining. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct DrainState(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    phase: AtomicU8,
    begun: Notify,
}

const DRAINING: u8 = 1;
const REJECTING: u8 = 2;

impl DrainState {
    /// Marks the server as not ready. It still serves, and closes each connection after its response.
    pub(crate) fn begin(&self) {
        self.0.phase.fetch_max(DRAINING, Ordering::Release);
        self.0.begun.notify_waiters();
    }

    /// Starts rejecting requests. The server still accepts connections, since closing the listener would lose the
    /// backlog and its requests.
    pub(crate) fn reject(&self) {
        self.0.phase.store(REJECTING, Ordering::Release);
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.0.phase.load(Ordering::Acquire) >= DRAINING
    }

    /// Lets `response` end its connection if the server drains.
    pub(crate) fn close_after(&self, response: Response) -> Response {
        if self.is_draining() { close_after(response) } else { response }
    }

    pub(crate) fn is_rejecting(&self) -> bool {
        self.0.phase.load(Ordering::Relaxed) >= REJECTING
    }

    /// Ready once the server drains.
    pub(crate) async fn begun(&self) {
        let begun = self.0.begun.notified();
        if !self.is_draining() {
            begun.await;
        }
    }
}

/// Sets `Connection: close`, so that the client reconnects for its next request. Closing without notice could lose
/// that request. Over HTTP/2 the header becomes GOAWAY.
pub(crate) fn close_after(mut response: Response) -> Response {
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response
}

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
