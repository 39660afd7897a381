//! Writes `WWW-Authenticate`: the schemes of a route, and what is wrong with a bearer token (RFC 6750, 3).

use axum::http::header::WWW_AUTHENTICATE;
use axum::http::{HeaderMap, HeaderValue};

/// A reason may quote the token, and proxies refuse a response with long headers.
const TEXT_BYTES_MAX: usize = 256;

/// Clients get a new token after this challenge.
pub(crate) fn invalid_token(why: &str) -> HeaderValue {
    let why: String =
        why.chars().filter(|char| *char == ' ' || is_plain(*char)).take(TEXT_BYTES_MAX).collect();
    challenge("invalid_token", Some(("error_description", &why)))
}

/// `grants` are all that the route needs. They are left out if one cannot be a scope.
pub(crate) fn insufficient_scope(grants: &[String]) -> HeaderValue {
    let scope = grants.join(" ");
    let is_valid =
        scope.len() <= TEXT_BYTES_MAX && grants.iter().all(|grant| grant.chars().all(is_plain));
    challenge("insufficient_scope", is_valid.then_some(("scope", &scope)))
}

/// Adds a challenge for each of `schemes` to `headers`, which have one for `Bearer`.
pub(crate) fn name_schemes(
    headers: &mut HeaderMap,
    keeps_bearer: bool,
    schemes: impl Iterator<Item = &'static str>,
) {
    if !keeps_bearer {
        headers.remove(WWW_AUTHENTICATE);
    }
    for scheme in schemes {
        headers.append(WWW_AUTHENTICATE, HeaderValue::from_static(scheme));
    }
}

fn challenge(error: &str, more: Option<(&str, &str)>) -> HeaderValue {
    let more = more.map(|(name, value)| format!(", {name}=\"{value}\"")).unwrap_or_default();
    HeaderValue::try_from(format!("Bearer error=\"{error}\"{more}")).expect("it is visible ASCII")
}

fn is_plain(char: char) -> bool {
    char.is_ascii_graphic() && !matches!(char, '"' | '\\')
}
