//! Turns faults, rejections and invalid requests into responses with problem details.

pub(crate) mod fault_status;

use std::fmt;
use std::time::Duration;

use axum::body::Body;
use axum::http::header::{
    ACCEPT_ENCODING, CONTENT_TYPE, RETRY_AFTER, SET_COOKIE, WWW_AUTHENTICATE,
};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use catga_telemetry::FaultTexts;
use catga_vocabulary::{
    Context, DomainError, Failure, Fault, FaultCode, FieldFault, Outcome, RejectionKind,
};
use serde::Serialize;

use crate::base::invalid::Invalid;
use crate::response::side_effects;

/// The media type of a problem document.
pub(crate) const MEDIA_TYPE: &str = "application/problem+json";

/// The `WWW-Authenticate` of a 401 that names no reason.
pub(crate) const DEFAULT_CHALLENGE: HeaderValue = HeaderValue::from_static("Bearer");

/// The supported content codings, as `Accept-Encoding` lists them.
pub(crate) const CODINGS: &str = "gzip, deflate";

/// The code of the problem whose response has `Accept-Encoding`.
pub(crate) const UNSUPPORTED_CODING: &str = "unsupported-encoding";

tokio::task_local! {
    /// That of the node which serves the request. A handler converts a fault by `?`, which cannot pass it.
    pub(crate) static FAULT_TEXTS: FaultTexts;
}

/// An error response: problem details (RFC 9457).
///
/// An axum handler that returns it responds like a message route. `?` converts a failure or a fault.
/// [`Routes::error_body`](crate::Routes::error_body) makes another body from it.
///
/// A fault may quote a statement or the data of another caller. So `?` replaces its text by a general sentence, unless
/// the fault is about the request itself. To show the text of a nested call's fault, return a rejection or a new fault.
///
/// # Example
/// ```
/// use catga::axum::http::StatusCode;
/// use catga::http::Problem;
///
/// async fn export() -> Result<String, Problem> {
///     Err(Problem::of(StatusCode::CONFLICT, "export.running", "an export is running; try again later"))
/// }
/// ```
#[derive(Clone)]
pub struct Problem {
    status: StatusCode,
    /// For `Retry-After`.
    retry_after_s: u64,
    /// For `WWW-Authenticate`.
    challenge: Option<HeaderValue>,
    /// For `Set-Cookie`.
    cookies: Box<[HeaderValue]>,
    body: Box<ProblemBody>,
    /// The text of a server error, which only operators may see.
    cause: Option<Box<str>>,
}

catga_host::debug_fields!(Problem { status, body, .. });

/// Problem details (RFC 9457): why a request failed.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema), schema(as = Problem))]
#[serde(rename_all = "camelCase")]
pub(crate) struct ProblemBody {
    /// The kind of problem: `urn:catga:fault:…` for an error of the framework, `urn:catga:refusal:…` for a
    /// rejection by the service.
    #[cfg_attr(test, schema(example = "urn:catga:refusal:order.not-found"))]
    r#type: String,
    /// The kind of problem in words.
    title: String,
    /// The HTTP status.
    status: u16,
    /// What happened, and what to do.
    detail: String,
    /// The stable code of the kind of problem.
    code: &'static str,
    /// `not-executed`: this request certainly had no effect. `unknown`: it may have had one. An earlier
    /// request with the same key may have had one in either case.
    #[cfg_attr(test, schema(example = "not-executed"))]
    outcome: &'static str,
    /// True if the same request may succeed later, and a retry repeats no effect.
    retryable: bool,
    /// The trace id under which the node has logged the request.
    trace_id: String,
    /// Each invalid part of the request, if that is the problem.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    errors: Vec<Invalid>,
}

/// What a response tells of a domain error.
pub(crate) struct Rejected {
    kind: RejectionKind,
    code: &'static str,
    pub(crate) text: String,
    is_transient: bool,
}

impl Rejected {
    #[cold]
    pub(crate) fn of(error: &impl DomainError) -> Self {
        let kind = error.kind();
        let code = error.code();
        Self { kind, code, text: error.to_string(), is_transient: error.is_transient() }
    }
}

impl Problem {
    /// A rejection by the program, with a stable `code` for clients and a `detail` for people. Its outcome is
    /// `not-executed`, unless the request has had a side effect, such as a command.
    pub fn of(status: StatusCode, code: &'static str, detail: &str) -> Self {
        let mut problem = Self::new(status, code, detail, current_trace());
        problem.body.r#type = format!("urn:catga:refusal:{code}");
        problem
    }

    /// For a request that has had a side effect, which a retry would repeat.
    pub(crate) fn with_unknown_outcome(mut self) -> Self {
        self.body.retryable &= self.body.outcome == "unknown";
        self.status = side_effects::unrepeated(self.status);
        self.body.outcome = "unknown";
        self.body.status = self.status.as_u16();
        self
    }

