//! Answers an invalid request whose key has run. It may be the retry of a request that another release has accepted.

use axum::http::request::Parts;
use axum::response::Response;
use catga_runtime::{EarlierRun, RouteKeys, SentRequest};
use catga_vocabulary::{Answer, Fault};

use super::exchange::Exchange;
use super::{CallError, Endpoint};
use crate::base::invalid::Invalid;
use crate::request::call_headers::CallHeaders;
use crate::response::problem::Rejected;
use crate::response::saga_accepted::accepted;

const HAS_RUN: &str = "a command with this key has already run, perhaps in a release that accepts this request; \
                       check the state before you use a new key";

impl Endpoint {
    /// Responds with the recorded answer if the invalid request has run. Otherwise fails with `error`, whose outcome is
    /// `unknown` if the key has run, or may have. The caller must have been admitted.
    pub(super) async fn answer_invalid(
        &self,
        error: CallError,
        sent: Option<SentRequest>,
        exchange: &mut dyn Exchange,
        parts: &Parts,
        headers: &CallHeaders,
    ) -> Result<Response, CallError> {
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
        match (keys.earlier_run(headers.context(), sent).await, &self.saga) {
            (Ok(EarlierRun::None), _) => Err(error),
            (Ok(EarlierRun::Answered(recorded)), _) => {
                let answer = exchange.read_recorded(&recorded);
                self.conclude(answer, exchange, parts, headers).await
            }
            (Ok(EarlierRun::Saga), Some(route)) => {
                self.answer_of_saga(&route.path, exchange, parts, headers).await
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
    ) -> Result<Response, CallError> {
        let failed = |fault| CallError::Fault(self.after_handler(fault));
        let context = headers.context();
        let key = context.key.as_deref().unwrap_or_default();
        let saga =
            self.observer.node.recorded_call(self.name, key, context).await.map_err(failed)?;
        let Some(answer) = exchange.read_answer(&saga) else {
            let token = self.is_guest(headers).then(|| saga.token());
            return accepted(path, key, token, parts).map_err(failed);
        };
        self.conclude(answer, exchange, parts, headers).await
    }

    /// Responds with the `answer` that `exchange` holds.
    async fn conclude(
        &self,
        answer: Answer<(), Rejected>,
        exchange: &dyn Exchange,
        parts: &Parts,
        headers: &CallHeaders,
    ) -> Result<Response, CallError> {
        match answer {
            Ok(()) => self.respond(exchange, parts).await,
            Err(failure) => Err(CallError::of_failure(failure, exchange, headers)),
        }
    }
}

/// The hash `sent` of a request with a retired field, if it is recorded already. No new effect may have that hash: the
/// field may have been a `Password` or a `Private`, and the command no longer says so.
pub(super) async fn if_recorded(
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
