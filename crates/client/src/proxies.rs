//! Chooses the proxy for a URL.

#[cfg(test)]
mod fuzz;

use std::fmt;

use catga_host::Environment;
use http::Uri;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};

use crate::url::{address, is_loopback, is_tls, port};

/// The proxies for `http` and `https`, and the servers that are reached without them. The default has none.
#[derive(Clone, Debug, Default)]
pub struct Proxies {
    http: Option<Proxy>,
    https: Option<Proxy>,
    /// Names, addresses and networks, each for one port or for all.
    exceptions: Vec<(String, Option<u16>)>,
}

/// A proxy, and the variable that names it.
#[derive(Clone, Debug)]
pub(crate) struct Proxy {
    variable: &'static str,
    /// None if the variable has no URL of an HTTP proxy.
    server: Option<Intercept>,
}

impl Proxies {
    /// Reads `https_proxy`, `http_proxy`, `all_proxy` and `no_proxy`, or else these names in capitals.
    ///
    /// A URL of this machine never goes to a proxy on another one, nor without TLS to any proxy. A variable with an
    /// unusable value fails the requests that need it. `all_proxy` is ignored then, since it often names a SOCKS proxy.
    pub fn of(variables: &Environment) -> Self {
        let find = |names: [&'static str; 2]| {
            let variable = names.into_iter().find(|name| variables.is_set(name))?;
            Some((variable, variables.secret(variable).ok().flatten().unwrap_or_default()))
        };
        let proxy = |names| find(names).map(|(variable, url)| Proxy::new(variable, &url));
        let all = proxy(["all_proxy", "ALL_PROXY"]).filter(|proxy| proxy.server.is_some());
        let exceptions = ["no_proxy", "NO_PROXY"].into_iter().find(|name| variables.is_set(name));
        let exceptions = exceptions.and_then(|name| variables.shared_secret(name).ok().flatten());
        let exceptions = exceptions.unwrap_or_default();
        let exceptions = exceptions
            .split(|character: char| ",;\"'".contains(character) || character.is_whitespace());
        Self {
            http: proxy(["http_proxy", "HTTP_PROXY"]).or_else(|| all.clone()),
            https: proxy(["https_proxy", "HTTPS_PROXY"]).or(all),
            exceptions: exceptions.filter(|text| !text.is_empty()).map(exception).collect(),
        }
    }

    /// None if `url` is reached directly.
    pub(crate) fn for_url(&self, url: &Uri) -> Option<&Proxy> {
        let proxy = if is_tls(url) { &self.https } else { &self.http }.as_ref()?;
        let is_here = proxy.server.as_ref().is_some_and(|server| is_loopback(server.uri()));
        if is_loopback(url) && !(is_here && is_tls(url)) {
            return None;
        }
        let exceptions = self
            .exceptions
            .iter()
            .filter(|exception| exception.1.is_none_or(|excepted_port| excepted_port == port(url)));
        let names: Vec<_> = exceptions.map(|(name, _)| name.as_str()).collect();
        // The matcher applies `*` only to names, and not to addresses.
        let matcher = Matcher::builder().all("proxy").no(names.join(",")).build_lossy();
        (!names.contains(&"*") && matcher.intercept(url).is_some()).then_some(proxy)
    }
}

/// Translates the forms of other clients that the matcher lacks: `*.example.com`, `host:8443` and `[::1]`.
fn exception(text: &str) -> (String, Option<u16>) {
    let with_port =
        text.rsplit_once(':').filter(|(host, _)| !host.contains(':') || host.ends_with(']'));
    let (name, port) = match with_port.and_then(|(name, port)| Some((name, port.parse().ok()?))) {
        Some((name, port)) => (name, Some(port)),
        None => (text, None),
    };
    (name.strip_prefix("*.").unwrap_or(name).trim_matches(['[', ']']).to_owned(), port)
}

impl Proxy {
    fn new(variable: &'static str, url: &str) -> Self {
        // With a `/` or a second `@` in the password, a part of it would be taken for the host, and be logged.
        let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
        let is_clear =
            rest.rsplit_once('@').is_none_or(|(user, _)| !user.contains(['@', '/', '?', '#']));
        let any = Uri::from_static("http://server");
        let server = Matcher::builder().all(url).build_lossy().intercept(&any).filter(|server| {
            let url = server.uri();
            let has_valid_port = url.port().is_some()
                || url.authority().is_some_and(|authority| authority == authority.host());
            is_clear && has_valid_port && matches!(url.scheme_str(), Some("http" | "https"))
        });
        Self { variable, server }
    }

    /// Its URL and its credentials.
    pub(crate) fn server(&self) -> Result<&Intercept, String> {
        self.server.as_ref().ok_or_else(|| {
            format!(
                "{} must be the URL of an HTTP proxy, such as http://user:password@proxy:3128, without quotes and \
                 with `@:/?#` in the password percent-encoded",
                self.variable
            )
        })
    }
}

impl fmt::Display for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let address = self.server.as_ref().map(|server| address(server.uri())).unwrap_or_default();
        write!(f, "the proxy {address} of {}", self.variable)
    }
}
