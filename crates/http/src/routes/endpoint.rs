//! Serves one route: admits the caller, builds the message, calls the node, and writes the response.

mod guest;
mod live;
mod reading;
mod saga;
mod stream_check;
mod versions;

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::http::header::ETAG;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::Response;
use catga_core::{
    Answer, CatchPanic, Decryption, Failure, Fault, FaultCode, Outcome, Report, SideEffects,
};
use catga_runtime::RouteKeys;

pub(crate) use self::stream_check::{Doubt, ReplyCheck, StreamCheck};
pub(crate) use self::versions::Versions;
use crate::auth::access::{AccessError, AdmittedClient, CallerFields, Guard, may_be_forged};
use crate::auth::exposures::Exposure;
use crate::auth::principal::PrincipalReader;
use crate::request::body;
use crate::request::body::BodyError;
use crate::request::call_headers::CallHeaders;
use crate::request::coding;
use crate::request::coding::CodingError;
use crate::request::dispatch::Dispatch;
use crate::request::forwarded_prefix::add_forwarded_prefix;
use crate::request::invalid::Invalid;
use crate::request::preconditions::{self, PreconditionFailed};
use crate::response::etag::EntityTag;
use crate::response::location::set_location;
use crate::response::page;
use crate::response::problem::Problem;
use crate::response::reply::{VISIBLE, json_bytes, keep_private, set_position, to_json};
use crate::response::saga_accepted::accepted;
use crate::response::streams::StreamLimiter;
use crate::routes::Assembly;
use crate::routes::fields::Fields;
use crate::routes::operation::Operation;
use crate::routes::route_path::without_names;
use crate::server::observer::{Observer, RouteMetrics};

/// Derives the `Location` of what a command created from its reply.
pub(crate) type Location<M> =
    Box<dyn Fn(&<M as catga_core::Request>::Reply) -> String + Send + Sync>;

/// Serves one message at one path: reads it from the request, calls its handler and writes the response.
pub(crate) struct Endpoint<M: catga_core::Request> {
    observer: Arc<Observer>,
    metrics: RouteMetrics,
    created: Option<Location<M>>,
    versions: Versions<M>,
    fields: Arc<Fields>,
    /// The required fields, if the message is an object of fields.
    required: Option<Vec<String>>,
    has_path_params: bool,
    ignores_unknown_fields: bool,
    body_wait: Duration,
    principal: Option<PrincipalReader>,
    guard: Arc<Guard>,
    caller_fields: CallerFields,
    is_paged: bool,
    key_retention: Option<Duration>,
    /// Set for a command.
    keys: Option<RouteKeys>,
    /// Set if the query is live.
    streams: Option<Arc<StreamLimiter>>,
    /// Set if the handler is a saga.
    pub(crate) saga: Option<AnswerRoute>,
}

/// The route at which the callers of a saga fetch its answer.
pub(crate) struct AnswerRoute {
    pub(crate) path: String,
    pub(crate) metrics: RouteMetrics,
    /// Omits the route's rate limit, since fetching the answer starts no saga.
    guard: Guard,
}

/// Why a request gets a problem document in place of a reply.
enum CallError<E> {
    Access(AccessError),
    Invalid(Vec<Invalid>),
    Body(BodyError),
    Coding(CodingError),
    Precondition(PreconditionFailed),
    Domain(E),
    Fault(Fault),
    AfterSideEffects(Box<Self>),
}

impl<E> From<Failure<E>> for CallError<E> {
    fn from(failure: Failure<E>) -> Self {
        match failure {
            Failure::Domain(error) => Self::Domain(error),
            Failure::Fault(fault) => Self::Fault(fault),
        }
    }
}

impl<E> From<AccessError> for CallError<E> {
    fn from(error: AccessError) -> Self {
        Self::Access(error)
    }
}

impl<E> From<PreconditionFailed> for CallError<E> {
    fn from(failed: PreconditionFailed) -> Self {
        Self::Precondition(failed)
    }
}

