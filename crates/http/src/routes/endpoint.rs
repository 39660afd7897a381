//! Serves one route: admits the caller, builds the message, calls the node, and writes the response.
//!
//! It is compiled once for all routes. An [`Exchange`] does what depends on the type of the message.

#![warn(clippy::too_many_lines)]

mod call;
mod cookie;
mod exchange;
mod live;
mod read;
mod respond;
mod saga;
mod stream_check;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::http::header::ETAG;
use axum::http::request::Parts;
use axum::http::{Extensions, HeaderValue, Method, StatusCode, Uri};
use axum::response::Response;
use catga_runtime::RouteKeys;
use catga_vocabulary::key_owners::{GUEST, OF_CLIENT};
use catga_vocabulary::{
    CatchPanic, CurrentCall, Decryption, Failure, Fault, FaultCode, Outcome, Report, SideEffects,
};

use self::call::if_recorded;
pub(crate) use self::cookie::call_with_cookie;
use self::exchange::Exchange;
pub(crate) use self::exchange::{Exchanges, Typed};
use self::respond::CallError;
pub(crate) use self::stream_check::{ReplyCheck, StreamCheck};
use crate::auth::access::{AdmittedClient, CallerFields, Guard};
use crate::auth::principal::PrincipalReader;
use crate::auth::session_cookie::CookieChange;
use crate::base::forwarded_prefix::{add_forwarded_prefix, prefix_headers};
use crate::observer::pending::PendingRequest;
use crate::observer::{Observer, RequestInfo, RouteMetrics};
use crate::openapi::job_name::JobName;
use crate::openapi::operation::Operation;
use crate::openapi::route_path::without_names;
use crate::request::body;
use crate::request::call_headers::CallHeaders;
use crate::request::coding;
use crate::request::fields::Fields;
use crate::request::preconditions;
use crate::response::error_style::ErrorStyle;
use crate::response::etag::EntityTag;
use crate::response::location::set_location;
use crate::response::page;
use crate::response::problem::Problem;
use crate::response::reply::{VISIBLE, json_bytes, json_response, keep_private, set_position};
use crate::routes::Assembly;
use crate::routes::streams::StreamLimiter;

/// Serves one message at one path: reads it from the request, calls its handler and writes the response.
pub(crate) struct Endpoint {
    observer: Arc<Observer>,
    metrics: RouteMetrics,
    exchanges: Box<dyn Exchanges>,
    /// The name of the message.
    name: &'static str,
    is_command: bool,
    has_body: bool,
    /// The field of a command that takes the version of `If-Match`. As a part of the command, the version is compared
    /// atomically with the commit on any node, and a repeated key gets the recorded answer although it has changed.
    version_field: Option<String>,
    fields: Arc<Fields>,
    /// The required fields, if the message is an object of fields.
    required: Option<Vec<String>>,
    /// The number of parameters in the route's own path.
    path_params: usize,
    ignores_unknown_fields: bool,
    /// True if a request with a body is refused for a field in another spelling.
    checks_spelling: bool,
    body_wait: Duration,
    principal: Option<PrincipalReader>,
    errors: ErrorStyle,
    guard: Arc<Guard>,
    caller_fields: CallerFields,
    cookie: Option<CookieChange>,
    has_optional_caller: bool,
    admits_guests: bool,
    /// True if a reply links to its next page, which a link cannot request with a body.
    is_paged: bool,
    key_retention: Option<Duration>,
    /// Set for a command.
    keys: Option<RouteKeys>,
    /// Set if the query is live.
    streams: Option<Arc<StreamLimiter>>,
    /// Set if the handler is a saga.
    saga: Option<AnswerRoute>,
    /// Set if the route serves the status of jobs.
    job: Option<JobName>,
}

/// The route at which the callers of a saga fetch its answer.
struct AnswerRoute {
    path: String,
    metrics: RouteMetrics,
    /// Omits the route's rate limits, since fetching the answer starts no saga.
    guard: Guard,
}

