//! Gets the documents of an issuer.

use std::error::Error;
use std::fmt;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use axum::http::header::{ACCEPT, HOST, USER_AGENT};
use axum::http::{Request, StatusCode, Uri};
use bytes::Bytes;
use catga_host::{Connection, Host, timeout, tls_client};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::client::conn::http1::handshake;
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio_rustls::TlsConnector;

const FETCH_WAIT: Duration = Duration::from_secs(5);

const DOCUMENT_BYTES_MAX: usize = 1 << 20;

/// A URL that is safe from tampering in transit: `https`, or `http` on loopback.
#[derive(Debug)]
pub(super) struct SecureUrl(Uri);

impl SecureUrl {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        if text.split('/').nth(2).is_some_and(|authority| authority.contains('@')) {
            return Err("the URL must not contain a user or a password".to_owned());
        }
        let url = text.trim().parse().map(Self).ok().filter(|url| {
            let scheme = url.0.scheme_str();
            !url.host().is_empty() && (url.is_tls() || scheme == Some("http") && url.is_loopback())
        });
        url.ok_or_else(|| {
            format!("{text:?} must be a URL with `https`, or with `http` at localhost")
        })
    }

    pub(super) fn is_loopback(&self) -> bool {
        self.host().eq_ignore_ascii_case("localhost")
            || self.host().parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    }

    fn is_tls(&self) -> bool {
        self.0.scheme_str() == Some("https")
    }

    /// Without the brackets of an IPv6 address.
    fn host(&self) -> &str {
        self.0.host().unwrap_or_default().trim_matches(['[', ']'])
    }

    fn address(&self) -> String {
        let port = self.0.port_u16().unwrap_or(if self.is_tls() { 443 } else { 80 });
        format!("{}:{port}", self.0.host().unwrap_or_default())
    }
}

impl fmt::Display for SecureUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// An HTTP client that follows no redirects and uses no proxy.
pub(super) struct Fetcher {
    tls: TlsConnector,
    has_roots: bool,
}

impl Fetcher {
    /// Trusts the CAs in the file `ca`, or else those of the system.
    pub(super) fn new(ca: Option<&Path>) -> Result<Self, String> {
        let roots = tls_client::roots(ca)?;
        let has_roots = !roots.is_empty();
        Ok(Self { tls: Arc::new(tls_client::config(roots, None)?).into(), has_roots })
    }

    pub(super) async fn get(&self, host: &dyn Host, url: &SecureUrl) -> Result<Bytes, String> {
        match timeout(host, FETCH_WAIT, Box::pin(self.exchange(host, url))).await {
            Ok(body) => body.map_err(|error| format!("{url}: {error}")),
            Err(_) => Err(format!("{url}: no response within {FETCH_WAIT:?}")),
        }
    }

    async fn exchange(
        &self,
        host: &dyn Host,
        url: &SecureUrl,
    ) -> Result<Bytes, Box<dyn Error + Send + Sync>> {
        if url.is_tls() && !self.has_roots {
            return Err(
                "this machine has no CA certificates: install them, or set `issuer_ca`".into()
            );
        }
        let mut connection = host.connect(&url.address()).await?;
        if url.is_tls() {
            let name = ServerName::try_from(url.host().to_owned())?;
            connection = Connection::new(self.tls.connect(name, connection).await?);
        }
        let (mut sender, driver) = handshake(TokioIo::new(connection)).await?;
        let request = Request::get(url.0.path_and_query().map_or("/", |path| path.as_str()))
            .header(HOST, url.0.authority().map_or("", |authority| authority.as_str()))
            .header(ACCEPT, "application/json, application/jwk-set+json")
            .header(USER_AGENT, concat!("catga/", env!("CARGO_PKG_VERSION")))
            .body(Empty::<Bytes>::new())?;
        let body = async move {
            let response = sender.send_request(request).await?;
            if response.status() != StatusCode::OK {
                return Err(format!("the response has the status {}", response.status()).into());
            }
            Ok(Limited::new(response.into_body(), DOCUMENT_BYTES_MAX).collect().await?.to_bytes())
        };
        // The connection closes once `sender` is dropped, and the request reports its errors.
        tokio::join!(body, driver).0
    }
}
