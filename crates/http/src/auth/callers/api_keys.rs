//! Authenticates callers by API keys: the key of a request goes in, its caller comes out.

mod file;
#[cfg(test)]
mod fuzz;

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, future};

use axum::http::request::Parts;
use catga_host::{BoxFuture, Host, TEXT_FILE_BYTES_MAX};
use sha2::{Digest, Sha256};
use utoipa::openapi::security::{ApiKey, ApiKeyValue, SecurityScheme};

use self::file::KeyTable;
use super::{
    Authentication, CredentialOptions, CredentialPlace, Found, Principal, STALE_KEYS_MAX, Tenants,
    Throttle, Verifier, bearer,
};
use crate::auth::access::AccessError;
use crate::base::watched_files::WatchedFiles;

pub(crate) const HEADER: &str = "X-API-Key";

/// Distinguishes a key from other bearer tokens, also for tools that look for leaked secrets.
const KEY_START: &str = "catga_";

/// Authenticates callers by API keys, whose hashes are in a file.
///
/// A client sends its key as `X-API-Key: KEY` or `Authorization: Bearer KEY`. A change of the file takes effect
/// within a second. A server may have several `ApiKeys`: the first whose file has the key decides.
///
/// To accept a key that a client has already, add its SHA-256 to the file.
///
/// While the file is invalid or missing, a running node accepts its former keys for an hour, and `/health` is degraded.
///
/// # Example
/// ```
/// use catga_http::{ApiKeys, Principal, Routes};
///
/// # let dir = tempfile::tempdir()?;
/// # let file = dir.path().join("keys.toml");
/// // As `catga keys create billing --grant orders:read` does.
/// let key = ApiKeys::add(&file, &Principal::new("billing").with_grants(["orders:read"]))?;
///
/// let routes = Routes::new("Shop").callers(ApiKeys::in_file(&file)?);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
#[must_use = "it authenticates no caller before it is given to `Routes::callers`"]
pub struct ApiKeys {
    path: PathBuf,
    prefix: String,
}

/// Why a file of API keys cannot be read or changed.
#[derive(Debug, thiserror::Error)]
#[error("cannot use the API keys in {}: {reason}", path.display())]
pub struct ApiKeysError {
    path: PathBuf,
    reason: String,
}

impl ApiKeys {
    /// Uses the keys in the file at `path`.
    ///
    /// # Errors
    /// When the file cannot be read or is invalid.
    pub fn in_file(path: impl Into<PathBuf>) -> Result<Self, ApiKeysError> {
        let path = path.into();
        parse(&path, &read(&path)?)?;
        Ok(Self { path, prefix: String::new() })
    }

    /// Prefixes the ids of these callers, so that they cannot collide with ids from other kinds of credential.
    pub fn prefix(mut self, prefix: impl Into<String>) -> Self {
        self.prefix = prefix.into();
        self
    }

    /// Generates a key for `caller`, and adds its hash to the file at `path`, which is created if it is missing.
    /// The key itself is not stored. This call blocks.
    ///
    /// # Errors
    /// When the caller or the file is invalid, or the file is in UTF-16, is full or cannot be written.
    pub fn add(path: impl AsRef<Path>, caller: &Principal) -> Result<String, ApiKeysError> {
        let path = path.as_ref();
        let failed = |reason: &dyn ToString| ApiKeysError::new(path, reason.to_string());
        caller.check().map_err(|why| failed(&why))?;
        let mut random = [0; 32];
        getrandom::fill(&mut random).map_err(|error| failed(&error))?;
        let key = format!("{KEY_START}{}", hex::encode(random));
        let mut file = open_to_append(path).map_err(|error| failed(&error))?;
        let entry = file::entry(caller, &Sha256::digest(&key).into());
        parse(path, &(read(path)? + &entry))?;
        let saved = fs::read(path).map_err(|error| failed(&error))?;
        // The entry is in UTF-8, and would spoil a file in UTF-16.
        if str::from_utf8(&saved).is_err() {
            return Err(failed(&"a key cannot be added to a file in UTF-16; save it as UTF-8"));
        }
        // No node could read the file any more, and so all its keys would stop working.
        if (saved.len() + entry.len()) as u64 > TEXT_FILE_BYTES_MAX {
            return Err(failed(&"another key would make the file larger than 1 MiB"));
        }
        // One write, so that neither a server nor another `add` sees a part of the entry.
        let written = file.write_all(entry.as_bytes()).and_then(|()| file.sync_all());
        written.map_err(|error| failed(&error))?;
        Ok(key)
    }
}

