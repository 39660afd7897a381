//! Calls other applications over HTTP. A request of the port goes in; the response of one of their nodes comes out.

mod node_url;
mod nodes;

use std::fmt;
use std::future::ready;
#[cfg(feature = "tls-client")]
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use catga_calls::{
    CallError, CallHandler, CallRequest, CallResponse, CallTransport, Headers, Serving,
};
use catga_client::{Connector, Proxies};
#[cfg(feature = "tls-client")]
use catga_host::tls_client::TlsClient;
use catga_host::{BoxFuture, Environment, Host};
use percent_encoding::{CONTROLS, percent_encode};

use self::node_url::NodeUrl;
use self::nodes::Nodes;

/// The path of a call, before the name of its message.
pub(crate) const PATH_PREFIX: &str = "/catga/call/";

/// The transport of an import whose application serves [`Routes::exports`](crate::Routes::exports).
///
/// It keeps connections open, and uses the URLs in turn. A URL that has failed is left out for 10 s, unless all others
/// fail too. So is one of several that answers no ping, until it does. It follows no redirects, and uses a proxy only
/// [on request](Self::proxy_from_env).
///
/// If no node accepts a connection, the call was not executed. After any other failure of the request, its outcome is
/// unknown. With `http`, the API key crosses the network as plain text.
///
/// # Example
/// ```
/// use catga::applications::{HttpCalls, Import};
///
/// # let key = "catga_0123";
/// let calls = HttpCalls::new("http://payments-1:5001,http://payments-2:5001").api_key(key);
/// let builder = catga::Catga::builder().import(Import::new("payments", calls));
/// ```
#[derive(Clone)]
#[must_use = "a transport has an effect once it is passed to `Import::new`"]
pub struct HttpCalls {
    urls: Result<Vec<NodeUrl>, String>,
    authorization: Result<Option<HeaderValue>, String>,
    #[cfg(feature = "tls-client")]
    tls: TlsClient,
    proxies: Proxies,
    /// Made by the first call.
    nodes: OnceLock<Arc<Nodes>>,
}

impl HttpCalls {
    /// Calls the application at `urls`: that of its load balancer, or those of its nodes, separated by commas. A URL may
    /// have a path, if a proxy serves the application below one. `https` needs the feature of that name.
    pub fn new(urls: impl AsRef<str>) -> Self {
        Self {
            urls: NodeUrl::parse_all(urls.as_ref()),
            authorization: Ok(None),
            #[cfg(feature = "tls-client")]
            tls: TlsClient::new().renewed(),
            proxies: Proxies::default(),
            nodes: OnceLock::new(),
        }
    }

