//! Parses lists of URLs. No error contains credentials.

use std::net::{IpAddr, Ipv6Addr};

use percent_encoding::percent_decode_str;

use super::Login;

const CLIENT_PORT: u16 = 4222;
const MONITOR_PORT: u16 = 8222;

/// The servers of a list of URLs.
#[derive(Clone)]
pub(crate) struct Servers {
    /// At least one.
    pub(crate) endpoints: Vec<Endpoint>,
    /// The credentials in the URLs. The client library ignores those, so they are passed to it separately.
    pub(crate) login: Option<Login>,
}

/// A URL without credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Endpoint {
    pub(crate) scheme: &'static str,
    /// A name, an IPv4 address, or an IPv6 address in brackets.
    host: String,
    port: u16,
}

impl Endpoint {
    /// `host:port`.
    pub(crate) fn authority(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    pub(super) fn is_loopback(&self) -> bool {
        let address = self.host.trim_matches(['[', ']']).parse::<IpAddr>();
        self.host == "localhost" || address.is_ok_and(|address| address.is_loopback())
    }
}

catga_host::format_as!(Display for Endpoint, |endpoint| "{}://{}", endpoint.scheme, endpoint.authority());

/// Parses the URLs of servers.
pub(crate) fn servers(text: &str) -> Result<Servers, String> {
    let invalid = |reason: &str| {
        let (shown, hint) = if text.contains('@') {
            (String::new(), ", and percent-encode commas and blanks in a password")
        } else {
            (format!(" `{}`", text.trim().escape_debug()), "")
        };
        format!("the NATS URL{shown} is invalid ({reason}): write it as nats://host:4222{hint}")
    };
    let mut servers = Servers { endpoints: Vec::new(), login: None };
    for url in items(text) {
        let (endpoint, credentials) = parse(url, &["nats", "tls"], CLIENT_PORT).map_err(invalid)?;
        servers.endpoints.push(endpoint);
        let Some(credentials) = credentials else { continue };
        let login = login(credentials).ok_or_else(|| invalid("its credentials are not UTF-8"))?;
        if *servers.login.get_or_insert_with(|| login.clone()) != login {
            return Err(invalid("the servers have different credentials"));
        }
    }
    if servers.endpoints.is_empty() {
        return Err(invalid("it names no server"));
    }
    Ok(servers)
}

/// Parses the URLs of monitoring ports.
pub(crate) fn monitors(text: &str) -> Result<Vec<Endpoint>, String> {
    let parsed = items(text).map(|url| {
        match parse(url.strip_suffix("/varz").unwrap_or(url), &["http"], MONITOR_PORT)? {
            (endpoint, None) => Ok(endpoint),
            (_, Some(_)) => Err("it has credentials"),
        }
    });
    parsed.collect::<Result<_, _>>().map_err(|reason| {
        format!("the URL of a NATS monitoring port is invalid ({reason}): write Nats__Monitor as http://host:8222")
    })
}

fn items(text: &str) -> impl Iterator<Item = &str> {
    let is_separator = |c: char| c == ',' || c.is_whitespace();
    catga_host::trimmed(text).split(is_separator).filter(|item| !item.is_empty())
}

/// Returns the endpoint and the credentials of `url`. The first of `schemes` is the default.
fn parse<'a>(
    url: &'a str,
    schemes: &[&'static str],
    default_port: u16,
) -> Result<(Endpoint, Option<&'a str>), &'static str> {
    if url.starts_with(['"', '\'']) {
        return Err("it is in quotes");
    }
    let (scheme, rest) = url.split_once("://").unwrap_or((schemes[0], url));
    let scheme = schemes.iter().find(|known| known.eq_ignore_ascii_case(scheme));
    let scheme = *scheme.ok_or("its scheme is not supported")?;
    let (credentials, authority) = match rest.rsplit_once('@') {
        Some((credentials, authority)) => (Some(credentials), authority),
        None => (None, rest),
    };
    let authority = authority.trim_end_matches('/');
    if authority.contains(['/', '?', '#']) {
        return Err("it has a path");
    }
    let (host, port) = match authority.rsplit_once(':') {
        Some((host, port)) if !authority.ends_with(']') => {
            let port = port.parse().ok().filter(|port| *port > 0);
            (host, port.ok_or("its port is not a number from 1 to 65535")?)
        }
        _ => (authority, default_port),
    };
    if !is_host(host) {
        return Err("its host is neither a name nor an IP address");
    }
    let endpoint = Endpoint { scheme, host: host.to_ascii_lowercase(), port };
    Ok((endpoint, credentials.filter(|credentials| !credentials.is_empty())))
}

fn is_host(host: &str) -> bool {
    match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(address) => address.parse::<Ipv6Addr>().is_ok(),
        None => {
            let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
            !host.is_empty() && host.bytes().all(is_allowed)
        }
    }
}

/// `user:password`, or a token.
fn login(credentials: &str) -> Option<Login> {
    let decoded = |text| Some(percent_decode_str(text).decode_utf8().ok()?.into_owned());
    Some(match credentials.split_once(':') {
        Some((name, password)) => {
            Login::User { name: decoded(name)?, password: decoded(password)? }
        }
        None => Login::Token(decoded(credentials)?),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NatsOptions;

    #[test]
    fn urls_are_read_as_people_type_them() {
        for (typed, meant) in [
            ("localhost", "nats://localhost:4222"),
            ("\u{feff} NATS://Host:1/ \r\n", "nats://host:1"),
            (
                "a:1, tls://b,\n[::1],[::1]:2,",
                "nats://a:1,tls://b:4222,nats://[::1]:4222,nats://[::1]:2",
            ),
        ] {
            assert_eq!(NatsOptions::new(typed).to_string(), meant);
        }
        let monitors = monitors("a, http://b:1/varz").expect("two URLs");
        assert_eq!(monitors.iter().map(Endpoint::authority).collect::<Vec<_>>(), ["a:8222", "b:1"]);
    }

    #[test]
    fn credentials_are_taken_from_a_url() {
        let login = |url| servers(url).ok().and_then(|servers| servers.login);
        let user = Login::User { name: "app".into(), password: "p@s:s,/".into() };
        assert!(login("nats://app:p@s:s%2C/@a,b") == Some(user));
        assert!(login("secret@a") == Some(Login::Token("secret".into())));
    }

    #[test]
    fn an_error_names_the_cause_and_no_password() {
        for (typed, cause) in [
            (" ", "names no server"),
            ("'nats://a'", "in quotes"),
            ("http://a", "scheme"),
            ("a:42222222", "port"),
            ("a;b", "host"),
            ("nats://a/orders", "path"),
            ("nats://app:secret,secret@a", "percent-encode"),
            ("app:secret@a,app:other@b", "different credentials"),
        ] {
            let error = servers(typed).err().expect("it is invalid");
            assert!(error.contains(cause) && !error.contains("secret"), "{typed}: {error}");
        }
    }
}
