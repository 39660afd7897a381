//! What the observer knows of a request, apart from its route and its response.

use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderMap, StatusCode};
use catga_vocabulary::{Context, MessageId};

use super::ACCESS;
use super::pending::PATIENCE;
use crate::base::trace::trace_in;
use crate::request::call_headers::correlation;

/// A call may time out this much before its deadline, since each hop rounds the remaining time down.
const ROUNDING: Duration = Duration::from_millis(10);

/// The ids of a request for the access log, and how long its caller waits.
#[derive(Clone, Default)]
pub(crate) struct RequestInfo {
    pub(crate) trace: Option<u128>,
    pub(crate) message: Option<MessageId>,
    pub(crate) correlation: Option<Arc<str>>,
    /// The deadline that the caller has set by `Prefer: wait`.
    pub(crate) wait: Option<Duration>,
}

impl RequestInfo {
    pub(crate) fn of_call(context: &Context) -> Self {
        Self {
            trace: context.trace.map(|trace| trace.trace_id),
            message: None,
            correlation: context.correlation.clone(),
            wait: context.deadline,
        }
    }

    /// Reads only the ids.
    pub(crate) fn of_headers(headers: &HeaderMap) -> Self {
        let mut info = Self { trace: trace_in(headers), ..Self::default() };
        if tracing::enabled!(target: ACCESS, tracing::Level::INFO) {
            let mut values = headers.get_all("x-correlation-id").iter();
            info.correlation = values.find_map(|value| correlation(value.as_bytes()));
        }
        info
    }

    /// True if the response only ends a short wait of the caller. With `Prefer: wait=0.001`, a healthy route times out.
    pub(super) fn ends_short_wait(&self, status: StatusCode, took: Duration) -> bool {
        matches!(status, StatusCode::SERVICE_UNAVAILABLE | StatusCode::GATEWAY_TIMEOUT)
            && self.wait.is_some_and(|wait| wait < PATIENCE && took + ROUNDING >= wait)
    }
}
