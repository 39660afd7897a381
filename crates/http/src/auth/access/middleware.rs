//! Guards the routes that are not messages.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::Router;
use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::http::request::Parts;
use axum::response::Response;
use catga_vocabulary::CurrentCall;
use catga_vocabulary::key_owners::{OF_CLIENT, OF_REQUEST};
use hyper::body::Frame;

use super::caller::{AuthenticatedCaller, CallerWanted, headers_of_caller};
use super::{AccessError, AdmittedClient, Guard};
use crate::base::middleware::{Next, from_fn_with_state};
use crate::base::trace::{RequestTrace, new_trace, trace_in};
use crate::response::reply::keep_private;

/// Puts all routes and fallbacks of `router` behind `guard`.
pub(crate) fn guarded(router: Router, guard: Guard) -> Router {
    if guard.is_idle() {
        return router;
    }
    router.layer(from_fn_with_state(Arc::new(guard), admit))
}

/// Lets all routes and fallbacks of `router` run only in a slot. Apply it before [`guarded`], which finds the caller.
pub(crate) fn within_slots(router: Router, guard: Guard) -> Router {
    if guard.access.slots.is_none() {
        return router;
    }
    router.layer(from_fn_with_state(Arc::new(guard), take_slot))
}

async fn take_slot(guard: Arc<Guard>, request: Request, next: Next) -> Response {
    let (parts, body) = request.into_parts();
    let caller = parts.extensions.get::<AuthenticatedCaller>();
    match guard.take_slot(caller.map(|caller| &caller.principal), &parts).await {
        Ok(slot) => {
            let response = next.run(Request::from_parts(parts, slot.receive(body))).await;
            slot.send(response)
        }
        Err(error) => error.problem(trace_id(&parts, &guard)).into_response(),
    }
}

/// The middleware that puts a route behind `guard`.
pub(crate) async fn admit(guard: Arc<Guard>, request: Request, next: Next) -> Response {
    let mut response = run_admitted(&guard, request, next).await;
    guard.name_schemes(&mut response);
    response
}

async fn run_admitted(guard: &Arc<Guard>, request: Request, next: Next) -> Response {
    let (mut parts, body) = request.into_parts();
    let identified = guard.identify(&parts).await;
    let is_identified = identified.is_ok();
    let sender = match identified {
        // The login page must load with an expired session cookie. An outage is still an error: a caller must not be
        // treated as anonymous, which would change the owner of its idempotency keys.
        Err(
            error @ (AccessError::Unauthenticated(_)
            | AccessError::InvalidToken(_)
            | AccessError::SessionEnded(..)
            | AccessError::Denied(_)),
        ) if guard.admits_anyone() => {
            parts.extensions.insert(error);
            Ok(AdmittedClient::Anonymous)
        }
        Err(error @ AccessError::RateLimited(..)) if guard.admits_anyone() => {
            return run_throttled(guard, (parts, body), next, error).await;
        }
        sender => sender,
    };
    let principal = match sender.and_then(|sender| guard.admit_as(sender, &parts)) {
        Ok(AdmittedClient::Caller(principal, _)) => principal,
        Ok(admitted) => {
            // A refused request, such as the form of another site, has no principal, whatever its cookie says.
            let principal = match &guard.access.principal {
                Some(reader) if is_identified => reader.read(&parts.headers),
                _ => None,
            };
            let call = call_of_client(guard, principal);
            let mut response = call.scope(next.run(Request::from_parts(parts, body))).await;
            if matches!(admitted, AdmittedClient::Operator) {
                keep_private(&mut response);
            }
            return response;
        }
        Err(error) => return error.problem(trace_id(&parts, guard)).into_response(),
    };
    let mut headers = headers_of_caller(&principal, &parts);
    if let Some((tracer, trace)) = guard.access.tracer.as_ref().zip(headers.context().trace)
        && parts.extensions.get::<RequestTrace>().is_none()
    {
        headers.set_trace(tracer.admit(trace));
    }
    let call = CurrentCall::of_request(headers.context(), OF_REQUEST);
    parts.extensions.insert(AuthenticatedCaller { principal, guard: Arc::clone(guard) });
    let mut response = call.scope(next.run(Request::from_parts(parts, body))).await;
    keep_private(&mut response);
    if response.body().size_hint().exact().is_some() {
        return response;
    }
    let call = CurrentCall::of_request(headers.context(), OF_REQUEST);
    response.map(|body| Body::new(BodyInCall { body, call }))
}

/// The call of a request without an authenticated caller. Its keys belong to its `principal`, or else to the guests.
fn call_of_client(guard: &Guard, principal: Option<Arc<str>>) -> CurrentCall {
    if !guard.access.knows_callers {
        return CurrentCall::NONE;
    }
    let mut context = catga_vocabulary::Context::current();
    context.principal = principal.or(context.principal);
    CurrentCall::of_request(&context, OF_CLIENT)
}

/// Serves an open route to an address that has sent too many wrong credentials, as a webhook with a token of its own
/// does. The credential may be unchecked, so a handler that asks for the caller ends with `error`.
async fn run_throttled(
    guard: &Guard,
    (mut parts, body): (Parts, Body),
    next: Next,
    error: AccessError,
) -> Response {
    let trace = trace_id(&parts, guard);
    let wanted = CallerWanted::default();
    if let Err(error) = guard.admit_as(AdmittedClient::Anonymous, &parts) {
        return error.problem(trace).into_response();
    }
    parts.extensions.insert(wanted.clone());
    let call = call_of_client(guard, None);
    tokio::select! {
        biased;
        response = call.scope(next.run(Request::from_parts(parts, body))) => response,
        () = wanted.0.notified() => error.problem(trace).into_response(),
    }
}

fn trace_id(parts: &Parts, guard: &Guard) -> u128 {
    let of_span = parts.extensions.get::<RequestTrace>().map(|trace| trace.0.trace_id);
    of_span.or_else(|| trace_in(&parts.headers)).unwrap_or_else(|| new_trace(&*guard.access.host))
}

/// A streamed body that is polled within the call, so that messages sent from it inherit the caller.
struct BodyInCall {
    body: Body,
    call: CurrentCall,
}

impl HttpBody for BodyInCall {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let Self { body, call } = self.get_mut();
        call.enter(|| Pin::new(body).poll_frame(cx))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}
