//! The last stage of a request: writes its reply or its problem, adds the common headers, and measures it.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::http::header::ETAG;
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode};
use axum::response::Response;
use catga_vocabulary::{CurrentCall, Decryption, Failure, Fault, FaultCode, Outcome, Report};

use super::exchange::Exchange;
use crate::auth::access::{AccessError, Guard};
use crate::base::forwarded_prefix::add_forwarded_prefix;
use crate::base::invalid::Invalid;
use crate::observer::{Observer, RequestInfo, RouteMetrics};
use crate::openapi::operation::Operation;
use crate::request::body::BodyError;
use crate::request::call_headers::CallHeaders;
use crate::request::coding::CodingError;
use crate::request::preconditions::{self, PreconditionFailed};
use crate::response::error_style::ErrorStyle;
use crate::response::etag::EntityTag;
use crate::response::location::set_location;
use crate::response::page;
use crate::response::problem::{Problem, Rejected};
use crate::response::reply::{VISIBLE, json_bytes, json_response, keep_private, set_position};
use crate::routes::Assembly;

pub(super) struct Responder {
    pub(super) observer: Arc<Observer>,
    guard: Arc<Guard>,
    pub(super) errors: ErrorStyle,
    pub(super) is_command: bool,
    starts_saga: bool,
    has_optional_caller: bool,
    /// True if a reply links to its next page, which a link cannot request with a body.
    is_paged: bool,
}

/// Why a request gets a problem document in place of a reply.
pub(super) enum CallError {
    Access(AccessError),
    Invalid(Vec<Invalid>),
    Body(BodyError),
    Coding(CodingError),
    Precondition(PreconditionFailed),
    Domain(Rejected),
    Fault(Fault),
    AfterSideEffects(Box<Self>),
}

impl Responder {
    pub(super) fn new(operation: &Operation, assembly: &Assembly, guard: Arc<Guard>) -> Self {
        Self {
            observer: assembly.observer.clone(),
            guard,
            errors: assembly.settings.errors.clone(),
            is_command: operation.is_command,
            starts_saga: operation.answer_path.is_some(),
            has_optional_caller: operation.policy.has_optional_caller(),
            is_paged: operation.is_paged && !operation.has_body,
        }
    }

    /// The response for the reply in `exchange`.
    pub(super) async fn reply(
        &self,
        exchange: &dyn Exchange,
        parts: &Parts,
    ) -> Result<Response, CallError> {
        let json = self.encode(exchange).await.map_err(|fault| self.after_handler(fault))?;
        let Some(location) = exchange.location() else {
            if self.is_command {
                return Ok(json_bytes(StatusCode::OK, json));
            }
            let tag = EntityTag::of(&json).with_version(exchange.version());
            preconditions::check_read(&parts.headers, Some(tag))?;
            return Ok(self.query_response(json.into(), tag, parts));
        };
        let mut response = json_bytes(StatusCode::CREATED, json);
        let location = add_forwarded_prefix(location, &parts.headers);
        set_location(&mut response, location);
        Ok(response)
    }

    pub(super) async fn encode(&self, exchange: &dyn Exchange) -> Result<Vec<u8>, Fault> {
        let mut decryption = Decryption::default();
        let mut json = decryption.serialize(|| exchange.reply_json())?;
        // Only a reply with personal data is serialized again.
        while self.observer.node.load_people(&mut decryption).await? {
            json = decryption.serialize(|| exchange.reply_json())?;
        }
        Ok(json)
    }

    /// The reply to a query with its entity tag, or 304 if the client has it.
    pub(super) fn query_response(&self, json: Bytes, tag: EntityTag, request: &Parts) -> Response {
        let cursors = if self.is_paged { page::Cursors::of(&json) } else { None };
        let mut response = if tag.is_known_to(&request.headers) {
            json_response(StatusCode::NOT_MODIFIED, Bytes::new())
        } else {
            json_response(StatusCode::OK, json)
        };
        response.headers_mut().insert(ETAG, tag.header());
        if let Some(cursors) = cursors {
            cursors.link(&mut response, &request.uri);
        }
        response
    }

