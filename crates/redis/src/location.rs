use std::fmt;
use std::net::Ipv6Addr;

use percent_encoding::percent_decode_str;

use crate::tls::TlsSettings;

#[cfg(test)]
mod fuzz;

const DEFAULT_PORT: u16 = 6379;

const FORMS: &str = "host:port or redis://user:password@host:port";

/// Where the server is, and how to log in. Neither `Display` nor `Debug` shows the password.
#[derive(Default, PartialEq, Eq)]
pub(crate) struct Location {
    /// A name or an IP address, without brackets.
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) database: u16,
    pub(crate) user: Option<String>,
    pub(crate) password: Option<String>,
    pub(crate) tls: Option<TlsSettings>,
}

impl Location {
    /// Reads a URL, or `host:port` with the options of StackExchange.Redis.
    ///
    /// # Errors
    /// When the address is invalid. The error never quotes the text, which may contain a password.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
        let parsed = match text.split_once("://").filter(|(scheme, _)| !scheme.contains(',')) {
            Some((scheme, rest)) => Self::from_url(scheme, rest),
            None => Self::from_options(text),
        };
        parsed.map_err(|why| format!("the address of Redis is invalid: {why}"))
    }

    fn from_url(scheme: &str, rest: &str) -> Result<Self, String> {
        let tls = match &*scheme.to_ascii_lowercase() {
            "redis" | "valkey" => None,
            "rediss" | "valkeys" => Some(TlsSettings::default()),
            _ => return Err(format!("write it as {FORMS}")),
        };
        // The last `@`, so that a password needs no escapes except for `%`.
        let (login, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        // As in redis-cli, a single word is the password.
        let (user, password) = login.split_once(':').unwrap_or(("", login));
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (server, database) = rest.split_once('/').unwrap_or((rest, ""));
        let (user, password) = (present(&decode(user)?), present(&decode(password)?));
        let database = parse_database(database.trim_end_matches('/'))?;
        let mut location = Self { user, password, tls, database, ..Self::at(server)? };
        for option in query.split('&').filter(|option| !option.is_empty()) {
            let (name, file) = option.split_once('=').unwrap_or((option, ""));
            let file = Some(decode(file)?.into());
            match (name, &mut location.tls) {
                ("cacert", Some(tls)) => tls.roots = file,
                ("cert", Some(tls)) => tls.certificate = file,
                ("key", Some(tls)) => tls.key = file,
                _ => {
                    return Err("unsupported option: only rediss:// has options, and they are `cacert`, `cert` and `key`".to_owned());
                }
            }
        }
        Ok(location)
    }

    fn from_options(text: &str) -> Result<Self, String> {
        let mut parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
        let mut location = Self::at(parts.next().unwrap_or_default().trim_end_matches('/'))?;
        for part in parts {
            let Some((name, value)) = part.split_once('=') else {
                return Err(
                    "name one server, the primary; a password with a comma needs a URL".to_owned()
                );
            };
            let value = value.trim();
            match (&*name.trim().to_ascii_lowercase(), &*value.to_ascii_lowercase()) {
                ("user", _) => location.user = present(value),
                ("password", _) => location.password = present(value),
                ("defaultdatabase", _) => location.database = parse_database(value)?,
                ("ssl", "true") => location.tls = Some(TlsSettings::default()),
                ("ssl", "false") => location.tls = None,
                // A node always tries again when the server is down.
                ("abortconnect", "false") => {}
                _ => {
                    let known =
                        "user, password, defaultDatabase, ssl=true|false and abortConnect=false";
                    return Err(format!("the known options are {known}"));
                }
            }
        }
        Ok(location)
    }

    /// Reads `host` or `host:port`.
    fn at(server: &str) -> Result<Self, String> {
        let (host, port) = match server.rsplit_once(':').filter(|_| !server.ends_with(']')) {
            Some((host, port)) => (host, port.parse().ok().filter(|port| *port > 0)),
            None => (server, Some(DEFAULT_PORT)),
        };
        let is_name = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
        let host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
            Some(ip) if ip.parse::<Ipv6Addr>().is_ok() => ip,
            None if !host.is_empty() && host.bytes().all(is_name) => host,
            _ => return Err(format!("it must name one host: write it as {FORMS}")),
        };
        let port = port.ok_or("its port must be a number from 1 to 65535")?;
        Ok(Self { host: host.to_owned(), port, ..Self::default() })
    }
}

fn parse_database(text: &str) -> Result<u16, &'static str> {
    if text.is_empty() { Ok(0) } else { text.parse().map_err(|_| "its database must be a number") }
}

fn decode(text: &str) -> Result<String, &'static str> {
    Ok(percent_decode_str(text)
        .decode_utf8()
        .map_err(|_| "write a `%` in it as `%25`")?
        .into_owned())
}

fn present(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port, database, .. } = self;
        match host.contains(':') {
            true => write!(f, "[{host}]:{port}")?,
            false => write!(f, "{host}:{port}")?,
        }
        if *database == 0 { Ok(()) } else { write!(f, "/{database}") }
    }
}

impl fmt::Debug for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_in_all_forms() {
        for (text, shown, user, password, has_tls) in [
            ("\u{feff} localhost:7000/\r\n", "localhost:7000", None, None, false),
            ("cache,", "cache:6379", None, None, false),
            ("[::1]", "[::1]:6379", None, None, false),
            ("REDIS://[::1]:1/", "[::1]:1", None, None, false),
            ("redis://:p@ss/#?@cache/3", "cache:6379/3", None, Some("p@ss/#?"), false),
            ("redis://secret@cache", "cache:6379", None, Some("secret"), false),
            ("rediss://app:a%25b@cache:1?cacert=ca.pem", "cache:1", Some("app"), Some("a%b"), true),
            (
                "c:1, Password=a://B=, SSL=True,abortConnect=False",
                "c:1",
                None,
                Some("a://B="),
                true,
            ),
            ("c:1,user=app,password=p,defaultDatabase=2", "c:1/2", Some("app"), Some("p"), false),
        ] {
            let read = Location::parse(text).expect(text);
            let found = (read.user.as_deref(), read.password.as_deref(), read.tls.is_some());
            assert_eq!((&*read.to_string(), found), (shown, (user, password, has_tls)), "{text}");
        }
    }

    #[test]
    fn an_invalid_address_is_explained_and_not_quoted() {
        for (text, expected) in [
            ("", "must name one host"),
            ("http://:secret@cache", "write it as host:port"),
            ("app:secret@cache:6379", "must name one host"),
            ("redis://app:secret", "port must be a number"),
            ("redis://:secret@a:1,b:2", "must name one host"),
            ("a:1,b:2,password=secret", "name one server"),
            ("a:1,serviceName=secret", "the known options are"),
            ("redis://:secret@cache/orders", "database must be a number"),
            ("redis://:secret@cache?cacert=ca.pem", "only rediss:// has options"),
        ] {
            let why = Location::parse(text).expect_err(text);
            assert!(why.contains(expected) && !why.contains("secret"), "{text}: {why}");
        }
    }
}
