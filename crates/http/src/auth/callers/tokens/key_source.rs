//! Reads the keys of an issuer: by discovery, from a URL or from a file.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use axum::http::header::ACCEPT;
use axum::http::{Request, StatusCode, Uri};
use bytes::Bytes;
use catga_client::{Client, Connector, Proxies, is_loopback};
use catga_host::tls_client::TlsClient;
use catga_host::{Environment, Host, read_text};
use serde::Deserialize;

use super::Tokens;
use super::issuers::Issuers;
use super::key_set::KeySet;

const FETCH_WAIT: Duration = Duration::from_secs(5);

const DOCUMENT_BYTES_MAX: usize = 1 << 20;

/// The configured location of the keys.
#[derive(Clone, Debug)]
pub(super) enum KeyLocation {
    Discovery,
    Url(String),
    File(PathBuf),
}

pub(super) enum KeySource {
    Discovery { issuers: Issuers, url: SecureUrl, fetcher: Fetcher, allows_http: bool },
    Url { url: SecureUrl, fetcher: Fetcher },
    File(PathBuf),
}

/// The metadata of an issuer (OpenID Connect Discovery 1.0, section 3).
#[derive(Deserialize)]
struct Metadata {
    issuer: String,
    jwks_uri: String,
}

impl KeySource {
    /// # Errors
    /// When a URL or a file is unusable. An issuer that cannot be reached is no error.
    pub(super) fn new(host: &Arc<dyn Host>, options: &Tokens) -> Result<Self, String> {
        let issuers = options.rules.issuers.clone();
        let allows_http = options.allows_plain_http;
        let fetcher = || Fetcher::new(host, options.ca.as_deref());
        Ok(match &options.keys {
            KeyLocation::Discovery => {
                let url = SecureUrl::parse(&issuers.discovery_url(), allows_http)
                    .map_err(|why| format!("{why}; or name the keys by `keys_at` or `keys_in`"))?;
                Self::Discovery { issuers, url, fetcher: fetcher()?, allows_http }
            }
            KeyLocation::Url(url) => {
                Self::Url { url: SecureUrl::parse(url, allows_http)?, fetcher: fetcher()? }
            }
            KeyLocation::File(path) => {
                read_file(path)?.check().map_err(|why| format!("{}: {why}", path.display()))?;
                Self::File(path.clone())
            }
        })
    }

    pub(super) async fn read(&self) -> Result<KeySet, String> {
        match self {
            Self::Discovery { issuers, url, fetcher, allows_http } => {
                let metadata: Metadata = serde_json::from_slice(&fetcher.get(url).await?)
                    .map_err(|_| format!("{url}: it is not JSON with `issuer` and `jwks_uri`"))?;
                if !issuers.contains(&metadata.issuer) {
                    let named = metadata.issuer;
                    return Err(format!(
                        "{url}: it names the issuer {named:?}; if that is right, add it to the issuers"
                    ));
                }
                let keys = SecureUrl::parse(&metadata.jwks_uri, *allows_http)?;
                if keys.is_loopback() && !url.is_loopback() {
                    return Err(format!("{url}: it names keys on this machine, {keys}"));
                }
                fetch(fetcher, &keys).await
            }
            Self::Url { url, fetcher } => fetch(fetcher, url).await,
            Self::File(path) => read_file(path),
        }
    }
}

async fn fetch(fetcher: &Fetcher, url: &SecureUrl) -> Result<KeySet, String> {
    KeySet::parse(&fetcher.get(url).await?).map_err(|why| format!("{url}: {why}"))
}

fn read_file(path: &Path) -> Result<KeySet, String> {
    let text = read_text(path).map_err(|error| error.to_string());
    let keys = text.and_then(|text| KeySet::parse(text.as_bytes()));
    keys.map_err(|why| format!("{}: {why}", path.display()))
}

/// A URL that is safe from tampering in transit: `https`, or `http` on loopback or in a trusted network.
#[derive(Debug)]
pub(super) struct SecureUrl(Uri);

impl SecureUrl {
    pub(super) fn parse(text: &str, allows_plain_http: bool) -> Result<Self, String> {
        if text.split('/').nth(2).is_some_and(|authority| authority.contains('@')) {
            return Err("the URL must not contain a user or a password".to_owned());
        }
        let url = text.trim().parse().ok().filter(|url: &Uri| match url.scheme_str() {
            Some("https") => url.host().is_some_and(|host| !host.is_empty()),
            Some("http") => allows_plain_http || is_loopback(url),
            _ => false,
        });
        url.map(Self).ok_or_else(|| {
            format!("{text:?} must be a URL with `https`, or with `http` at localhost or by `http.tokens.allow_plain_http`")
        })
    }

    pub(super) fn is_loopback(&self) -> bool {
        is_loopback(&self.0)
    }
}

impl fmt::Display for SecureUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A client that uses the proxies of the environment. The redirects that it follows lead only to secure URLs.
pub(super) struct Fetcher(Client);

impl Fetcher {
    /// Trusts the certificates in the file `ca`, or else the CAs of the system.
    pub(super) fn new(host: &Arc<dyn Host>, ca: Option<&Path>) -> Result<Self, String> {
        let proxies = Proxies::of(&Environment::of_process());
        // It ends before the whole request does, so that its error can name a proxy.
        let mut connector =
            Connector::new(Arc::clone(host)).proxies(proxies).timeout(FETCH_WAIT * 9 / 10);
        if ca.is_some() {
            connector = connector.tls(TlsClient::new().ca(ca).renewed().load()?);
        }
        let client = Client::new(connector).timeout(FETCH_WAIT).body_bytes_max(DOCUMENT_BYTES_MAX);
        Ok(Self(client.follow_redirects()))
    }

    pub(super) async fn get(&self, url: &SecureUrl) -> Result<Bytes, String> {
        let request =
            Request::get(&url.0).header(ACCEPT, "application/json, application/jwk-set+json");
        // A kept connection could be dead at the next refresh, which a request may be waiting for.
        let request = request.header("connection", "close").body(Bytes::new());
        let response = self.0.send(request.expect("its parts are valid")).await;
        let response = response.map_err(|error| format!("{url}: {error}"))?;
        match response.status() {
            StatusCode::OK => Ok(response.into_body()),
            status => Err(format!("{url}: the response has the status {status}")),
        }
    }
}