impl<M: catga_core::Request> Endpoint<M> {
    pub(crate) fn new(
        operation: &Operation,
        (created, versions): (Option<Location<M>>, Versions<M>),
        assembly: &Assembly,
    ) -> Self {
        let Assembly { node, title, observer, access, settings, .. } = assembly;
        let Operation { method, path, policy, .. } = operation;
        let usual = if created.is_some() { StatusCode::CREATED } else { StatusCode::OK };
        let guard = || Guard::new(access, policy.audience()).needing(M::NAME, &policy.grants);
        Self {
            observer: observer.clone(),
            metrics: observer.route(method, path, usual),
            created,
            versions,
            fields: operation.fields.clone(),
            required: operation.required(),
            has_path_params: !operation.path_params().is_empty(),
            ignores_unknown_fields: operation.ignores_unknown_fields,
            body_wait: settings.body_wait,
            principal: settings.principal.clone(),
            guard: Arc::new(guard().limited_to(policy.rate)),
            caller_fields: policy.fields.clone(),
            is_paged: operation.is_paged,
            key_retention: operation.key_retention,
            keys: operation.is_command.then(|| {
                RouteKeys::new(node, &format!("{title}\n{method} {}", without_names(path)), M::NAME)
            }),
            streams: operation.is_live.then(|| assembly.streams()),
            saga: operation.answer_path.clone().map(|path| AnswerRoute {
                metrics: observer.route(&Method::GET, &path, StatusCode::ACCEPTED),
                path,
                guard: guard(),
            }),
        }
    }

    pub(crate) async fn call<D: Dispatch<M>>(&self, request: Request) -> Response {
        let started = self.observer.node.host().now();
        let (mut parts, body) = request.into_parts();
        let mut headers = CallHeaders::read(&parts.headers, D::IS_COMMAND);
        let span = self.observer.open_span(&mut headers, started);
        let mut report = None;
        let answered = self.answer::<D>(&mut parts, body, &mut headers, &mut report);
        let (answered, effects) = SideEffects::of(CatchPanic::new(answered)).await;
        let answered = answered.unwrap_or_else(|panic| {
            // The panic may come after the handler, from the program's code for the reply or the location.
            let fault = Fault::new(FaultCode::Panicked, panic);
            Err(CallError::Fault(after_handler::<M, D>(fault)))
        });
        let answered = answered.map_err(|error| match D::IS_COMMAND && effects > 0 {
            true => CallError::AfterSideEffects(Box::new(error)),
            false => error,
        });
        let response = self.finish(answered, &headers, report, &self.metrics, started);
        if let Some(span) = span {
            self.metrics.end_span(*span, response.status(), started);
        }
        response
    }