    /// True if the request was readable, and only the fields of its message are wrong.
    pub(crate) fn is_about_fields(&self) -> bool {
        let errors = &self.body.errors;
        self.status == StatusCode::BAD_REQUEST
            && !errors.is_empty()
            && errors.iter().all(|error| !error.is_malformed)
    }

    pub(crate) fn with_status(mut self, status: StatusCode) -> Self {
        self.status = status;
        self.body.status = status.as_u16();
        self
    }

    /// As [`fault`](Self::fault), for a client that is no operator: the text stays in the log, unless it is about the
    /// request.
    #[cold]
    pub(crate) fn fault_for_caller(fault: &Fault, has_key: bool, trace: u128) -> Self {
        let mut problem = Self::fault(fault, has_key, trace);
        let Some(detail) = fault.text_for_callers() else { return problem };
        problem.body.errors.clear();
        if problem.body.detail == fault.message() {
            let trace_id = &problem.body.trace_id;
            let shown = logged(fault);
            // An overload or an outage fails all requests, and `/health` reports it.
            if fault.is_retryable() {
                tracing::debug!(trace_id, fault = %shown, "a request failed");
            } else {
                tracing::info!(trace_id, fault = %shown, "a request failed");
            }
            problem.body.detail = detail;
        }
        problem
    }

    /// A fault of the framework with its text, unless that is of a panic, a bug or a failed saga. `has_key` tells whether a retry is the same command.
    #[cold]
    pub(crate) fn fault(fault: &Fault, has_key: bool, trace: u128) -> Self {
        let status = fault_status::of_fault(fault);
        let unknown = fault.outcome() == Outcome::Unknown;
        let mut problem = Self::new(status, fault.code().as_str(), fault.message(), trace);
        problem.body.outcome = if unknown { "unknown" } else { "not-executed" };
        problem.body.retryable = fault.is_retryable() && (has_key || !unknown);
        problem = problem.retry_after(fault.retry_after().unwrap_or_default());
        let fields = fault.fields().iter();
        problem.body.errors =
            fields.map(|fault| Invalid::field(&fault.field, &fault.what)).collect();
        if let FaultCode::Panicked
        | FaultCode::Unreadable
        | FaultCode::StorageFailed
        | FaultCode::Internal = fault.code()
        {
            let fault = logged(fault);
            tracing::error!(trace_id = problem.body.trace_id, %fault, "a request failed");
            // The text of a panic or a bug may contain secrets.
            let effect = if unknown { " and the request may have had its effect" } else { "" };
            problem.body.detail =
                format!("the node failed{effect}; its log has the reason under this trace id");
        }
        if fault.code() == FaultCode::SagaFailed {
            tracing::warn!(trace_id = problem.body.trace_id, %fault, "a saga failed");
            // The original message may contain the text of any fault, and the names of steps.
            "the saga has failed and compensates its steps; `sagas show` prints an operator the reason"
                .clone_into(&mut problem.body.detail);
        }
        problem
    }

    /// A rejection by the service.
    #[cold]
    pub(crate) fn rejection(error: &Rejected, trace: u128) -> Self {
        let status = fault_status::of_domain_error(error.kind);
        let mut problem = Self::new(status, error.code, &error.text, trace);
        problem.body.r#type = format!("urn:catga:refusal:{}", error.code);
        problem.body.retryable = error.is_transient;
        problem
    }

    /// A request with invalid parts.
    #[cold]
    pub(crate) fn invalid(errors: Vec<Invalid>, trace: u128) -> Self {
        let code = FaultCode::InvalidMessage.as_str();
        let detail: Vec<_> = errors.iter().map(Invalid::sentence).collect();
        let mut problem = Self::new(StatusCode::BAD_REQUEST, code, &detail.join("; "), trace);
        problem.body.errors = errors;
        problem
    }

    /// Creates a `not-executed`, non-retryable problem of the framework.
    #[cold]
    pub(crate) fn new(status: StatusCode, code: &'static str, detail: &str, trace: u128) -> Self {
        Self {
            status,
            retry_after_s: 1,
            challenge: None,
            cookies: Box::default(),
            cause: status.is_server_error().then(|| detail.into()),
            body: Box::new(ProblemBody {
                r#type: format!("urn:catga:fault:{code}"),
                title: title(code),
                status: status.as_u16(),
                detail: detail.to_owned(),
                code,
                outcome: "not-executed",
                retryable: false,
                trace_id: format!("{trace:032x}"),
                errors: Vec::new(),
            }),
        }
    }

    pub(crate) fn retry_after(mut self, time: Duration) -> Self {
        self.retry_after_s = (time.as_nanos().div_ceil(1_000_000_000) as u64).max(1);
        self
    }

    pub(crate) fn challenge(self, challenge: HeaderValue) -> Self {
        Self { challenge: Some(challenge), ..self }
    }

    pub(crate) fn set_cookies(self, lines: Vec<HeaderValue>) -> Self {
        Self { cookies: lines.into(), ..self }
    }