impl Endpoint {
    pub(crate) fn new(
        operation: &Operation,
        exchanges: Box<dyn Exchanges>,
        assembly: &Assembly,
    ) -> Self {
        let Assembly { node, title, observer, access, settings, .. } = assembly;
        let Operation { method, path, policy, message, .. } = operation;
        let usual = if operation.creates { StatusCode::CREATED } else { StatusCode::OK };
        let guard = || Guard::of_route(access, message, policy);
        if let Some(job) = &operation.job {
            node.sends().serve_status(job.command, &job.parts);
        }
        Self {
            job: operation.job.clone(),
            observer: observer.clone(),
            metrics: observer.route(method, path, usual),
            exchanges,
            name: message,
            is_command: operation.is_command,
            has_body: operation.has_body,
            version_field: operation.version_field.clone(),
            fields: operation.fields.clone(),
            required: operation.required(),
            path_params: operation.path_params().len(),
            ignores_unknown_fields: operation.ignores_unknown_fields,
            checks_spelling: operation.has_body && !operation.ignores_unknown_fields,
            body_wait: settings.body_wait,
            principal: policy.principal(settings.principal.as_ref()),
            errors: settings.errors.clone(),
            guard: Arc::new(guard().with_rates_of(policy)),
            caller_fields: policy.fields.clone(),
            cookie: policy.cookie.clone(),
            has_optional_caller: policy.has_optional_caller(),
            admits_guests: access.admits_guests(policy),
            is_paged: operation.is_paged && !operation.has_body,
            key_retention: operation.key_retention,
            keys: operation.is_command.then(|| {
                RouteKeys::new(node, title, &format!("{method} {}", without_names(path)), message)
            }),
            streams: operation.is_live.then(|| assembly.streams()),
            saga: operation.answer_path.clone().map(|path| AnswerRoute {
                metrics: observer.route(&Method::GET, &path, StatusCode::ACCEPTED),
                path,
                guard: guard(),
            }),
        }
    }

