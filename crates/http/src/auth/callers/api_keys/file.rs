//! The file of API keys: TOML with one `[[key]]` for each key.

use std::collections::HashMap;

use catga_vocabulary::Timestamp;
use serde::Deserialize;

use super::KEY_START;
use crate::Principal;

/// A longer word in an error may be a secret.
const WORD_BYTES_MAX: usize = 24;

/// The callers by the SHA-256 of their keys.
pub(super) type KeyTable = HashMap<[u8; 32], Principal>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct KeyFile {
    #[serde(default)]
    key: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table")]
struct Entry {
    id: String,
    tenant: Option<String>,
    #[serde(default)]
    grants: Vec<String>,
    /// RFC 3339, as a string or a date-time of TOML.
    expires: Option<toml::Value>,
    sha256: String,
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
    let file: KeyFile = toml::from_str(text).map_err(|error| describe(text, &error))?;
    let mut keys = KeyTable::new();
    for Entry { id, tenant, grants, expires, sha256 } in file.key {
        let invalid = |why: &str| format!("the key of {id:?}: {why}");
        let hash = unhex(sha256.trim()).ok_or_else(|| {
            invalid("`sha256` must be the hash of the key as 64 hexadecimal digits")
        })?;
        let until = expires.map(|time| {
            let why = "`expires` must be a time such as \"2030-01-31T00:00:00Z\"";
            timestamp(&time).ok_or_else(|| invalid(why))
        });
        let caller = Principal {
            id: id.as_str().into(),
            tenant: tenant.map(Into::into),
            grants: grants.into_iter().collect(),
            until: until.transpose()?,
        };
        caller.check().map_err(|why| invalid(&why))?;
        if keys.insert(hash, caller).is_some() {
            return Err(invalid("another entry has the same `sha256`"));
        }
    }
    Ok(keys)
}

fn timestamp(time: &toml::Value) -> Option<Timestamp> {
    match time {
        toml::Value::String(text) => text.trim().parse().ok(),
        toml::Value::Datetime(time) => time.to_string().parse().ok(),
        _ => None,
    }
}

/// The line and the reason of an `error` in `text`, without the value that serde quotes: it may be a key.
fn describe(text: &str, error: &toml::de::Error) -> String {
    let start = error.span().map_or(0, |span| span.start);
    let line = text.bytes().take(start).filter(|byte| *byte == b'\n').count() + 1;
    let why = error.message();
    match why.strip_prefix("invalid type: ").and_then(|rest| rest.rsplit_once(", expected ")) {
        Some((_, expected)) => format!("line {line}: invalid type, expected {expected}"),
        None => format!("line {line}: {why}"),
    }
}

/// The text that adds a key to the end of a file.
pub(super) fn entry(caller: &Principal, hash: &[u8; 32]) -> String {
    // A string of JSON is one of TOML, which only forbids one more control character.
    let quoted = |text: &str| serde_json::Value::from(text).to_string().replace('\x7f', "\\u007F");
    let grants: Vec<_> = caller.grants.iter().map(quoted).collect();
    let mut lines = vec![format!("id = {}", quoted(&caller.id))];
    lines.extend(caller.tenant.as_deref().map(|tenant| format!("tenant = {}", quoted(tenant))));
    lines.push(format!("grants = [{}]", grants.join(", ")));
    lines.extend(caller.until.map(|until| format!("expires = \"{until}\"")));
    format!("\n[[key]]\n{}\nsha256 = \"{}\"\n", lines.join("\n"), hex::encode(hash))
}

fn unhex(text: &str) -> Option<[u8; 32]> {
    hex::decode(text).ok()?.try_into().ok()
}
