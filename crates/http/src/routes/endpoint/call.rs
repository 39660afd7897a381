//! The third stage of a request: calls the node, which runs a command only once for each idempotency key.
//!
//! An invalid request with a key gets here too. It may be the retry of a request that another release has accepted.

use std::time::Duration;

use axum::http::request::Parts;
use axum::http::{Extensions, Uri};
use axum::response::Response;
use catga_runtime::{EarlierRun, Node, RouteKeys, SentRequest};
use catga_vocabulary::{Answer, Failure, Fault, FaultCode, Report};

use super::CallError;
use super::exchange::Exchange;
use super::read::Read;
use crate::base::forwarded_prefix::prefix_headers;
use crate::base::invalid::Invalid;
use crate::openapi::operation::Operation;
use crate::openapi::route_path::without_names;
use crate::request::call_headers::CallHeaders;
use crate::request::preconditions::PreconditionFailed;
use crate::response::problem::Rejected;
use crate::response::saga_accepted::accepted;
use crate::routes::Assembly;

const HAS_RUN: &str = "a command with this key has already run, perhaps in a release that accepts this request; \
                       check the state before you use a new key";

pub(super) struct Dispatcher {
    node: Node,
    /// The name of the message.
    pub(super) name: &'static str,
    /// Set for a command.
    keys: Option<RouteKeys>,
    key_retention: Option<Duration>,
    /// Set if the handler is a saga: the path at which its callers fetch the answer.
    answer_path: Option<String>,
}

/// How a call has succeeded.
pub(super) enum Called {
    /// The exchange has the reply.
    Replied,
    /// The response tells the caller where to fetch the answer.
    SagaRunning(Response),
}

impl Dispatcher {
    pub(super) fn new(operation: &Operation, Assembly { node, title, .. }: &Assembly) -> Self {
        let Operation { method, path, message, .. } = operation;
        Self {
            node: node.clone(),
            name: message,
            keys: operation.is_command.then(|| {
                RouteKeys::new(node, title, &format!("{method} {}", without_names(path)), message)
            }),
            key_retention: operation.key_retention,
            answer_path: operation.answer_path.clone(),
        }
    }

    /// Calls the handler of the message in `exchange`. Sets `report` if the call has one, also after an error.
    pub(super) async fn call(
        &self,
        exchange: &mut dyn Exchange,
        read: Read,
        parts: &mut Parts,
        headers: &mut CallHeaders,
        report: &mut Option<Report>,
    ) -> Result<Called, CallError> {
        let mut sent = read.sent;
        if let Err(error) = read.validity {
            return Box::pin(self.answer_invalid(error, sent, exchange, parts, headers)).await;
        }
        headers.set_key_retention(self.key_retention);
        if let Some(keys) = &self.keys {
            if headers.has_key() {
                if read.has_retired_field {
                    sent = Box::pin(if_recorded(keys, sent, headers)).await?;
                }
                keys.admit(headers.context_mut(), sent).await?;
            }
            if self.answer_path.is_none() {
                release_head(parts);
            }
        }

        let replied = exchange.call(&self.node, headers).await;
        *report = replied.report;
        if let Some(path) = &self.answer_path
            && let Some(report) = report
            && fault_code(&replied.answer) == Some(FaultCode::SagaRunning)
        {
            let accepted = Box::pin(self.accept_saga(path, report, headers, parts)).await;
            return accepted.map(Called::SagaRunning).map_err(CallError::in_doubt);
        }
        match replied.answer {
            // A layer validates the command before the node looks for its key.
            Err(Failure::Fault(fault))
                if report.is_none() && fault.code() == FaultCode::InvalidMessage =>
            {
                Box::pin(self.answer_invalid(fault.into(), sent, exchange, parts, headers)).await
            }
            answer => conclude(answer, exchange, headers),
        }
    }

    /// Tells the caller of a running saga where to ask for its answer.
    async fn accept_saga(
        &self,
        path: &str,
        report: &Report,
        headers: &CallHeaders,
        parts: &Parts,
    ) -> Result<Response, Fault> {
        let node = &self.node;
        let generated = || node.sagas().key_of_call(report.message_id).into();
        let key = headers.context().key.clone().unwrap_or_else(generated);
        if !headers.is_guest {
            return accepted(path, &key, None, parts);
        }
        let saga = node.recorded_call(self.name, &key, headers.context()).await?;
        accepted(path, &key, Some(saga.token()), parts)
    }