    pub(crate) async fn call(&self, request: Request) -> Response {
        let started = self.observer.node.host().now();
        let (mut parts, body) = request.into_parts();
        let mut headers = CallHeaders::read(&parts.headers, self.is_command);
        let span = self.observer.open_span(&mut headers, started);
        let mut report = None;
        let metrics = &|| self.metrics.clone();
        let info = &RequestInfo::of_call(headers.context());
        let mut pending = PendingRequest { metrics, info, started, owed_since: Some(started) };
        let (answered, effects) = {
            // Pinned first, since each wrapper would copy the large future.
            let answer =
                pin!(self.answer(&mut parts, body, &mut headers, &mut report, &mut pending));
            SideEffects::of(CatchPanic::new(answer)).await
        };
        pending.answered();
        let answered = answered.unwrap_or_else(|panic| {
            // The panic may come after the handler, from the program's code for the reply or the location.
            let fault = Fault::new(FaultCode::Panicked, panic);
            Err(CallError::Fault(self.after_handler(fault)))
        });
        let answered = answered.map_err(|error| {
            if self.is_command && effects > 0 {
                CallError::AfterSideEffects(Box::new(error))
            } else {
                error
            }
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

    async fn answer(
        &self,
        parts: &mut Parts,
        body: Body,
        headers: &mut CallHeaders,
        report: &mut Option<Report>,
        pending: &mut PendingRequest<'_>,
    ) -> Result<Response, CallError> {
        let admitted = self.admit(&self.guard, parts, headers).await?;
        if self.has_body && headers.is_conditional && self.version_field.is_none() {
            preconditions::refuse_all(&parts.headers)?;
        }
        if self.saga.is_some() {
            headers.allow_async();
            headers.generate_saga_key(self.observer.node.is_shard()).map_err(CallError::Fault)?;
        }
        let node = &self.observer.node;
        let slot = self.guard.take_slot(admitted.caller(), parts).await?;
        let mut body = if self.has_body {
            pending.owed_since = None;
            let body = slot.receive(body);
            let read = body::read(node, &parts.headers, headers.sends_json, body, self.body_wait);
            read.await.map_err(CallError::Body)?
        } else {
            Bytes::new()
        };
        pending.owed_since = match self.saga {
            Some(_) => None,
            None => pending.owed_since.or_else(|| Some(node.host().now())),
        };
        if headers.is_encoded && self.has_body {
            let limit = node.limits().command_bytes;
            body = coding::decode(&parts.headers, body, limit).map_err(CallError::Coding)?;
        }
        let response = self.run(parts, body, &admitted, headers, report).await?;
        Ok(slot.send(response))
    }

    /// Reads the message of a request that has arrived, calls its handler, and writes the reply.
    async fn run(
        &self,
        parts: &mut Parts,
        body: Bytes,
        admitted: &AdmittedClient,
        headers: &mut CallHeaders,
        report: &mut Option<Report>,
    ) -> Result<Response, CallError> {
        let node = &self.observer.node;
        let keys = self.keys.as_ref().filter(|_| headers.has_key());
        let invalid = std::mem::take(&mut headers.invalid);
        let mut exchange = self.exchanges.begin();
        let path = self.path_of(parts).await;
        let read = self.read(exchange.draft(), parts, path.as_ref(), &body, admitted, invalid);
        let mut sent =
            keys.and_then(|_| self.hash_request(exchange.draft(), parts, path.as_ref(), &body));
        if let Err(error) = read {
            return Box::pin(self.answer_invalid(error, sent, &mut *exchange, parts, headers))
                .await;
        }
        headers.set_key_retention(self.key_retention);
        if let Some(keys) = keys {
            if self.fields.has_retired(&body) {
                sent =
                    Box::pin(if_recorded(keys, sent, headers)).await.map_err(CallError::Fault)?;
            }
            keys.admit(headers.context_mut(), sent).await.map_err(CallError::Fault)?;
        }
        drop((path, body));
        if self.is_command && self.saga.is_none() {
            release_head(parts);
        }
        let replied = exchange.call(node, headers).await;
        *report = replied.report;
        let has_report = report.is_some();
        let is_running = saga::fault_code(&replied.answer) == Some(FaultCode::SagaRunning);
        if let (Some(route), Some(report)) = (&self.saga, report)
            && is_running
        {
            let accepted = Box::pin(self.accept_saga(&route.path, report, headers, parts)).await;
            return accepted.map_err(|fault| CallError::Fault(self.after_handler(fault)));
        }
        match replied.answer {
            Ok(()) => self.respond(&*exchange, parts).await,
            // A layer validates the command before the node looks for its key.
            Err(Failure::Fault(fault))
                if !has_report && fault.code() == FaultCode::InvalidMessage =>
            {
                let error = CallError::Fault(fault);
                Box::pin(self.answer_invalid(error, sent, &mut *exchange, parts, headers)).await
            }
            Err(failure) => Err(CallError::of_failure(failure, &*exchange, headers)),
        }
    }

    /// Authenticates and authorizes the request, and sets the caller of the call.
    async fn admit(
        &self,
        guard: &Guard,
        parts: &Parts,
        headers: &mut CallHeaders,
    ) -> Result<AdmittedClient, CallError> {
        let admitted = match guard.is_idle() {
            true => AdmittedClient::Anonymous,
            // Boxed, so that it does not enlarge the future of a server without callers.
            false => Box::pin(guard.admit(parts)).await?,
        };
        admitted.write_to(headers, &guard.access);
        if let Some(principal) = &self.principal {
            headers.set_principal(principal.read(&parts.headers));
            if self.is_guest(headers) {
                // Only the guests of a shard had their own keys in earlier releases.
                let is_shard = self.observer.node.is_shard();
                headers.set_guest(if is_shard { GUEST } else { OF_CLIENT });
            }
        }
        Ok(admitted)
    }

    fn is_guest(&self, headers: &CallHeaders) -> bool {
        self.admits_guests && !headers.has_principal()
    }

    async fn respond(&self, exchange: &dyn Exchange, parts: &Parts) -> Result<Response, CallError> {
        let failed = |fault| CallError::Fault(self.after_handler(fault));
        let json = self.encode(exchange).await.map_err(failed)?;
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

    async fn encode(&self, exchange: &dyn Exchange) -> Result<Vec<u8>, Fault> {
        let mut decryption = Decryption::default();
        let mut json = decryption.serialize(|| exchange.reply_json())?;
        // Only a reply with personal data is serialized again.
        while self.observer.node.load_people(&mut decryption).await? {
            json = decryption.serialize(|| exchange.reply_json())?;
        }
        Ok(json)
    }

    /// The reply to a query with its entity tag, or 304 if the client has it.
    fn query_response(&self, json: Bytes, tag: EntityTag, request: &Parts) -> Response {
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

    /// `is_repeatable` tells whether a retry is the same command.
    #[cold]
    fn problem(&self, error: CallError, is_repeatable: bool, trace: u128) -> Problem {
        match error {
            CallError::Access(error) => error.problem(trace),
            CallError::Invalid(errors) => self.errors.set_status(Problem::invalid(errors, trace)),
            CallError::Body(error) => error.problem(trace),
            CallError::Coding(error) => error.problem(trace),
            CallError::Precondition(failed) => failed.problem(trace),
            // The saga's steps have run, and their compensations may still be pending.
            CallError::Domain(error) if self.saga.is_some() => {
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

    /// Marks the outcome of a command as unknown, since its handler may have run.
    #[cold]
    fn after_handler(&self, fault: Fault) -> Fault {
        if self.is_command { fault.with_outcome(Outcome::Unknown) } else { fault }
    }
}

/// Frees all of a request's head that the reply to a command does not need.
///
/// The head keeps the connection's read buffer alive. After the wait for the commit, that memory has left the
/// processor's cache, and the task often runs on another thread, where freeing it costs several times as much.
fn release_head(request: &mut Parts) {
    request.uri = Uri::default();
    request.headers = prefix_headers(&request.headers);
    request.extensions = Extensions::new();
}