    /// Writes the problem if there is one, adds the headers of every response, and measures the request.
    fn finish(
        &self,
        answered: Result<Response, CallError<M::Error>>,
        headers: &CallHeaders,
        report: Option<Report>,
        metrics: &RouteMetrics,
        started: Duration,
    ) -> Response {
        let node = &self.observer.node;
        // Only a saga or a handler with a transaction has a report, and only such a command runs once per key.
        let is_repeatable = headers.has_key() && report.is_some();
        let mut trace = headers.trace_id();
        let mut response = answered.unwrap_or_else(|error| {
            let trace = *trace.get_or_insert_with(|| self.observer.new_trace());
            self.problem(error, is_repeatable, trace).into_response()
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
        let id = report.map(|report| report.message_id);
        metrics.record(&mut response, started, trace, id);
        response
    }

    async fn answer<D: Dispatch<M>>(
        &self,
        parts: &mut Parts,
        body: Body,
        headers: &mut CallHeaders,
        report: &mut Option<Report>,
    ) -> Result<Response, CallError<M::Error>> {
        let admitted = self.admit(&self.guard, parts, headers).await?;
        if D::IS_COMMAND && headers.is_conditional && self.versions.field().is_none() {
            preconditions::refuse_all(&parts.headers)?;
        }
        let keys = self.keys.as_ref().filter(|_| headers.has_key());
        if self.saga.is_some() {
            headers.allow_async();
            headers.generate_saga_key().map_err(CallError::Fault)?;
        }
        let node = &self.observer.node;
        let mut body = if D::IS_COMMAND {
            body::read(node, &parts.headers, headers.sends_json, body, self.body_wait)
                .await
                .map_err(CallError::Body)?
        } else {
            bytes::Bytes::new()
        };
        if headers.is_encoded {
            let limit = node.limits().command_bytes;
            body = coding::decode(&parts.headers, body, limit).map_err(CallError::Coding)?;
        }
        let invalid = std::mem::take(&mut headers.invalid);
        let message = self.message::<D>(parts, &body, &admitted, invalid).await?;
        headers.set_key_retention(self.key_retention);
        if let Some(keys) = keys {
            keys.admit(headers.context()).await.map_err(CallError::Fault)?;
        }
        let is_named = headers.context().principal.is_some();
        let replied = if self.has_guests() && !is_named && headers.has_key() {
            Box::pin(self.call_as_guest::<D>(message, headers)).await.map_err(CallError::Fault)?
        } else {
            D::call(node, message, headers).await
        };
        if self.has_guests() && is_named && may_be_forged(parts, || false) {
            self.guard.access.report(Exposure::CrossSite(M::NAME));
        }
        *report = replied.report;
        let is_running = saga::fault_code(&replied.answer) == Some(FaultCode::SagaRunning);
        if let Some(keys) = keys
            && replied.report.is_some_and(|it| is_running || it.position.is_some())
        {
            keys.note(headers.context()).await;
        }
        if let (Some(route), Some(report)) = (&self.saga, report)
            && is_running
        {
            let generated = || node.sagas().key_of_call(report.message_id).into();
            let key = headers.context().key.clone().unwrap_or_else(generated);
            return accepted(&route.path, &key, parts).map_err(CallError::Fault);
        }
        if headers.is_conditional {
            self.versions.check_answer(&replied.answer)?;
        }
        self.respond::<D>(replied.answer, parts).await
    }

    /// Authenticates and authorizes the request, and sets the caller of the call.
    async fn admit(
        &self,
        guard: &Guard,
        parts: &Parts,
        headers: &mut CallHeaders,
    ) -> Result<AdmittedClient, CallError<M::Error>> {
        let admitted = match guard.is_idle() {
            true => AdmittedClient::Anonymous,
            // Boxed, so that it does not enlarge the future of a server without callers.
            false => Box::pin(guard.admit(parts)).await?,
        };
        headers.set_admitted(&admitted, &guard.access);
        if let Some(principal) = &self.principal {
            headers.set_principal(principal.read(&parts.headers));
        }
        Ok(admitted)
    }

    async fn respond<D: Dispatch<M>>(
        &self,
        answer: Answer<M::Reply, M::Error>,
        parts: &Parts,
    ) -> Result<Response, CallError<M::Error>> {
        let reply = answer?;
        let failed = |fault| CallError::Fault(after_handler::<M, D>(fault));
        let json = self.encode(&reply).await.map_err(failed)?;
        let Some(location) = &self.created else {
            if D::IS_COMMAND {
                return Ok(json_bytes(StatusCode::OK, json));
            }
            let tag = self.versions.tag(&reply, &json);
            preconditions::check_read(&parts.headers, Some(tag))?;
            return Ok(self.query_response(json, tag, parts));
        };
        let mut response = json_bytes(StatusCode::CREATED, json);
        let location = add_forwarded_prefix(location(&reply), &parts.headers);
        set_location(&mut response, location);
        Ok(response)
    }

    async fn encode(&self, reply: &M::Reply) -> Result<Vec<u8>, Fault> {
        let mut decryption = Decryption::default();
        let mut json = decryption.serialize(|| to_json(reply))?;
        // Only a reply with personal data is serialized again.
        while self.observer.node.load_people(&mut decryption).await? {
            json = decryption.serialize(|| to_json(reply))?;
        }
        Ok(json)
    }

    /// The reply to a query with its entity tag, or 304 if the client has it.
    fn query_response(&self, json: Vec<u8>, tag: EntityTag, request: &Parts) -> Response {
        let next = if self.is_paged { page::next_in(&json) } else { None };
        let mut response = match tag.is_known_to(&request.headers) {
            true => json_bytes(StatusCode::NOT_MODIFIED, Vec::new()),
            false => json_bytes(StatusCode::OK, json),
        };
        response.headers_mut().insert(ETAG, tag.header());
        if let Some(next) = next {
            page::link_next(&mut response, &request.uri, &next);
        }
        response
    }

    /// `is_repeatable` tells whether a retry is the same command.
    #[cold]
    fn problem(&self, error: CallError<M::Error>, is_repeatable: bool, trace: u128) -> Problem {
        match error {
            CallError::Access(error) => error.problem(trace),
            CallError::Invalid(errors) => Problem::invalid(errors, trace),
            CallError::Body(error) => error.problem(trace),
            CallError::Coding(error) => error.problem(trace),
            CallError::Precondition(failed) => failed.problem(trace),
            // The saga's steps have run, and their compensations may still be pending.
            CallError::Domain(error) if self.saga.is_some() => {
                Problem::rejection(&error, trace).with_unknown_outcome()
            }
            CallError::Domain(error) => Problem::rejection(&error, trace),
            CallError::Fault(fault) => self.guard.problem(&fault, is_repeatable, trace),
            CallError::AfterSideEffects(error) => {
                self.problem(*error, is_repeatable, trace).with_unknown_outcome()
            }
        }
    }
}

/// Marks the outcome of a command as unknown, since its handler may have run.
#[cold]
fn after_handler<M: catga_core::Request, D: Dispatch<M>>(fault: Fault) -> Fault {
    if D::IS_COMMAND { fault.with_outcome(Outcome::Unknown) } else { fault }
}
