//! Records the requests that end without a response: the caller has left, or the route has panicked.

use std::time::Duration;

use axum::http::StatusCode;
use axum::response::IntoResponse;

use super::{RequestInfo, RouteMetrics};

/// The status that proxies log for a caller who has left.
const CALLER_LEFT: u16 = 499;

/// A route has failed a caller who stops waiting after this time. It is below the common timeout of 5 s.
pub(super) const PATIENCE: Duration = Duration::from_secs(4);

/// Records its request if it is dropped before [`Self::answered`].
pub(crate) struct PendingRequest<'a> {
    pub(crate) metrics: &'a (dyn Fn() -> RouteMetrics + Sync),
    pub(crate) info: &'a RequestInfo,
    pub(crate) started: Duration,
    /// Since when the route owes a response. None if it waits by design, or may be waiting for the caller.
    pub(crate) owed_since: Option<Duration>,
}

impl PendingRequest<'_> {
    pub(crate) fn answered(self) {
        let _ = std::mem::ManuallyDrop::new(self);
    }
}

impl Drop for PendingRequest<'_> {
    #[cold]
    fn drop(&mut self) {
        let metrics = (self.metrics)();
        let has_panicked = std::thread::panicking();
        let left = StatusCode::from_u16(CALLER_LEFT).ok().filter(|_| !has_panicked);
        let mut response = left.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR).into_response();
        metrics.record(&mut response, self.started, self.info);
        let now = metrics.observer.node.host().now();
        if !has_panicked && self.owed_since.is_some_and(|since| now >= since + PATIENCE) {
            metrics.note_failure(&response, now.saturating_sub(self.started), None);
        }
    }
}
