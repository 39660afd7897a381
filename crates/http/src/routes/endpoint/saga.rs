//! Serves the `Location` of a saga. It resends the recorded command to join the saga, so that the program's layers
//! authorize access to the answer.
//!
//! All guests share their keys, so the `Location` of a guest also has the token of its saga.

use axum::http::HeaderValue;
use axum::http::header::CACHE_CONTROL;
use axum::http::request::Parts;
use axum::response::Response;
use catga_runtime::RecordedCall;
use catga_vocabulary::{Answer, CatchPanic, Failure, Fault, FaultCode, Outcome, Report};
use sha2::{Digest, Sha256};

use super::{AnswerRoute, CallError, Endpoint};
use crate::auth::slots::Slot;
use crate::base::invalid::Invalid;
use crate::request::call_headers::CallHeaders;
use crate::request::query_string::not_utf8;
use crate::response::saga_accepted::accepted;

impl Endpoint {
    /// Tells the caller of a running saga where to ask for its answer.
    pub(super) async fn accept_saga(
        &self,
        path: &str,
        report: &Report,
        headers: &CallHeaders,
        parts: &Parts,
    ) -> Result<Response, Fault> {
        let node = &self.observer.node;
        let generated = || node.sagas().key_of_call(report.message_id).into();
        let key = headers.context().key.clone().unwrap_or_else(generated);
        if !self.is_guest(headers) {
            return accepted(path, &key, None, parts);
        }
        let saga = node.recorded_call(self.name, &key, headers.context()).await?;
        accepted(path, &key, Some(saga.token()), parts)
    }

    pub(crate) async fn get_answer(&self, parts: Parts) -> Response {
        let route = self.saga.as_ref().expect("only a saga has this route");
        let started = self.observer.node.host().now();
        let mut headers = CallHeaders::read(&parts.headers, false);
        let mut report = None;
        let joined = CatchPanic::new(self.join(route, &parts, &mut headers, &mut report));
        let joined = joined.await.unwrap_or_else(|panic| {
            let fault = Fault::new(FaultCode::Panicked, panic);
            Err(CallError::Fault(fault.with_outcome(Outcome::Unknown)))
        });
        let mut response = self.finish(joined, &headers, report, &route.metrics, started);
        // All principals share the URL.
        response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        response
    }

    async fn join(
        &self,
        AnswerRoute { path, guard, .. }: &AnswerRoute,
        parts: &Parts,
        headers: &mut CallHeaders,
        report: &mut Option<Report>,
    ) -> Result<Response, CallError> {
        let admitted = self.admit(guard, parts, headers).await?;
        let mut slot = guard.take_slot(admitted.caller(), parts).await?;
        let node = &self.observer.node;
        let key = read_key(parts, headers).map_err(CallError::Invalid)?;
        // The key of a saga never expires. So if the saga exists now, the call below cannot start a new one.
        let status = self.find_saga(&key, headers, parts).await.map_err(CallError::Fault)?;
        let mut exchange = self.exchanges.begin();
        let mut answer = None;
        if status.has_answer() || headers.context().deadline.is_some() {
            exchange
                .read_input(&status)
                .map_err(|fault| CallError::Fault(fault.with_outcome(Outcome::Unknown)))?;
            headers.set_key(&key);
            if !status.has_answer() {
                // A long poll may wait for minutes, as for a saga that needs a person's approval.
                slot = Slot::default();
            }
            let replied = exchange.call(node, headers).await;
            *report = replied.report;
            // Only a call that has passed the layers has a report.
            answer = match report.and(fault_code(&replied.answer)) {
                Some(FaultCode::SagaRunning) => None,
                // The recorded command belongs to a later run, or this release encodes it with other fields.
                Some(FaultCode::PayloadMismatch) => exchange.read_answer(&status),
                _ => Some(replied.answer),
            };
        }
        match answer {
            Some(Ok(())) => Ok(slot.send(self.respond(&*exchange, parts).await?)),
            Some(Err(failure)) => Err(failure.into()),
            None => {
                let token = self.is_guest(headers).then(|| status.token());
                accepted(path, &key, token, parts).map_err(CallError::Fault)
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
        let found = self.observer.node.recorded_call(self.name, key, headers.context()).await;
        if !self.is_guest(headers) {
            return found;
        }
        match found {
            Ok(saga) if has_token(parts, saga.token()) => Ok(saga),
            Err(fault) if !is_about_the_key(&fault) => Err(fault),
            _ => {
                let why = format!(
                    "no saga `{}` has this key and this token; use the whole `Location`, or repeat the request that \
                     has begun the saga",
                    self.name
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
    key.filter(|_| invalid.is_empty()).ok_or(invalid)
}

pub(super) fn fault_code<R, E>(answer: &Answer<R, E>) -> Option<FaultCode> {
    match answer {
        Err(Failure::Fault(fault)) => Some(fault.code()),
        _ => None,
    }
}
