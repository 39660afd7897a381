//! Owns one connection of HTTP/2, and gives it the limits that HTTP/1.1 has. Frames go in, and requests come out that
//! look like those of HTTP/1.1.

mod activity;
mod sending;
#[cfg(test)]
mod tests;

use std::convert::Infallible;
use std::future::{poll_fn, ready};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use axum::body::Body;
use axum::http::header::{CONNECTION, CONTENT_LENGTH, COOKIE, HOST};
use axum::http::{HeaderValue, Request, StatusCode};
use axum::response::{IntoResponse, Response};
use catga_host::BoxFuture;
use hyper::body::Incoming;
use hyper::server::conn::http2::Builder;
use hyper::service::Service;
use hyper_util::rt::TokioIo;

use self::activity::Activity;
use self::sending::{StreamTasks, paced};
use super::{ConnectionService, HEAD_BYTES_MAX, OpenConnection};

/// The requests that a connection may have at once. Chromium opens no more than these.
const STREAMS_MAX: u32 = 256;

/// The requests that may arrive together with their cancellations, as after a stall. One more ends the connection, and
/// a browser then sends its open commands again. The default is 20, which one page exceeds.
const CANCELLED_MAX: usize = 4 * STREAMS_MAX as usize;

/// A quarter of the connection's window, so that a body which is not read yet does not stop the others.
const STREAM_WINDOW_BYTES: u32 = 256 << 10;

/// The most headers of a request. It is hyper's limit for HTTP/1.1.
const HEADERS_MAX: usize = 100;

pub(super) async fn serve(open: OpenConnection<'_>) -> hyper::Result<()> {
    let OpenConnection { stream, service, shared, permit, draining } = open;
    let phase = service.bodies.phase.clone();
    let activity = Activity::new(shared.clone());
    let spare = ConnectionService { app: shared.spare_app.clone(), ..service.clone() };
    let streams = StreamService { service, spare, activity: activity.clone() };
    let tasks = StreamTasks { host: shared.host.clone(), answer_wait: shared.limits.answer_wait };
    let stream = stream.with_frames(shared.limits.head_timeouts().head);
    let mut connection = pin!(
        Builder::new(tasks)
            .max_concurrent_streams(STREAMS_MAX)
            .max_pending_accept_reset_streams(CANCELLED_MAX)
            .max_header_list_size(HEAD_BYTES_MAX as u32)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .max_send_buf_size(sending::CHUNK_BYTES)
            .serve_connection(TokioIo::new(stream), streams)
    );
    // Each request and each response wakes the connection, which is polled first.
    let is_evicted = poll_fn(|cx| {
        if !activity.has_begun() {
            return permit.poll_evicted(cx).map(|()| true);
        }
        permit.protect();
        if activity.wants_close() { Poll::Ready(false) } else { Poll::Pending }
    });
    tokio::select! {
        biased;
        ended = connection.as_mut() => return ended,
        is_evicted = is_evicted => if is_evicted { return Ok(()) },
        _ = draining.changed() => {}
        () = activity.idle() => {}
    }
    // Sends GOAWAY. hyper closes only after the client has answered a PING, which it may never do.
    connection.as_mut().graceful_shutdown();
    tokio::select! {
        biased;
        ended = connection => ended,
        () = activity.abandoned(&phase) => Ok(()),
    }
}

/// Calls the router for each stream.
struct StreamService {
    service: ConnectionService,
    /// Answers the requests that are not admitted.
    spare: ConnectionService,
    activity: Arc<Activity>,
}

impl Service<Request<Incoming>> for StreamService {
    type Response = Response;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response, Infallible>>;

    fn call(&self, mut request: Request<Incoming>) -> Self::Future {
        as_of_http1(&mut request);
        if request.headers().len() > HEADERS_MAX {
            return Box::pin(ready(
                Ok(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE.into_response()),
            ));
        }
        let (called, open) = match self.activity.admit() {
            Ok(open) => (self.service.call(request), Some(open)),
            Err(refusal) => {
                request.extensions_mut().insert(refusal);
                (self.spare.call(request), None)
            }
        };
        Box::pin(async move {
            let mut response = called.await?;
            if for_http2(&mut response)
                && let Some(open) = &open
            {
                open.close_connection();
            }
            Ok(response.map(|body| paced(body, open)))
        })
    }
}

/// Moves `:authority` into `Host` (RFC 9113, 8.3.1), and joins the cookies that a browser has split (8.2.3).
fn as_of_http1<B>(request: &mut Request<B>) {
    let authority =
        request.uri().authority().map(|authority| HeaderValue::from_str(authority.as_str()));
    if let Some(Ok(host)) = authority {
        request.headers_mut().insert(HOST, host);
    }
    if let Some(path) = request.uri().path_and_query().cloned() {
        *request.uri_mut() = path.into();
    }
    let cookies = || request.headers().get_all(COOKIE).iter().map(HeaderValue::as_bytes);
    if cookies().nth(1).is_some()
        && let Ok(mut all) = HeaderValue::from_bytes(&Vec::from_iter(cookies()).join(&b"; "[..]))
    {
        all.set_sensitive(true);
        request.headers_mut().insert(COOKIE, all);
    }
}

/// Removes what hyper leaves out only for HTTP/1.1, and `Connection: close`. Returns true if the response had that.
fn for_http2(response: &mut Response) -> bool {
    if matches!(response.status(), StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED) {
        response.headers_mut().remove(CONTENT_LENGTH);
        *response.body_mut() = Body::empty();
    }
    let connection = response.headers_mut().remove(CONNECTION);
    connection.is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"close"))
}