impl ApiKeys {
    /// The callers without a tenant, if others in the file have one.
    pub(crate) fn ids_without_tenant(&self) -> Result<BTreeSet<Arc<str>>, ApiKeysError> {
        let callers = parse(&self.path, &read(&self.path)?)?.into_values();
        let (with, without): (Vec<_>, Vec<_>) = callers.partition(|caller| caller.tenant.is_some());
        if with.is_empty() {
            return Ok(BTreeSet::new());
        }
        Ok(without.into_iter().map(|caller| caller.id).collect())
    }
}

impl ApiKeysError {
    fn new(path: &Path, reason: String) -> Self {
        Self { path: path.to_owned(), reason }
    }
}

fn open_to_append(path: &Path) -> io::Result<fs::File> {
    if let Some(dir) = path.parent() {
        fs::create_dir_all(dir)?;
    }
    fs::OpenOptions::new().append(true).create(true).open(path)
}

fn read(path: &Path) -> Result<String, ApiKeysError> {
    catga_host::read_verbatim_text(path).map_err(|error| {
        let reason = match error.kind() {
            io::ErrorKind::NotFound => {
                "the file does not exist; `catga keys create NAME` creates it".into()
            }
            _ => error.to_string(),
        };
        ApiKeysError::new(path, reason)
    })
}

fn parse(path: &Path, text: &str) -> Result<KeyTable, ApiKeysError> {
    file::parse(text).map_err(|reason| ApiKeysError::new(path, reason))
}

impl From<ApiKeys> for Authentication {
    fn from(keys: ApiKeys) -> Self {
        let ApiKeys { path, prefix } = keys.clone();
        let start = move |host: &Arc<dyn Host>| {
            let source = path.clone();
            let read =
                move || read(&source).map(|text| vec![text]).map_err(|error| error.to_string());
            let parse =
                move |texts: &[String]| parse(&path, &texts[0]).map_err(|error| error.to_string());
            WatchedFiles::open(host, read, parse).map(KeyVerifier)
        };
        Self { options: Some(CredentialOptions::ApiKeys(keys)), ..Self::new(start).prefix(prefix) }
    }
}

struct KeyVerifier(WatchedFiles<KeyTable>);

impl KeyVerifier {
    fn find(&self, request: &Parts) -> Result<Found, AccessError> {
        let in_header = request.headers.get(HEADER).map(|key| key.as_bytes().trim_ascii());
        let Some(key) = in_header.or_else(|| bearer(&request.headers).map(str::as_bytes)) else {
            return Ok(Found::Nothing);
        };
        let (keys, stale_for) = self.0.get();
        // The time of the lookup reveals nothing, because a client cannot choose a hash.
        let caller = keys.get(&<[u8; 32]>::from(Sha256::digest(key)));
        if caller.is_none() && in_header.is_none() && !key.starts_with(KEY_START.as_bytes()) {
            // The token may be a credential of another kind.
            return Ok(Found::Nothing);
        }
        if stale_for > STALE_KEYS_MAX {
            let why =
                "the file of API keys has been unusable for an hour; `/health` has the reason";
            let error = AccessError::Unavailable(why.to_owned());
            // A key of this file must not become the caller of another file meanwhile.
            return if caller.is_some() { Err(error) } else { Ok(Found::Refused(error)) };
        }
        let unknown = || AccessError::unauthenticated("the API key is unknown or was revoked");
        Ok(caller.cloned().map_or_else(|| Found::Refused(unknown()), Found::Caller))
    }
}

impl Verifier for KeyVerifier {
    fn verify<'a>(
        &'a self,
        request: &'a Parts,
        _: Throttle<'a>,
    ) -> BoxFuture<'a, Result<Found, AccessError>> {
        Box::pin(future::ready(self.find(request)))
    }

    fn expected(&self) -> &'static str {
        "an API key as `X-API-Key: …`"
    }

    fn scheme(&self) -> (&'static str, SecurityScheme) {
        ("apiKeys", SecurityScheme::ApiKey(ApiKey::Header(ApiKeyValue::new(HEADER))))
    }

    fn place(&self) -> CredentialPlace {
        CredentialPlace::AuthorizationOrApiKey
    }

    fn tenants(&self) -> Tenants {
        if self.0.get().0.values().any(|caller| caller.tenant.is_some()) {
            Tenants::Present
        } else {
            Tenants::Unknown
        }
    }

    fn warning(&self) -> Option<String> {
        self.0.failure()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_in_utf16_is_read_and_takes_no_further_key() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("keys.toml");
        let text = format!("\u{feff}[[key]]\r\nid = 'a'\r\nsha256 = '{}'\r\n", "ab".repeat(32));
        let saved: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        fs::write(&file, &saved).expect("it is written");
        assert!(ApiKeys::in_file(&file).is_ok());

        let error = ApiKeys::add(&file, &Principal::new("b")).expect_err("it is in UTF-16");
        assert!(error.to_string().contains("keys.toml: a key cannot be added"), "{error}");
        assert_eq!(fs::read(&file).expect("it exists"), saved);
    }
}
