//! Resumes the sagas, sends and schedules of a restored backup.

use axum::extract::{Request, State};
use axum::http::Method;
use axum::response::Response;
use axum::routing::{MethodRouter, post};

use super::AdminState;
use super::request::recorded;
use crate::openapi::document::BuiltIn;

/// The OpenAPI description and the handler.
pub(super) fn route() -> (BuiltIn, MethodRouter<AdminState>) {
    (RESUME, post(resume))
}

const RESUME: BuiltIn = BuiltIn {
    method: Method::POST,
    path: "/cluster/resume",
    name: "ResumeRestored",
    summary: "Lets the sagas, sends and schedules of a restored backup run",
    for_operators: true,
    params: &[],
    query: &[],
    takes_body: false,
    status: "204",
    answer: "The request is recorded",
    reply: None,
};

async fn resume(State(state): State<AdminState>, request: Request) -> Response {
    let (trace, query) = state.trace_and_query(request);
    let result = async {
        query.finish()?;
        Ok(state.node.resume_restored().await?)
    };
    recorded(result.await, trace)
}