    /// Marks the problem as temporary.
    pub(crate) fn retryable(mut self) -> Self {
        self.body.retryable = true;
        self
    }

    /// The code of a server error, and its text for operators.
    pub(crate) fn cause(&self) -> Option<(&'static str, &str)> {
        Some((self.body.code, self.cause.as_deref()?))
    }

    pub(crate) fn to_json(&self) -> String {
        serde_json::to_string(&self.body).expect("a problem can be written as JSON")
    }

    pub(crate) fn into_response(self) -> Response {
        let mut response = Response::new(Body::from(self.to_json()));
        *response.status_mut() = self.status;
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
        if self.status == StatusCode::SERVICE_UNAVAILABLE
            || self.status == StatusCode::TOO_MANY_REQUESTS
        {
            headers.insert(RETRY_AFTER, HeaderValue::from(self.retry_after_s));
        }
        if let Some(challenge) = self.challenge.clone() {
            headers.insert(WWW_AUTHENTICATE, challenge);
        } else if self.status == StatusCode::UNAUTHORIZED {
            headers.insert(WWW_AUTHENTICATE, DEFAULT_CHALLENGE);
        }
        for line in &self.cookies {
            headers.append(SET_COOKIE, line.clone());
        }
        if self.body.code == UNSUPPORTED_CODING {
            // On no other 415: it distinguishes codings from media types (RFC 9110, 12.5.3).
            headers.insert(ACCEPT_ENCODING, HeaderValue::from_static(CODINGS));
        }
        // For `side_effects::correct`, for the program's `ErrorBody`, and for the observer.
        response.extensions_mut().insert(self);
        response
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        Self::into_response(self)
    }
}

impl From<Fault> for Problem {
    fn from(fault: Fault) -> Self {
        Self::fault_for_caller(&fault, false, current_trace())
    }
}

impl<E: DomainError> From<Failure<E>> for Problem {
    fn from(failure: Failure<E>) -> Self {
        match failure {
            Failure::Domain(error) => Self::rejection(&Rejected::of(&error), current_trace()),
            Failure::Fault(fault) => fault.into(),
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.body.code, self.body.detail)
    }
}

impl std::error::Error for Problem {}

fn logged(fault: &Fault) -> Fault {
    FAULT_TEXTS.try_with(|texts| *texts).unwrap_or_default().logged(fault)
}

/// The trace id of the current call, or a random one.
pub(crate) fn current_trace() -> u128 {
    Context::current().trace.map_or_else(
        || {
            let mut random = [0; 16];
            // Without randomness the id is zero, and the problem is still reported.
            let _ = getrandom::fill(&mut random);
            u128::from_le_bytes(random)
        },
        |trace| trace.trace_id,
    )
}

/// Converts a code to a title: `order.not-found` becomes `Order not found`.
fn title(code: &str) -> String {
    let mut title = code.replace(['.', '-', '_'], " ");
    if let Some(first) = title.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    title
}

impl Problem {
    /// The status of the response.
    #[must_use]
    pub fn status(&self) -> StatusCode {
        self.status
    }

    /// The stable code of the rejection or the fault, such as `order.not-found` or `overloaded`.
    #[must_use]
    pub fn code(&self) -> &'static str {
        self.body.code
    }

    /// What happened, for people. It lacks what callers must not see, such as the text of a panic.
    #[must_use]
    pub fn detail(&self) -> &str {
        &self.body.detail
    }

    /// Each invalid field of the message, and what is wrong with it. An invalid header is only in
    /// [`messages`](Self::messages).
    #[must_use]
    pub fn field_errors(&self) -> Vec<FieldFault> {
        let of_field = |error: &Invalid| {
            Some(FieldFault { field: error.field.clone()?, what: error.detail.clone() })
        };
        self.body.errors.iter().filter_map(of_field).collect()
    }

    /// The sentences to show to a person: one for each invalid part of the request, such as `title: is required`.
    /// Any other problem has one, its [`detail`](Self::detail).
    ///
    /// ```
    /// use catga::axum::http::StatusCode;
    /// use catga::http::Problem;
    ///
    /// let problem = Problem::of(StatusCode::CONFLICT, "export.running", "an export is running");
    /// assert_eq!(problem.messages(), ["an export is running"]);
    /// ```
    #[must_use]
    pub fn messages(&self) -> Vec<String> {
        if self.body.errors.is_empty() {
            return vec![self.body.detail.clone()];
        }
        self.body.errors.iter().map(Invalid::sentence).collect()
    }

    /// True if the same request may succeed later, and a retry repeats no effect.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        self.body.retryable
    }

    /// Whether this request may have had an effect.
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        if self.body.outcome == "unknown" { Outcome::Unknown } else { Outcome::NotExecuted }
    }

    /// The trace id under which the node has logged the request: 32 hexadecimal digits.
    #[must_use]
    pub fn trace_id(&self) -> &str {
        &self.body.trace_id
    }
}
