//! Where the keys of an issuer are read.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use catga_host::{Host, read_text};
use serde::Deserialize;

use super::Tokens;
use super::fetch::{Fetcher, SecureUrl};
use super::issuers::Issuers;
use super::key_set::KeySet;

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
