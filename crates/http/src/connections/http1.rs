//! Serves HTTP/1.1 on one connection.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;

use super::head_timer::HeadTimer;
use super::{HEAD_BYTES_MAX, OpenConnection};

pub(super) async fn serve(open: OpenConnection<'_>) -> hyper::Result<()> {
    let OpenConnection { stream, service, shared, permit, draining } = open;
    permit.protect();
    let phase = service.bodies.phase.clone();
    let timeouts = shared.limits.head_timeouts();
    let timer =
        HeadTimer::new(shared.host.clone(), timeouts, phase.clone(), shared.limiter.clone());
    let mut http = Builder::new();
    http.timer(timer).header_read_timeout(timeouts.idle).max_header_size(HEAD_BYTES_MAX);
    let service = service_fn(move |request: Request<Incoming>| {
        service.bodies.phase.begin_request();
        service.call(request)
    });
    // With upgrades, for peers.
    let mut connection = pin!(http.serve_connection(TokioIo::new(stream), service).with_upgrades());
    let drain_flag = draining.clone();
    let mut drain_begins = pin!(draining.changed());
    let mut is_subscribed = false;
    let mut is_draining = false;
    let ended = poll_fn(|cx| {
        if let Poll::Ready(ended) = connection.as_mut().poll(cx) {
            return Poll::Ready(Some(ended));
        }
        // Polled only when needed, because all connections share the channel's lock. One registration is
        // enough, since the waker of a task does not change.
        if !is_draining && (!is_subscribed || !matches!(drain_flag.has_changed(), Ok(false))) {
            is_subscribed = true;
            // An error means that the server was dropped: the connection closes then as well.
            is_draining = drain_begins.as_mut().poll(cx).is_ready();
        }
        // Waits for a partial head to complete: hyper would close a reused connection and lose the request.
        if is_draining && !phase.is_within_head() { Poll::Ready(None) } else { Poll::Pending }
    })
    .await;
    if let Some(ended) = ended {
        return ended;
    }
    connection.as_mut().graceful_shutdown();
    connection.await
}
