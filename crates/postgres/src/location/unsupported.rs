//! The parameters of libpq that a node cannot follow.

use super::Parameters;

/// Keywords, the values with which a node can connect, and why it cannot with others.
const REFUSED: &[(&str, &[&str], &str)] = &[
    ("gssencmode", &["disable", "prefer"], "a node has no GSSAPI; use TLS"),
    ("max_protocol_version", &["3.0", "3.2", "latest"], "a node speaks the version 3.0"),
    ("min_protocol_version", &["3.0"], "a node speaks the version 3.0"),
    ("oauth_client_id", &[], NO_OAUTH),
    ("oauth_client_secret", &[], NO_OAUTH),
    ("oauth_issuer", &[], NO_OAUTH),
    ("oauth_scope", &[], NO_OAUTH),
    ("replication", &["0", "false", "no", "off"], "a node needs an ordinary session"),
    ("scram_client_key", &[], "give the password"),
    ("scram_server_key", &[], "give the password"),
    ("sslkeylogfile", &[], "a node writes no keys of TLS to a file"),
    (
        "target_session_attrs",
        &["any", "read-write", "primary", "prefer-standby"],
        "a node writes, so it needs `read-write` or `primary`",
    ),
];

const NO_OAUTH: &str = "a node has no OAuth; use a password or a certificate";

/// Returns a warning for each parameter whose effect differs from that in libpq, and does no harm.
///
/// # Errors
/// When a node would have to ignore a parameter that matters.
pub(super) fn check(given: &Parameters) -> Result<Vec<&'static str>, String> {
    for (keyword, values, why) in REFUSED {
        if given.text(keyword)?.is_some_and(|value| !values.contains(&&*value.to_ascii_lowercase()))
        {
            return Err(given.wrong(keyword, &format!("has a value that is not supported: {why}")));
        }
    }
    let mut warnings = Vec::new();
    let encoding = given.text("client_encoding")?.unwrap_or("auto").to_ascii_lowercase();
    if !["auto", "unicode", "utf8"].contains(&&*encoding.replace(['-', '_'], "")) {
        warnings.push("`client_encoding` has no effect: the texts of a node are UTF-8");
    }
    if given.text("target_session_attrs")? == Some("prefer-standby") {
        warnings
            .push("`target_session_attrs=prefer-standby` has no effect: a node needs the primary");
    }
    if given.text("sslcompression")?.is_some_and(|value| value.starts_with('1')) {
        warnings.push("`sslcompression` has no effect: TLS does not compress");
    }
    let is_optional = matches!(given.text("sslmode")?, None | Some("allow" | "prefer"));
    if is_optional && given.text("sslrootcert")?.is_some_and(|file| file != "system") {
        warnings
            .push("`sslrootcert` has no effect while TLS is optional: add `sslmode=verify-full`");
    }
    Ok(warnings)
}