    /// Sets the API key that names this application at the callee. It is sent as a bearer token.
    pub fn api_key(self, key: impl AsRef<str>) -> Self {
        let key = key.as_ref().trim();
        let is_valid = !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_graphic());
        let authorization = match HeaderValue::try_from(format!("Bearer {key}")) {
            Ok(mut value) if is_valid => {
                value.set_sensitive(true);
                Ok(Some(value))
            }
            _ => Err("the API key is empty, or has blanks or characters outside of ASCII".into()),
        };
        Self { authorization, nodes: OnceLock::new(), ..self }
    }

    /// Trusts only the CAs in this file, or the callee's own certificate. The default is the CAs of the system, or of
    /// `SSL_CERT_FILE`. In `catga`, this needs the feature `https` or `tokens`.
    #[cfg(feature = "tls-client")]
    pub fn ca(self, file: impl Into<PathBuf>) -> Self {
        Self { tls: self.tls.ca(Some(&file.into())), nodes: OnceLock::new(), ..self }
    }

    /// Presents this client certificate to a callee, or to a gateway before it, that asks for one. In `catga`, this
    /// needs the feature `https` or `tokens`.
    #[cfg(feature = "tls-client")]
    pub fn identity(self, certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        let tls = self.tls.identity(Some((&certificate.into(), &key.into())));
        Self { tls, nodes: OnceLock::new(), ..self }
    }

    /// Calls through the proxy of `HTTPS_PROXY` or `HTTP_PROXY`, unless `NO_PROXY` names the callee.
    ///
    /// It is not the default, since most callees are in the same network, and a proxy can read calls without TLS.
    pub fn proxy_from_env(self) -> Self {
        Self { proxies: Proxies::of(&Environment::of_process()), nodes: OnceLock::new(), ..self }
    }

    /// Reads the files if a URL needs them.
    #[cfg(feature = "tls-client")]
    fn tls(&self, urls: &[NodeUrl]) -> Result<Option<rustls::ClientConfig>, String> {
        urls.iter().any(NodeUrl::is_tls).then(|| self.tls.load()).transpose()
    }

    #[cfg(not(feature = "tls-client"))]
    fn tls(&self, urls: &[NodeUrl]) -> Result<(), String> {
        let url = urls.iter().find(|url| url.is_tls());
        url.map_or(Ok(()), |url| Err(format!("{url} needs the feature `https` of `catga`")))
    }

    fn nodes(&self, host: &Arc<dyn Host>) -> Result<Arc<Nodes>, String> {
        if let Some(nodes) = self.nodes.get() {
            return Ok(nodes.clone());
        }
        let urls = self.urls.clone()?;
        let authorization = self.authorization.clone()?;
        let connector = Connector::new(host.clone()).proxies(self.proxies.clone());
        #[cfg(feature = "tls-client")]
        let connector = self.tls(&urls)?.into_iter().fold(connector, Connector::tls);
        let nodes = || Arc::new(Nodes::new(host, urls, authorization, connector));
        Ok(self.nodes.get_or_init(nodes).clone())
    }
}

impl CallTransport for HttpCalls {
    fn check(&self) -> Result<(), String> {
        self.tls(&self.urls.clone()?)?;
        self.authorization.clone().map(drop)
    }

    fn call(
        &self,
        host: &Arc<dyn Host>,
        _callee: &str,
        request: CallRequest,
    ) -> BoxFuture<'static, Result<CallResponse, CallError>> {
        let nodes = self.nodes(host).map_err(CallError::NotSent);
        Box::pin(async move { nodes?.call(request).await })
    }

    fn reports_loss(&self, _callee: &str) -> bool {
        true
    }

    fn serve(&self, _: Arc<dyn CallHandler>) -> BoxFuture<'static, Result<Serving, String>> {
        let why = "`HttpCalls` only makes calls: remove `.over(…)` from the export, and add `Routes::exports`";
        Box::pin(ready(Err(why.to_owned())))
    }
}

impl fmt::Display for HttpCalls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HTTP")?;
        for (index, url) in self.urls.iter().flatten().enumerate() {
            write!(f, "{} {url}", if index == 0 { " at" } else { "," })?;
        }
        Ok(())
    }
}

impl fmt::Debug for HttpCalls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("HttpCalls").field(&format_args!("{self}")).finish()
    }
}

/// The headers of the port, without credentials.
pub(crate) fn call_headers(headers: &HeaderMap) -> Headers {
    let is_credential = |name: &str| matches!(name, "authorization" | "x-api-key" | "cookie");
    let passed = headers.iter().filter(|(name, _)| !is_credential(name.as_str()));
    // Byte by byte, so that keys in another encoding than UTF-8 stay distinct.
    passed
        .map(|(name, value)| (name.as_str(), percent_encode(value.as_bytes(), CONTROLS)))
        .collect()
}

/// The headers of HTTP. The values of the port are always valid, and so are the names that Catga uses.
pub(crate) fn http_headers(headers: &Headers) -> HeaderMap {
    let convert = |(name, value): (&str, &str)| {
        Some((HeaderName::try_from(name).ok()?, HeaderValue::try_from(value).ok()?))
    };
    headers.iter().filter_map(convert).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_in_latin_1_stay_distinct() {
        let key = |bytes: &[u8]| {
            let value = HeaderValue::from_bytes(bytes).expect("HTTP allows it");
            call_headers(
                &[(HeaderName::from_static("idempotency-key"), value)].into_iter().collect(),
            )
        };
        assert_ne!(key(b"j\xfcrgen-1"), key(b"j\xf6rgen-1"));
    }
}