    /// Writes the problem if there is one, adds the headers of every response, and measures the request.
    pub(super) fn finish(
        &self,
        answered: Result<Response, CallError>,
        headers: &CallHeaders,
        report: Option<Report>,
        metrics: &RouteMetrics,
        started: Duration,
    ) -> Response {
        let node = &self.observer.node;
        // Only a saga or a handler with a transaction has a report, and only such a command runs once per key.
        let is_repeatable = headers.has_key() && report.is_some();
        let mut info = RequestInfo::of_call(headers.context());
        let mut response = answered.unwrap_or_else(|error| {
            let trace = *info.trace.get_or_insert_with(|| self.observer.new_trace());
            // Within the call, the log line of a fault gets the correlation id.
            let mut call = CurrentCall::of(headers.context());
            call.enter(|| self.problem(error, is_repeatable, trace)).into_response()
        });
        let recorded = report.as_ref().and_then(|report| report.position);
        set_position(&mut response, recorded.unwrap_or_else(|| node.position()));
        if recorded.is_some() && report.as_ref().is_some_and(|report| !report.visible) {
            response.headers_mut().insert(VISIBLE, HeaderValue::from_static("false"));
        }
        if let Some(applied) = headers.preference_applied() {
            response.headers_mut().insert("preference-applied", applied);
        }
        if headers.context().principal.is_some() || self.guard.is_for_operators() {
            keep_private(&mut response);
        }
        if self.has_optional_caller {
            self.guard.access.vary_by_credential(&mut response);
        }
        self.guard.name_schemes(&mut response);
        info.message = report.map(|report| report.message_id);
        metrics.record(&mut response, started, &info);
        response
    }

    /// `is_repeatable` tells whether a retry is the same command.
    #[cold]
    pub(super) fn problem(&self, error: CallError, is_repeatable: bool, trace: u128) -> Problem {
        match error {
            CallError::Access(error) => error.problem(trace),
            CallError::Invalid(errors) => self.errors.set_status(Problem::invalid(errors, trace)),
            CallError::Body(error) => error.problem(trace),
            CallError::Coding(error) => error.problem(trace),
            CallError::Precondition(failed) => failed.problem(trace),
            // The saga's steps have run, and their compensations may still be pending.
            CallError::Domain(error) if self.starts_saga => {
                Problem::rejection(&error, trace).with_unknown_outcome()
            }
            CallError::Domain(error) => Problem::rejection(&error, trace),
            CallError::Fault(fault) => {
                self.errors.set_status(self.guard.problem(&fault, is_repeatable, trace))
            }
            CallError::AfterSideEffects(error) => {
                self.problem(*error, is_repeatable, trace).with_unknown_outcome()
            }
        }
    }

    /// The panic may come after the handler, from the program's code for the reply or the location.
    #[cold]
    pub(super) fn panicked(&self, panic: String) -> CallError {
        self.after_handler(Fault::new(FaultCode::Panicked, panic))
    }

    /// Marks the outcome of a command as unknown, since its handler may have run.
    #[cold]
    fn after_handler(&self, fault: Fault) -> CallError {
        if self.is_command { CallError::in_doubt(fault) } else { fault.into() }
    }
}

impl CallError {
    /// A fault after which the command may have run.
    pub(super) fn in_doubt(fault: Fault) -> Self {
        Self::Fault(fault.with_outcome(Outcome::Unknown))
    }
}

impl From<Fault> for CallError {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}

impl From<Failure<Rejected>> for CallError {
    fn from(failure: Failure<Rejected>) -> Self {
        match failure {
            Failure::Domain(error) => Self::Domain(error),
            Failure::Fault(fault) => Self::Fault(fault),
        }
    }
}

impl From<AccessError> for CallError {
    fn from(error: AccessError) -> Self {
        Self::Access(error)
    }
}

impl From<PreconditionFailed> for CallError {
    fn from(failed: PreconditionFailed) -> Self {
        Self::Precondition(failed)
    }
}
