//! Serves a command whose successful response sets or clears a session cookie.
//!
//! The server draws the token before the call, and fills it into the command. So the handler can record its hash in a
//! transaction, and the token is part of no reply.

use std::sync::Arc;

use axum::extract::Request;
use axum::http::HeaderValue;
use axum::http::header::{CACHE_CONTROL, SET_COOKIE};
use axum::http::request::Parts;
use axum::response::Response;
use catga_vocabulary::Fault;

use super::{CallError, Endpoint};
use crate::SecretToken;

/// The extension of a request that has the token for its command.
#[derive(Clone)]
struct NewToken(Result<SecretToken, Fault>);

pub(crate) async fn call_with_cookie(endpoint: Arc<Endpoint>, request: Request) -> Response {
    let (mut parts, body) = request.into_parts();
    let lines = prepare_cookie(&endpoint, &mut parts);
    let mut response = endpoint.call(Request::from_parts(parts, body)).await;
    if response.status().is_success() {
        let headers = response.headers_mut();
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        for line in lines {
            headers.append(SET_COOKIE, line);
        }
    }
    response
}

/// Returns the values of `Set-Cookie` for a successful response.
fn prepare_cookie(endpoint: &Endpoint, request: &mut Parts) -> Vec<HeaderValue> {
    let Some(change) = &endpoint.cookie else { return Vec::new() };
    if change.token_field.is_none() {
        return change.cookie.clearing();
    }
    // A retry would get the recorded answer without a check of its password, and a token that has no session.
    request.headers.remove("idempotency-key");
    let token = SecretToken::random();
    let lines = token.iter().filter_map(|token| change.cookie.setting(token)).collect();
    request.extensions.insert(NewToken(token));
    lines
}

/// The field of `sets_cookie` and its value, if the route has that option.
pub(super) fn new_token<'a>(
    endpoint: &'a Endpoint,
    request: &'a Parts,
) -> Result<Option<(&'a str, &'a str)>, CallError> {
    let Some(field) = endpoint.cookie.as_ref().and_then(|change| change.token_field.as_deref())
    else {
        return Ok(None);
    };
    match request.extensions.get() {
        Some(NewToken(Ok(token))) => Ok(Some((field, token.expose()))),
        Some(NewToken(Err(fault))) => Err(CallError::Fault(fault.clone())),
        None => Err(CallError::Fault(Fault::internal("the request has got no new token"))),
    }
}
