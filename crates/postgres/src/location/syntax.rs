//! Splits the two forms of a connection string into keywords and values. The driver's parser knows only some keywords.

use percent_encoding::percent_decode_str;

use super::parameters::keyword;

pub(super) const FORMS: &str = "it must look like postgres://user:password@host/database, or like `host=db \
                                dbname=shop user=app`";

/// Keywords with their values, of which the last one counts. A password need not be UTF-8.
pub(super) type Pairs = Vec<(&'static str, Vec<u8>)>;

/// Reads a URL, or a list of `key=value`. None if `text` is neither.
pub(super) fn parse(text: &str) -> Option<Result<Pairs, String>> {
    match ["postgres://", "postgresql://"].iter().find_map(|scheme| text.strip_prefix(scheme)) {
        Some(rest) => Some(url(rest)),
        None => text.contains('=').then(|| list(text)),
    }
}

fn url(text: &str) -> Result<Pairs, String> {
    let (login, rest) = split_login(text);
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (user, password) = login.split_once(':').unwrap_or((login, ""));
    let (servers, database) = rest.split_once('/').unwrap_or((rest, ""));
    // The rest of a password with `@` and `/` would be taken for a host, and shown in errors.
    let may_be_password = database.contains('@') && !password.is_empty() && !servers.contains(':');
    if !login.is_empty() && (servers.contains('@') || may_be_password) {
        return Err("its user, password or database has an `@`: write it as `%40`".to_owned());
    }
    let servers: Result<(Vec<_>, Vec<_>), _> = servers.split(',').map(split_port).collect();
    let (hosts, ports) = servers.map(|(hosts, ports)| (hosts.join(","), ports.join(",")))?;
    let parts = [user, password, &hosts, &ports, database];
    let parts = ["user", "password", "host", "port", "dbname"].into_iter().zip(parts);
    let parts = parts.filter(|(_, value)| !value.is_empty());
    let mut pairs = Vec::from_iter(parts.map(|(name, value)| (name, decode(value))));
    let mut follows_secret = false;
    for option in query.split('&').filter(|option| !option.is_empty()) {
        let (name, value) = option.split_once('=').ok_or("an option has no `=`")?;
        let name = percent_decode_str(name).decode_utf8_lossy();
        // As the URLs of JDBC have it.
        let is_ssl = (&*name, value) == ("ssl", "true");
        let (name, value) = if is_ssl { ("sslmode", "require") } else { (&*name, value) };
        push(&mut pairs, name, decode(value), &mut follows_secret)?;
    }
    Ok(pairs)
}

/// Splits at the first `@`, unless that is in an option, or in a path that follows no password. Unlike in libpq, a
/// password may have a `/`.
fn split_login(text: &str) -> (&str, &str) {
    let is_option = |rest: &str| rest.split_once('=').is_some_and(|pair| keyword(pair.0).is_some());
    let is_login = |login: &str| {
        !login.split(['?', '&']).skip(1).any(|rest| login.contains('?') && is_option(rest))
            && login.split_once('/').is_none_or(|(before, _)| before.contains(':'))
    };
    text.split_once('@').filter(|(login, _)| is_login(login)).unwrap_or(("", text))
}

fn split_port(server: &str) -> Result<(&str, &str), &'static str> {
    let Some(rest) = server.strip_prefix('[') else {
        return Ok(server.split_once(':').unwrap_or((server, "")));
    };
    match rest.split_once(']') {
        Some((host, port)) if !host.is_empty() && (port.is_empty() || port.starts_with(':')) => {
            Ok((host, port.trim_start_matches(':')))
        }
        _ => Err("an IPv6 address must look like [::1]:5432"),
    }
}

fn decode(text: &str) -> Vec<u8> {
    percent_decode_str(text).collect()
}

fn list(text: &str) -> Result<Pairs, String> {
    let mut pairs = Vec::new();
    let mut rest = text.trim_ascii_start();
    let mut follows_secret = false;
    while !rest.is_empty() {
        let name = rest.split_once('=').map(|(name, rest)| (name.trim_ascii_end(), rest));
        let Some((name, after)) = name.filter(|(name, _)| !name.contains(char::is_whitespace))
        else {
            return Err("a word has no `=`: put a value with blanks in single quotes".to_owned());
        };
        let (value, after) = value(after.trim_ascii_start())?;
        push(&mut pairs, name, value.into(), &mut follows_secret)?;
        rest = after.trim_ascii_start();
    }
    Ok(pairs)
}

/// Reads the value with which `text` begins, and returns it with the rest.
fn value(text: &str) -> Result<(String, &str), &'static str> {
    let quoted = text.strip_prefix('\'');
    let mut value = String::new();
    let mut chars = quoted.unwrap_or(text).chars();
    loop {
        match (chars.next(), quoted) {
            (None, Some(_)) => return Err("a quote is not closed"),
            (None, None) | (Some('\''), Some(_)) => break,
            (Some(char), None) if char.is_ascii_whitespace() => break,
            (Some('\\'), _) => value.extend(chars.next()),
            (Some(char), _) => value.push(char),
        }
    }
    Ok((value, chars.as_str()))
}

/// An unknown name is not quoted if it `follows_secret`, whose rest it may be.
fn push(
    pairs: &mut Pairs,
    name: &str,
    value: Vec<u8>,
    follows_secret: &mut bool,
) -> Result<(), String> {
    let Some(known) = keyword(name) else {
        let is_word =
            name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-[]".contains(&byte));
        return Err(match (*follows_secret, is_word) {
            (true, _) => "an unknown option follows the password, or is a part of it".to_owned(),
            (false, true) => format!("unknown option `{name}`; {FORMS}"),
            (false, false) => FORMS.to_owned(),
        });
    };
    *follows_secret = known.ends_with("password");
    pairs.push((known, value));
    Ok(())
}
