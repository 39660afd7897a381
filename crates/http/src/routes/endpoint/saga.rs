//! Serves the `Location` of a saga. It resends the recorded command to join the saga, so that the program's layers
//! authorize access to the answer.

use axum::http::HeaderValue;
use axum::http::header::CACHE_CONTROL;
use axum::http::request::Parts;
use axum::response::Response;
use catga_core::{Answer, CatchPanic, Failure, Fault, FaultCode, Outcome, Report};

use super::{AnswerRoute, CallError, Endpoint};
use crate::base::invalid::Invalid;
use crate::request::call_headers::CallHeaders;
use crate::request::query_string::not_utf8;
use crate::response::saga_accepted::accepted;

impl Endpoint {
    pub(crate) async fn get_answer(&self, parts: Parts) -> Response {
        let route = self.saga.as_ref().expect("only a saga has this route");
        let started = self.observer.node.host().now();
        let (mut headers, mut report) = (CallHeaders::read(&parts.headers, false), None);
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
        let mut slot = guard.take_slot(admitted.caller(), parts)?;
        let (node, key) =
            (&self.observer.node, read_key(parts, headers).map_err(CallError::Invalid)?);
        let saga = node.recorded_call(self.name, &key, headers.context().owner_of_key());
        // The key of a saga never expires. So if the saga exists now, the call below cannot start a new one.
        let status = saga.await.map_err(CallError::Fault)?;
        let (mut exchange, mut answer) = (self.exchanges.begin(), None);
        if status.has_answer() || headers.context().deadline.is_some() {
            exchange
                .read_input(&status)
                .map_err(|fault| CallError::Fault(fault.with_outcome(Outcome::Unknown)))?;
            headers.set_key(&key);
            if !status.has_answer() {
                // A long poll may wait for minutes, as for a saga that needs a person's approval.
                drop(slot.take());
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
        let is_refused = answer.is_some() && report.is_none();
        if self.shares_keys()
            && headers.context().owner_of_key().is_none()
            && !is_refused
            && !Box::pin(self.shared_key(&key).admits_to_saga()).await.map_err(CallError::Fault)?
        {
            *report = None;
            let why = format!("this caller has no saga `{}` with this key", self.name);
            return Err(CallError::Fault(Fault::new(FaultCode::NotFound, why)));
        }
        match answer {
            Some(Ok(())) => self.respond(&*exchange, parts).await,
            Some(Err(failure)) => Err(failure.into()),
            None => accepted(path, &key, parts).map_err(CallError::Fault),
        }
    }
}

/// Returns the key in the query string, or all errors of the request.
fn read_key(parts: &Parts, headers: &mut CallHeaders) -> Result<String, Vec<Invalid>> {
    let mut invalid = std::mem::take(&mut headers.invalid);
    let query = parts.uri.query().unwrap_or_default();
    invalid.extend(not_utf8(query).find(|name| name == "key").map(|name| Invalid::not_utf8(&name)));
    let mut params = form_urlencoded::parse(query.as_bytes());
    let key = params.find(|(name, key)| name == "key" && !key.is_empty());
    if key.is_none() {
        invalid.push(Invalid::field("key", "is required; use the whole `Location` of the saga"));
    }
    key.filter(|_| invalid.is_empty()).map(|(_, key)| key.into_owned()).ok_or(invalid)
}

pub(super) fn fault_code<R, E>(answer: &Answer<R, E>) -> Option<FaultCode> {
    match answer {
        Err(Failure::Fault(fault)) => Some(fault.code()),
        _ => None,
    }
}
