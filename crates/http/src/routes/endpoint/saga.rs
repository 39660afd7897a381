//! Serves the `Location` of a saga. It resends the recorded command to join the saga, so that the program's layers
//! authorize access to the answer.
//!
//! All guests share their keys, so the `Location` of a guest also has the token of its saga.
//!
//! A `GET` there never begins a saga. `Prefer: wait` makes it wait, except after `saga.again` or a release that adds a
//! field to the command.

use std::sync::Arc;

use axum::http::header::CACHE_CONTROL;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::Response;
use catga_runtime::RecordedCall;
use catga_vocabulary::{CatchPanic, Fault, FaultCode, Report};
use sha2::{Digest, Sha256};

use super::call::fault_code;
use super::{Admitter, CallError, Endpoint};
use crate::auth::slots::Slot;
use crate::base::invalid::Invalid;
use crate::observer::RouteMetrics;
use crate::openapi::operation::Operation;
use crate::request::call_headers::CallHeaders;
use crate::request::query_string::not_utf8;
use crate::response::saga_accepted::accepted;

/// The route at which the callers of a saga fetch its answer.
pub(crate) struct AnswerRoute {
    endpoint: Arc<Endpoint>,
    admitter: Admitter,
    path: String,
    metrics: RouteMetrics,
}

impl AnswerRoute {
    pub(crate) fn new(endpoint: Arc<Endpoint>, operation: &Operation, path: &str) -> Self {
        Self {
            admitter: endpoint.admitter.for_answers(operation),
            path: path.to_owned(),
            metrics: endpoint.responder.observer.route(&Method::GET, path, StatusCode::ACCEPTED),
            endpoint,
        }
    }

    pub(crate) async fn serve(self: Arc<Self>, parts: Parts) -> Response {
        let responder = &self.endpoint.responder;
        let started = self.endpoint.node().host().now();
        let mut headers = CallHeaders::read(&parts.headers, false);
        let mut report = None;
        let joined = CatchPanic::new(self.join(&parts, &mut headers, &mut report));
        let joined = joined.await.unwrap_or_else(|panic| Err(responder.panicked(panic)));
        let mut response = responder.finish(joined, &headers, report, &self.metrics, started);
        // All principals share the URL.
        response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        response
    }

    async fn join(
        &self,
        parts: &Parts,
        headers: &mut CallHeaders,
        report: &mut Option<Report>,
    ) -> Result<Response, CallError> {
        let endpoint = &*self.endpoint;
        let (_client, mut slot) = self.admitter.admit(parts, headers).await?;
        let key = read_key(parts, headers).map_err(CallError::Invalid)?;
        // The key of a saga never expires. So if the saga exists now, the call below cannot start a new one.
        let saga = self.find_saga(&key, headers, parts).await?;
        let mut exchange = endpoint.exchanges.begin();
        let mut answer = None;
        if saga.has_answer() || headers.context().deadline.is_some() {
            exchange.read_input(&saga).map_err(CallError::in_doubt)?;
            headers.set_key(&key);
            if !saga.has_answer() {
                // A long poll may wait for minutes, as for a saga that needs a person's approval.
                slot = Slot::default();
            }
            let replied = exchange.call(endpoint.node(), headers).await;
            *report = replied.report;
            // Only a call that has passed the layers has a report.
            answer = match report.and(fault_code(&replied.answer)) {
                Some(FaultCode::SagaRunning) => None,
                // The recorded command belongs to a later run, or this release encodes it with other fields.
                Some(FaultCode::PayloadMismatch) => exchange.read_answer(&saga),
                _ => Some(replied.answer),
            };
        }
        match answer {
            Some(Ok(())) => Ok(slot.send(endpoint.responder.reply(&*exchange, parts).await?)),
            Some(Err(failure)) => Err(failure.into()),
            None => {
                let token = headers.is_guest.then(|| saga.token());
                Ok(accepted(&self.path, &key, token, parts)?)
            }
        }
    }

    /// The caller's saga with `key`. Without its token, a guest cannot even tell that it exists.
    async fn find_saga(
        &self,
        key: &str,
        headers: &CallHeaders,
        parts: &Parts,
    ) -> Result<RecordedCall, Fault> {
        let name = self.endpoint.dispatcher.name;
        let found = self.endpoint.node().recorded_call(name, key, headers.context()).await;
        if !headers.is_guest {
            return found;
        }
        match found {
            Ok(saga) if has_token(parts, saga.token()) => Ok(saga),
            Err(fault) if !is_about_the_key(&fault) => Err(fault),
            _ => {
                let why = format!(
                    "no saga `{name}` has this key and this token; use the whole `Location`, or repeat the request that \
                     has begun the saga"
                );
                Err(Fault::new(FaultCode::NotFound, why))
            }
        }
    }
}

fn is_about_the_key(fault: &Fault) -> bool {
    matches!(fault.code(), FaultCode::NotFound | FaultCode::WrongState)
}

/// Compares hashes, so timing reveals nothing: a client cannot choose a hash.
fn has_token(parts: &Parts, token: &str) -> bool {
    let given = parameter(parts, "token");
    given.is_some_and(|given| Sha256::digest(given) == Sha256::digest(token))
}

/// The first value of `name` in the query string that is not empty.
fn parameter(parts: &Parts, name: &str) -> Option<String> {
    let query = parts.uri.query().unwrap_or_default();
    let mut params = form_urlencoded::parse(query.as_bytes());
    let (_, value) = params.find(|(given, value)| given == name && !value.is_empty())?;
    Some(value.into_owned())
}

/// Returns the key in the query string, or all errors of the request.
fn read_key(parts: &Parts, headers: &mut CallHeaders) -> Result<String, Vec<Invalid>> {
    let mut invalid = std::mem::take(&mut headers.invalid);
    let query = parts.uri.query().unwrap_or_default();
    invalid.extend(not_utf8(query).find(|name| name == "key").map(|name| Invalid::not_utf8(&name)));
    let key = parameter(parts, "key");
    if key.is_none() {
        invalid.push(Invalid::field("key", "is required; use the whole `Location` of the saga"));
    }
    match key {
        Some(key) if invalid.is_empty() => Ok(key),
        _ => Err(invalid),
    }
}