    /// Finds the recorded answer if the invalid request has run. Otherwise fails with `error`, whose outcome is
    /// `unknown` if the key has run, or may have.
    async fn answer_invalid(
        &self,
        error: CallError,
        sent: Option<SentRequest>,
        exchange: &mut dyn Exchange,
        parts: &Parts,
        headers: &CallHeaders,
    ) -> Result<Called, CallError> {
        let Some(keys) = &self.keys else { return Err(error) };
        if !headers.has_key() {
            return Err(error);
        }
        let mut errors = match &error {
            // No release accepts an invalid header, such as a key that another guest could guess.
            CallError::Invalid(errors) if errors.iter().all(|error| error.header.is_none()) => {
                errors.clone()
            }
            CallError::Fault(fault) if fault.text_for_callers().is_none() => errors_of(fault),
            _ => return Err(error),
        };

        // The layers decide who may get an answer, and they cannot be asked without the command.
        let sent = if keys.has_edge_layers() { None } else { sent };
        match (keys.earlier_run(headers.context(), sent).await, &self.answer_path) {
            (Ok(EarlierRun::None), _) => Err(error),
            (Ok(EarlierRun::Answered(recorded)), _) => {
                let answer = exchange.read_recorded(&recorded);
                conclude(answer, exchange, headers)
            }
            (Ok(EarlierRun::Saga), Some(path)) => {
                self.answer_of_saga(path, exchange, parts, headers).await
            }
            (Ok(EarlierRun::Saga | EarlierRun::Other), _) => {
                errors.push(Invalid::body(HAS_RUN));
                Err(CallError::AfterSideEffects(Box::new(CallError::Invalid(errors))))
            }
            (Err(_), _) => Err(CallError::AfterSideEffects(Box::new(error))),
        }
    }

    /// The answer of the saga with the request's key, or its `Location` while it runs.
    async fn answer_of_saga(
        &self,
        path: &str,
        exchange: &mut dyn Exchange,
        parts: &Parts,
        headers: &CallHeaders,
    ) -> Result<Called, CallError> {
        let context = headers.context();
        let key = context.key.as_deref().unwrap_or_default();
        let saga = self.node.recorded_call(self.name, key, context).await;
        let saga = saga.map_err(CallError::in_doubt)?;
        let Some(answer) = exchange.read_answer(&saga) else {
            let token = headers.is_guest.then(|| saga.token());
            let accepted = accepted(path, key, token, parts);
            return accepted.map(Called::SagaRunning).map_err(CallError::in_doubt);
        };
        conclude(answer, exchange, headers)
    }
}

/// Ends a call with the `answer` that `exchange` holds.
fn conclude(
    answer: Answer<(), Rejected>,
    exchange: &dyn Exchange,
    headers: &CallHeaders,
) -> Result<Called, CallError> {
    match answer {
        Ok(()) => Ok(Called::Replied),
        Err(Failure::Domain(error)) if headers.is_conditional && exchange.is_changed() => {
            Err(PreconditionFailed(error.text).into())
        }
        Err(failure) => Err(failure.into()),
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

pub(super) fn fault_code<R, E>(answer: &Answer<R, E>) -> Option<FaultCode> {
    match answer {
        Err(Failure::Fault(fault)) => Some(fault.code()),
        _ => None,
    }
}

/// The hash `sent` of a request with a retired field, if it is recorded already. No new effect may have that hash: the
/// field may have been a `Password` or a `Private`, and the command no longer says so.
async fn if_recorded(
    keys: &RouteKeys,
    sent: Option<SentRequest>,
    headers: &CallHeaders,
) -> Result<Option<SentRequest>, Fault> {
    Ok(match keys.earlier_run(headers.context(), sent).await? {
        EarlierRun::Answered(_) | EarlierRun::Saga => sent,
        EarlierRun::None | EarlierRun::Other => None,
    })
}

/// What a layer has found invalid.
fn errors_of(fault: &Fault) -> Vec<Invalid> {
    if fault.fields().is_empty() {
        return vec![Invalid::body(fault.message())];
    }
    fault.fields().iter().map(|fault| Invalid::field(&fault.field, &fault.what)).collect()
}
