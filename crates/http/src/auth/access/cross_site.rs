//! Detects cross-site request forgery.

use axum::http::header::{AUTHORIZATION, CONTENT_TYPE, COOKIE, ORIGIN, UPGRADE};
use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{HeaderValue, Method};

use super::AccessError;
use crate::auth::callers::{API_KEY_HEADER, Callers};
use crate::auth::layer_recheck::Admission;

/// The types that a page may send to another origin without a preflight request
/// (<https://fetch.spec.whatwg.org/#cors-safelisted-request-header>).
const FORM_TYPES: [&str; 3] =
    ["application/x-www-form-urlencoded", "multipart/form-data", "text/plain"];

/// True for a `POST` that any foreign page can make a browser send.
fn may_be_forged(request: &Parts) -> bool {
    let headers = &request.headers;
    let is_foreign = |site: &[u8]| matches!(site, b"cross-site" | b"same-site");
    if request.method != Method::POST
        || !headers.get("sec-fetch-site").is_some_and(|site| is_foreign(site.as_bytes()))
    {
        return false;
    }
    let is_form = headers.get(CONTENT_TYPE).is_none_or(|given| {
        let given = String::from_utf8_lossy(given.as_bytes()).trim().to_ascii_lowercase();
        FORM_TYPES.iter().any(|form| given.starts_with(form))
    });
    let had_preflight =
        !is_form || headers.contains_key(AUTHORIZATION) || headers.contains_key(API_KEY_HEADER);
    !had_preflight
}

/// The origin of the page that opens a WebSocket, unless it is the server's own. Not all browsers send `Sec-Fetch-Site`
/// there, and a page can set no header.
fn foreign_origin_of_socket(request: &Parts) -> Option<&HeaderValue> {
    let headers = &request.headers;
    // HTTP/2 opens a WebSocket by `CONNECT`.
    if !headers.contains_key(UPGRADE) && request.method != Method::CONNECT {
        return None;
    }
    let origin = headers.get(ORIGIN)?;
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    // The origin of a sandboxed page is `null`.
    let Some((_, page)) = origin.to_str().unwrap_or_default().split_once("://") else {
        return Some(origin);
    };
    let authority = request.uri.authority().map(Authority::as_str);
    let hosts = [text("host"), text("x-forwarded-host"), authority];
    let is_own = text("sec-fetch-site") == Some("same-origin")
        || hosts.into_iter().flatten().any(|host| host.eq_ignore_ascii_case(page));
    (!is_own).then_some(origin)
}

/// Rejects a request that may be forged, and has the user's cookie or certificate.
pub(super) async fn check(request: &Parts, callers: Option<&Callers>) -> Result<(), AccessError> {
    if !request.headers.contains_key(COOKIE) && !callers.is_some_and(Callers::reads_certificates) {
        return Ok(());
    }
    if may_be_forged(request) {
        return Err(AccessError::Denied(
            "a page of another origin cannot send a form or an empty request as the logged-in user: \
             send `Content-Type: application/json`"
                .to_owned(),
        ));
    }
    let Some(origin) = foreign_origin_of_socket(request) else { return Ok(()) };
    if let Some(admission) = Admission::of(request)
        && Box::pin(admission.allows_credentials_from(origin)).await
    {
        return Ok(());
    }
    Err(AccessError::Denied(
        "a page of another origin cannot open a WebSocket as the logged-in user: give `Routes::layer` a `CorsLayer` \
         with that origin and `allow_credentials(true)`. If it is the same origin, let the proxy pass on `Host` or \
         `X-Forwarded-Host`, with the port"
            .to_owned(),
    ))
}

/// Rejects a login or a logout that may be forged. A foreign page could log the user in to an account of its own.
pub(super) fn check_login(request: &Parts) -> Result<(), AccessError> {
    if !may_be_forged(request) {
        return Ok(());
    }
    Err(AccessError::Denied(
        "a page of another origin cannot log the user in or out by a form or an empty request: \
         send `Content-Type: application/json`"
            .to_owned(),
    ))
}
