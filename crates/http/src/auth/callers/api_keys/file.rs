//! The file of API keys: TOML with one `[[key]]` for each key.

use std::collections::HashMap;

use catga_core::Timestamp;
use toml::Spanned;
use toml::de::{DeArray, DeString, DeTable, DeValue};

use super::KEY_START;
use crate::Principal;

/// A longer word in an error may be a secret.
const WORD_BYTES_MAX: usize = 24;

/// The callers by the SHA-256 of their keys.
pub(super) type KeyTable = HashMap<[u8; 32], Principal>;

#[derive(Default)]
struct Entry<'t> {
    id: &'t str,
    tenant: Option<&'t str>,
    grants: Vec<String>,
    /// RFC 3339, from a string or a date-time of TOML.
    expires: Option<String>,
    sha256: &'t str,
}

/// The byte at which the file is invalid, and why.
type Mistake = (usize, String);

type Value<'t> = Spanned<DeValue<'t>>;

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
    let with_line = |(at, why): Mistake| {
        format!("line {}: {why}", text.bytes().take(at).filter(|byte| *byte == b'\n').count() + 1)
    };
    let file = DeTable::parse(text).map_err(|error| {
        with_line((error.span().map_or(0, |span| span.start), error.message().to_owned()))
    })?;
    let mut keys = KeyTable::new();
    for Entry { id, tenant, grants, expires, sha256 } in
        entries(file.get_ref()).map_err(with_line)?
    {
        let invalid = |why: &str| format!("the key of {id:?}: {why}");
        let hash = unhex(sha256.trim()).ok_or_else(|| {
            invalid("`sha256` must be the hash of the key as 64 hexadecimal digits")
        })?;
        let until = expires.map(|time| time.trim().parse::<Timestamp>());
        let until = until
            .transpose()
            .map_err(|_| invalid("`expires` must be a time such as \"2030-01-31T00:00:00Z\""))?;
        let (tenant, grants) = (tenant.map(Into::into), grants.into_iter().collect());
        let caller = Principal { id: id.into(), tenant, grants, until };
        caller.check().map_err(|why| invalid(&why))?;
        if keys.insert(hash, caller).is_some() {
            return Err(invalid("another entry has the same `sha256`"));
        }
    }
    Ok(keys)
}

/// Reads without serde, whose code for TOML has over 100 kB.
fn entries<'t>(file: &'t DeTable<'t>) -> Result<Vec<Entry<'t>>, Mistake> {
    let mut entries = Vec::new();
    for (name, tables) in file {
        if name.get_ref() != "key" {
            return Err(unknown(name, "`key`"));
        }
        for table in items(tables)? {
            entries.push(read_entry(table)?);
        }
    }
    Ok(entries)
}

fn read_entry<'t>(table: &'t Value<'t>) -> Result<Entry<'t>, Mistake> {
    let text = |it: &'t Value<'t>| it.get_ref().as_str().ok_or_else(|| mistyped(it, "a string"));
    let (mut entry, mut id, mut sha256) = (Entry::default(), None, None);
    let fields: Vec<(Spanned<DeString<'t>>, &'t Value<'t>)> = match table.get_ref() {
        DeValue::Table(fields) => fields.iter().map(|(name, it)| (name.clone(), it)).collect(),
        // Earlier releases also accept a list of all values.
        DeValue::Array(values) => {
            let named = |name: &'t str| Spanned::new(table.span(), DeString::from(name));
            ["id", "tenant", "grants", "expires", "sha256"]
                .into_iter()
                .map(named)
                .zip(values)
                .collect()
        }
        _ => return Err(mistyped(table, "a table")),
    };
    for (name, value) in fields {
        match (&**name.get_ref(), value.get_ref()) {
            ("id", _) => id = Some(text(value)?),
            ("tenant", _) => entry.tenant = Some(text(value)?),
            ("grants", _) => {
                for grant in items(value)? {
                    entry.grants.push(text(grant)?.to_owned());
                }
            }
            ("expires", DeValue::Datetime(time)) => entry.expires = Some(time.to_string()),
            ("expires", other) => entry.expires = Some(other.as_str().unwrap_or("").to_owned()),
            ("sha256", _) => sha256 = Some(text(value)?),
            _ => {
                return Err(unknown(&name, "one of `id`, `tenant`, `grants`, `expires`, `sha256`"));
            }
        }
    }
    let missing = |name| (table.span().start, format!("missing field `{name}`"));
    entry.id = id.ok_or_else(|| missing("id"))?;
    entry.sha256 = sha256.ok_or_else(|| missing("sha256"))?;
    Ok(entry)
}

fn items<'t>(list: &'t Value<'t>) -> Result<&'t DeArray<'t>, Mistake> {
    list.get_ref().as_array().ok_or_else(|| mistyped(list, "a sequence"))
}

fn mistyped(value: &Value<'_>, expected: &str) -> Mistake {
    let given = value.get_ref().type_str();
    (value.span().start, format!("invalid type: {given}, expected {expected}"))
}

fn unknown(name: &Spanned<DeString<'_>>, expected: &str) -> Mistake {
    (name.span().start, format!("unknown field `{}`, expected {expected}", name.get_ref()))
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
    format!("\n[[key]]\n{}\nsha256 = \"{}\"\n", lines.join("\n"), hex(hash))
}

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn unhex(text: &str) -> Option<[u8; 32]> {
    let digits: Vec<u32> = text.chars().map(|digit| digit.to_digit(16)).collect::<Option<_>>()?;
    let bytes = digits.chunks_exact(2).map(|pair| (pair[0] << 4 | pair[1]) as u8);
    bytes.collect::<Vec<_>>().try_into().ok().filter(|_| digits.len() == 64)
}
