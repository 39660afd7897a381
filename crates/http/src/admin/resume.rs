//! Resumes the sagas, sends and schedules of a restored backup.

use axum::http::Method;
use axum::response::Response;

use super::AdminState;
use super::request::AdminRequest;
use crate::base::handler::{Handler, handler};
use crate::openapi::document::BuiltIn;

/// The OpenAPI description and the handler.
pub(super) fn route() -> (BuiltIn, Handler<AdminState>) {
    (RESUME, handler(resume))
}

const RESUME: BuiltIn = BuiltIn {
    method: Method::POST,
    path: "/cluster/resume",
    name: "ResumeRestored",
    summary: "Lets the sagas, sends and schedules of a restored backup run",
    role: None,
    status: "204",
    answer: "The request is recorded",
    ..BuiltIn::FOR_OPERATORS
};

async fn resume(request: AdminRequest) -> Response {
    request.recorded(request.node.resume_restored()).await
}
