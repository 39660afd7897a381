//! The file of API keys: TOML with one `[[key]]` for each key.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use catga_core::Timestamp;
use catga_host::{NotUtf8, without_mark};
use serde::{Deserialize, Serialize};

use super::KEY_START;
use crate::Principal;

/// Enough for some thousand keys.
const FILE_BYTES_MAX: usize = 1 << 20;

/// A longer word in an error may be a secret.
const WORD_BYTES_MAX: usize = 24;

/// The callers by the SHA-256 of their keys.
pub(super) type KeyTable = HashMap<[u8; 32], Principal>;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct KeyFile {
    #[serde(default)]
    key: Vec<Entry>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    id: String,
    tenant: Option<String>,
    #[serde(default)]
    grants: Vec<String>,
    /// RFC 3339, as a string or as a date-time of TOML.
    expires: Option<toml::Value>,
    sha256: String,
}

/// Reads the file without dropping blank lines, so that errors have the right line numbers.
pub(super) fn read(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    if let Some(encoding) = NotUtf8::of(&bytes) {
        return Err(io::Error::other(encoding));
    }
    String::from_utf8(without_mark(&bytes).to_vec()).map_err(|_| io::Error::other(NotUtf8::Unknown))
}

/// # Errors
/// When the text is invalid. The error never quotes a key that was pasted into the file.
pub(super) fn parse(text: &str) -> Result<KeyTable, String> {
    parse_entries(text).map_err(|error| without_keys(&error))
}

/// Replaces each word that may be a key.
fn without_keys(error: &str) -> String {
    let words = error.split_inclusive(|char: char| !char.is_ascii_alphanumeric() && char != '_');
    let is_key = |word: &str| word.contains(KEY_START) || word.len() > WORD_BYTES_MAX;
    words.map(|word| if is_key(word) { "… " } else { word }).collect()
}

fn parse_entries(text: &str) -> Result<KeyTable, String> {
    if text.len() > FILE_BYTES_MAX {
        return Err("the file must not be larger than 1 MiB".to_owned());
    }
    let file: KeyFile = toml::from_str(text).map_err(|error| {
        let before = text.as_bytes().iter().take(error.span().map_or(0, |span| span.start));
        format!("line {}: {}", before.filter(|byte| **byte == b'\n').count() + 1, error.message())
    })?;
    let mut keys = KeyTable::new();
    for Entry { id, tenant, grants, expires, sha256 } in file.key {
        let invalid = |why: &str| format!("the key of {id:?}: {why}");
        let hash = unhex(sha256.trim()).ok_or_else(|| {
            invalid("`sha256` must be the hash of the key as 64 hexadecimal digits")
        })?;
        let until = expires.map(|time| match time {
            toml::Value::Datetime(time) => time.to_string().parse::<Timestamp>(),
            other => other.as_str().unwrap_or_default().trim().parse(),
        });
        let until = until
            .transpose()
            .map_err(|_| invalid("`expires` must be a time such as \"2030-01-31T00:00:00Z\""))?;
        let (tenant, grants) = (tenant.map(Into::into), grants.into_iter().collect());
        let caller = Principal { id: id.as_str().into(), tenant, grants, until };
        caller.check().map_err(|why| invalid(&why))?;
        if keys.insert(hash, caller).is_some() {
            return Err(invalid("another entry has the same `sha256`"));
        }
    }
    Ok(keys)
}

/// The text that adds a key to the end of a file.
pub(super) fn entry(caller: &Principal, hash: &[u8; 32]) -> String {
    let entry = Entry {
        id: caller.id.to_string(),
        tenant: caller.tenant.as_deref().map(str::to_owned),
        grants: caller.grants.iter().map(str::to_owned).collect(),
        expires: caller.until.map(|until| until.to_string().into()),
        sha256: hex(hash),
    };
    let text =
        toml::to_string(&KeyFile { key: vec![entry] }).expect("texts can be written as TOML");
    format!("\n{text}")
}

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn unhex(text: &str) -> Option<[u8; 32]> {
    let digits: Vec<u32> = text.chars().map(|digit| digit.to_digit(16)).collect::<Option<_>>()?;
    let bytes = digits.chunks_exact(2).map(|pair| (pair[0] << 4 | pair[1]) as u8);
    bytes.collect::<Vec<_>>().try_into().ok().filter(|_| digits.len() == 64)
}
