//! Tells tokens for access from the other tokens that an issuer signs with the same keys (RFC 8725, 3.11 and 3.12).

use serde_json::Value;

use super::claims::items;
use super::jwt::Jwt;

/// The values of Keycloak's claim `typ`, and of Cognito's `token_use`, for tokens that are meant for the issuer or a client.
const OTHER_USES: [&str; 4] = ["id", "refresh", "offline", "logout"];

/// `types` are the only ones to accept, separated by commas. `required` are the values of claims that the program asks for.
///
/// # Errors
/// What kind of token it is.
pub(super) fn check(
    jwt: &Jwt<'_>,
    types: Option<&str>,
    required: &[(String, String)],
) -> Result<(), String> {
    let given = media_type(jwt.media_type.as_deref().unwrap_or("JWT"));
    let is_accepted = match types {
        Some(types) => items(types).any(|own| media_type(own) == given),
        // A type with a `+` is registered for one purpose. `at+jwt` is that of RFC 9068, and Okta adds a prefix to it.
        None => !given.contains('+') || given == "at+jwt" || given.ends_with("-at+jwt"),
    };
    if !is_accepted {
        let expected =
            types.map_or("an access token".to_owned(), |types| format!("one with `{types}`"));
        return Err(format!("the token has the type `{given}`: send {expected}"));
    }
    // RFC 8417, 2.2. The tokens of a logout need no type.
    if jwt.claims.get("events").is_some_and(Value::is_object) {
        return Err("the token reports an event, such as a logout: send an access token".to_owned());
    }
    for claim in ["typ", "token_use"] {
        let Some(label) = jwt.claims.get(claim).and_then(Value::as_str) else { continue };
        let is_other_use = OTHER_USES.iter().any(|other| other.eq_ignore_ascii_case(label));
        let is_required = required.iter().any(|(name, value)| name == claim && value == label);
        if is_other_use && !is_required {
            return Err(format!("the token is of the kind `{label}`: send an access token"));
        }
    }
    Ok(())
}

/// Refuses a token that its issuer has meant to be useless without the proof of a key (RFC 7800).
pub(super) fn check_unbound(jwt: &Jwt<'_>) -> Result<(), String> {
    let why = "the token is bound to a key (`cnf`), whose proof this service does not check: send a bearer token";
    if jwt.claims.get("cnf").is_none_or(Value::is_null) { Ok(()) } else { Err(why.to_owned()) }
}

/// RFC 7515, 4.1.9.
fn media_type(text: &str) -> String {
    let text = text.to_ascii_lowercase();
    text.strip_prefix("application/").unwrap_or(&text).to_owned()
}
