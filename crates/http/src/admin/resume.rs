//! Resumes the sagas, jobs and schedules of a restored backup.

use axum::http::Method;

use super::request::{AdminRequest, AdminRoute, Answer, done};
use crate::openapi::document::BuiltIn;

pub(super) const ROUTES: &[AdminRoute] = &[(RESUME, |request| Box::pin(resume(request)))];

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

async fn resume(request: &mut AdminRequest) -> Answer {
    done(request.checked()?.node.resume_restored().await)
}
