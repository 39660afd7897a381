//! Reads the URLs of redis-cli, and those with which other clients name sentinels:
//! `redis+sentinel://a,b/SERVICE/2`, and `redis-sentinel://a,b/2#SERVICE` of Lettuce.

use percent_encoding::percent_decode_str;

use super::options::{Options, present};
use super::{FORMS, Login};

pub(super) fn read(scheme: &str, rest: &str) -> Result<Options, String> {
    let mut options = Options::default();
    let scheme = scheme.to_ascii_lowercase();
    let base = scheme.strip_suffix("+sentinel").or(scheme.strip_suffix("-sentinel"));
    options.has_tls = match base.unwrap_or(&scheme) {
        "redis" | "valkey" => false,
        "rediss" | "valkeys" => true,
        _ => return Err(format!("write it as {FORMS}")),
    };
    // The last `@`, so that a password needs no escapes except for `%`.
    let (login, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
    if login.split(['?', '&']).skip(1).any(is_password_option) {
        return Err("write an `@` in an option as `%40`".to_owned());
    }
    // As in redis-cli, a single word is the password.
    let (user, password) = login.split_once(':').unwrap_or(("", login));
    options.login = Login { user: present(&decode(user)?), password: present(&decode(password)?) };
    let (rest, fragment) = match rest.split_once('#') {
        Some(parts) if base.is_some() => parts,
        _ => (rest, ""),
    };
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (servers, path) = rest.split_once('/').unwrap_or((rest, ""));
    options.servers = servers.split(',').map(ToOwned::to_owned).collect();
    for option in query.split('&').filter(|option| !option.is_empty()) {
        let (name, value) = option.split_once('=').unwrap_or((option, ""));
        options.set(name, &decode(value)?)?;
    }
    let mut path = path.trim_end_matches('/');
    if base.is_some() && options.service.is_none() {
        let mut service = fragment;
        if fragment.is_empty() {
            (service, path) = path.split_once('/').unwrap_or((path, ""));
        }
        let missing =
            "it lacks the name of the service: write it as redis+sentinel://host:port/NAME";
        options.service = Some(present(&decode(service)?).ok_or(missing)?);
    } else if !fragment.is_empty() {
        return Err("write a `#` in an option as `%23`".to_owned());
    }
    if !path.is_empty() {
        options.set_database(path)?;
    }
    Ok(options)
}

/// The rest of such a password would be taken for a host, which errors show.
fn is_password_option(option: &str) -> bool {
    option.split_once('=').is_some_and(|(name, _)| name.to_ascii_lowercase().ends_with("password"))
}

fn decode(text: &str) -> Result<String, &'static str> {
    let decoded = percent_decode_str(text).decode_utf8();
    Ok(decoded.map_err(|_| "write a `%` in it as `%25`")?.into_owned())
}
