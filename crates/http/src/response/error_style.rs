//! Gives errors the body and the status that the program has chosen.
//!
//! The response of a [`Problem`] has that problem as an extension. The program's body is made from the extension, so
//! nothing reads the problem document that it replaces.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use axum::body::{Body, HttpBody};
use axum::http::header::{CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE};
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::Response;
use serde::Serialize;

use super::problem::{self, Problem};
use super::reconnect::RefusalStream;
use super::sse;

/// The media type of the program's body.
pub(crate) const MEDIA_TYPE: &str = "application/json";

/// What the program has said about the errors of its routes.
#[derive(Clone, Debug)]
pub(crate) struct ErrorStyle {
    /// None if errors are problem documents.
    pub(crate) body: Option<ErrorBody>,
    /// The status of a message with invalid fields.
    pub(crate) invalid_status: StatusCode,
}

/// The program's function from a problem to a body. A response with such a body has it as an extension.
#[derive(Clone)]
pub(crate) struct ErrorBody(Arc<WriteJson>);

type WriteJson = dyn Fn(&Problem) -> serde_json::Result<String> + Send + Sync;

catga_host::debug_fields!(ErrorBody { .. });

impl Default for ErrorStyle {
    fn default() -> Self {
        Self { body: None, invalid_status: StatusCode::BAD_REQUEST }
    }
}

impl ErrorStyle {
    pub(crate) fn is_default(&self) -> bool {
        self.body.is_none() && self.invalid_status == StatusCode::BAD_REQUEST
    }

    /// Gives the chosen status to a problem about the fields of a message.
    pub(crate) fn set_status(&self, problem: Problem) -> Problem {
        if problem.is_about_fields() { problem.with_status(self.invalid_status) } else { problem }
    }

    /// The last event of a stream that fails.
    pub(crate) fn last_event(&self, problem: &Problem) -> String {
        match self.body.as_ref().and_then(|body| body.json(problem)) {
            Some(json) => sse::problem_of_json(&json),
            None => sse::problem(problem),
        }
    }

    /// Applies the status and the body to the response of an axum handler, which has not known them.
    pub(crate) fn apply(&self, response: &mut Response, method: &Method) {
        if let Some(problem) = problem_in(response)
            && problem.is_about_fields()
            && response.status() == problem.status()
        {
            let problem = self.set_status(problem.clone());
            *response.status_mut() = problem.status();
            replace_problem(response, problem);
        }
        if let Some(body) = &self.body {
            body.apply(response, method);
        }
    }
}

impl ErrorBody {
    pub(crate) fn new<B: Serialize>(make: impl Fn(&Problem) -> B + Send + Sync + 'static) -> Self {
        Self(Arc::new(move |problem| serde_json::to_string(&make(problem))))
    }

    /// None if the program's code fails. The client then gets the problem document, which is better than no response.
    #[cold]
    fn json(&self, problem: &Problem) -> Option<String> {
        let error = match catch_unwind(AssertUnwindSafe(|| (self.0)(problem))) {
            Ok(Ok(json)) => return Some(json),
            Ok(Err(error)) => error.to_string(),
            Err(_) => "it has panicked".to_owned(),
        };
        tracing::error!(
            trace_id = problem.trace_id(),
            code = problem.code(),
            error,
            "`Routes::error_body` has failed, so the client gets a problem document"
        );
        None
    }

    /// Replaces the problem document in the response to a request with `method`. Any other response stays as it is.
    pub(crate) fn apply(&self, response: &mut Response, method: &Method) {
        let extensions = response.extensions();
        let stream = extensions.get::<RefusalStream>().copied();
        let has_document = stream.is_some() || has_media_type(response, problem::MEDIA_TYPE);
        if !has_document || extensions.get::<Self>().is_some() {
            return;
        }
        let Some(json) = extensions.get().and_then(|problem| self.json(problem)) else { return };
        match stream {
            Some(stream) => set_body(response, stream.text(&json)),
            None => set_json(response, json, MEDIA_TYPE),
        }
        response.extensions_mut().insert(self.clone());

        // Around a fallback, axum does not remove the body of a response to `HEAD`.
        if method == Method::HEAD {
            let length = std::mem::take(response.body_mut()).size_hint().lower();
            response.headers_mut().insert(CONTENT_LENGTH, length.into());
        }
    }
}

/// The problem that the body of `response` shows. None if a layer has replaced that body, as by a page.
pub(crate) fn problem_in(response: &Response) -> Option<&Problem> {
    let problem = response.extensions().get()?;
    let has_own_body = response.extensions().get::<ErrorBody>().is_some();
    let media_type = if has_own_body { MEDIA_TYPE } else { problem::MEDIA_TYPE };
    has_media_type(response, media_type).then_some(problem)
}

/// The program's body of `response`, if it has one. It is written again, since a layer may have compressed it.
pub(crate) fn own_json_of(response: &Response) -> Option<String> {
    response.extensions().get::<ErrorBody>()?.json(problem_in(response)?)
}

/// Lets `response` show `problem` in place of its former problem, in the same kind of body.
pub(crate) fn replace_problem(response: &mut Response, problem: Problem) {
    match response.extensions().get::<ErrorBody>().and_then(|body| body.json(&problem)) {
        Some(json) => set_json(response, json, MEDIA_TYPE),
        None => set_json(response, problem.to_json(), problem::MEDIA_TYPE),
    }
    response.extensions_mut().insert(problem);
}

fn has_media_type(response: &Response, media_type: &str) -> bool {
    response.headers().get(CONTENT_TYPE).is_some_and(|actual| actual == media_type)
}

fn set_json(response: &mut Response, json: String, media_type: &'static str) {
    set_body(response, json);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
}

fn set_body(response: &mut Response, text: String) {
    // A layer may have compressed the former body.
    response.headers_mut().remove(CONTENT_ENCODING);
    response.headers_mut().remove(CONTENT_LENGTH);
    *response.body_mut() = Body::from(text);
}
