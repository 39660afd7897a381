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

use super::Endpoint;
use crate::SecretToken;
use crate::auth::session_cookie::CookieChange;

/// The extension of a request that has the token for its command.
#[derive(Clone)]
pub(super) struct NewToken(pub(super) Result<SecretToken, Fault>);

pub(crate) struct CookieRoute {
    pub(crate) endpoint: Arc<Endpoint>,
    pub(crate) change: CookieChange,
}

impl CookieRoute {
    pub(crate) async fn serve(self: Arc<Self>, request: Request) -> Response {
        let (mut parts, body) = request.into_parts();
        let lines = prepare_cookie(&self.change, &mut parts);
        let mut response = self.endpoint.serve(Request::from_parts(parts, body)).await;
        if response.status().is_success() {
            let headers = response.headers_mut();
            headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
            for line in lines {
                headers.append(SET_COOKIE, line);
            }
        }
        response
    }
}

/// Returns the values of `Set-Cookie` for a successful response.
fn prepare_cookie(change: &CookieChange, request: &mut Parts) -> Vec<HeaderValue> {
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
