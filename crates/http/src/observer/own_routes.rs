//! Continues the trace and the correlation id of a request in the axum routes of the program.

use std::sync::Arc;

use axum::extract::{MatchedPath, Request};
use axum::response::Response;
use catga_vocabulary::{Context, CurrentCall};

use super::Observer;
use crate::base::middleware::Next;
use crate::base::trace::RequestTrace;
use crate::request::call_headers::CallHeaders;

/// Gives the request a span, which the spans and the messages of its handler inherit.
pub(crate) async fn trace(observer: Arc<Observer>, mut request: Request, next: Next) -> Response {
    let started = observer.node.host().now();
    let mut headers = CallHeaders::read(request.headers(), false);
    let span = observer.open_span(&mut headers, started);
    let correlation = headers.context().correlation.clone();
    if correlation.is_none() && headers.context().trace.is_none() {
        return next.run(request).await;
    }
    let mut context = Context::current();
    context.correlation = correlation.or(context.correlation);
    let Some(trace) = headers.context().trace else {
        return CurrentCall::of(&context).scope(next.run(request)).await;
    };
    context.trace = Some(trace);
    context.trace_state.clone_from(&headers.context().trace_state);
    let method = request.method().clone();
    let path = request.extensions().get::<MatchedPath>().cloned();
    request.extensions_mut().insert(RequestTrace(trace));
    let mut response = CurrentCall::of(&context).scope(next.run(request)).await;
    response.extensions_mut().insert(RequestTrace(trace));
    if let Some(span) = span {
        let path = path.as_ref().map_or("none", MatchedPath::as_str);
        let status = response.status();
        observer.route(&method, path, status).end_span(*span, status, started);
    }
    response
}
