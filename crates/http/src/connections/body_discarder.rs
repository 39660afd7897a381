use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::BoxError;
use axum::body::{Body, HttpBody};
use axum::http::header::EXPECT;
use axum::http::{Request, Version};
use bytes::Bytes;
use catga_host::{Host, timeout};
use http_body_util::BodyExt;
use hyper::body::{Frame, Incoming, SizeHint};

use super::request_phase::RequestPhase;

/// How much of a body is discarded at most.
const UNREAD_BYTES_MAX: usize = 1 << 30;

/// Discards the unread parts of the request bodies on one connection.
///
/// A client may send the whole body before it reads the response, and loses the response if the connection
/// closes meanwhile (RFC 9112, section 9.6). So the rest is discarded in the background, and the connection
/// stays open for the next request.
pub(crate) struct BodyDiscarder {
    pub(crate) host: Arc<dyn Host>,
    pub(crate) phase: Arc<RequestPhase>,
    /// How long discarding a body may take.
    pub(crate) wait: Duration,
}

impl BodyDiscarder {
    pub(crate) fn wrap(self: &Arc<Self>, request: Request<Incoming>) -> Request<Body> {
        if request.body().is_end_stream() {
            return request.map(|_| Body::empty());
        }
        let is_sent = !request.headers().contains_key(EXPECT);
        let is_http2 = request.version() == Version::HTTP_2;
        let discarder = self.clone();
        request
            .map(|body| Body::new(DiscardOnDrop { body: Some(body), is_sent, is_http2, discarder }))
    }

    async fn discard(self: Arc<Self>, mut body: Incoming) {
        let rest = async {
            let mut bytes = 0;
            while let Some(Ok(frame)) = body.frame().await {
                bytes += frame.data_ref().map_or(0, Bytes::len);
                if bytes > UNREAD_BYTES_MAX {
                    return false;
                }
            }
            true
        };
        if timeout(&*self.host, self.wait, rest).await != Ok(true) {
            // The connection closes when the body is dropped.
            self.phase.abandon_body();
        }
    }
}

/// The body of a request, whose rest is discarded in the background.
struct DiscardOnDrop {
    /// None once it has ended.
    body: Option<Incoming>,
    /// False while the client waits for `100 Continue`.
    is_sent: bool,
    is_http2: bool,
    discarder: Arc<BodyDiscarder>,
}

impl HttpBody for DiscardOnDrop {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        self.is_sent = true;
        let is_http2 = self.is_http2;
        let Some(body) = &mut self.body else { return Poll::Ready(None) };
        let frame = match ready!(Pin::new(&mut *body).poll_frame(cx)) {
            // hyper takes a reset with the code NO_ERROR for the end, but Node.js aborts a request so.
            None if is_http2 && !body.is_end_stream() => {
                Some(Err("the client has aborted the request".into()))
            }
            frame => frame.map(|frame| frame.map_err(Into::into)),
        };
        if !matches!(frame, Some(Ok(_))) {
            self.body = None;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(HttpBody::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or(SizeHint::with_exact(0), HttpBody::size_hint)
    }
}

impl Drop for DiscardOnDrop {
    fn drop(&mut self) {
        let Some(body) = self.body.take().filter(|body| !body.is_end_stream()) else { return };
        if self.is_sent {
            let rest = self.discarder.clone().discard(body);
            // The task ends with the body, or after the timeout.
            drop(self.discarder.host.spawn("unread body", Box::pin(rest)));
        } else {
            self.discarder.phase.abandon_body();
        }
    }
}
