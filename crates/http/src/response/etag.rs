//! Entity tags of the replies to queries (RFC 9110, 8.8.3 and 13.1.2).

#[cfg(test)]
mod fuzz;

use axum::http::header::IF_NONE_MATCH;
use axum::http::{HeaderMap, HeaderValue};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::base::json_text::string_length;
use crate::base::list;

/// What identifies a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EntityTag {
    /// It ignores field order, since the order of a `HashMap` differs between nodes.
    hash: u64,
    /// Set by [`Route::versioned`](crate::Route::versioned).
    version: Option<u64>,
}

/// The hashes within an object or a list that is not closed yet.
#[derive(Default)]
struct Open {
    is_object: bool,
    /// The sum over the complete fields of an object.
    fields: u64,
    /// The chain over the name and the value of the current field, or over the items of a list.
    chain: u64,
}

impl EntityTag {
    /// Hashes the tokens as they are written: parsing would take longer, and round large numbers.
    pub(crate) fn of(json: &[u8]) -> Self {
        let mut outer = Vec::new();
        let mut open = Open::default();
        let mut rest = json;
        while let Some(&byte) = rest.first() {
            let mut length = 1;
            match byte {
                b'{' | b'[' => {
                    let inner = Open { is_object: byte == b'{', ..Open::default() };
                    outer.push(std::mem::replace(&mut open, inner));
                }
                b',' if open.is_object => {
                    open.fields = open.fields.wrapping_add(std::mem::take(&mut open.chain));
                }
                b'}' | b']' => {
                    let inner = xxh3_64_with_seed(&[byte], open.fields.wrapping_add(open.chain));
                    open = outer.pop().unwrap_or_default();
                    open.chain = xxh3_64_with_seed(&inner.to_le_bytes(), open.chain);
                }
                b',' | b':' => {}
                _ => {
                    length = token_length(rest);
                    open.chain = xxh3_64_with_seed(&rest[..length], open.chain);
                }
            }
            rest = &rest[length..];
        }
        Self { hash: open.chain, version: None }
    }

    pub(crate) fn with_version(self, version: Option<u64>) -> Self {
        Self { version, ..self }
    }

    /// Returns the `ETag` value. It is weak, since equal hashes do not mean equal bytes, unless `If-Match` needs it.
    pub(crate) fn header(self) -> HeaderValue {
        let text = match self.version {
            Some(version) => format!("\"{:016x}-v{version}\"", self.hash),
            None => format!("W/\"{:016x}\"", self.hash),
        };
        HeaderValue::try_from(text).expect("it is visible ASCII")
    }

    /// True if `If-None-Match` says that the client has this reply.
    pub(crate) fn is_known_to(self, request: &HeaderMap) -> bool {
        list::items(request, IF_NONE_MATCH).any(|tag| tag == "*" || Self::parse(tag) == Some(self))
    }

    /// True if both this tag and `given` are strong, and they are equal.
    pub(crate) fn is_strongly(self, given: &str) -> bool {
        Self::version_in(given).is_some() && Self::parse(given) == Some(self)
    }

    /// The version in a strong tag.
    pub(crate) fn version_in(given: &str) -> Option<u64> {
        if given.starts_with("W/") { None } else { Self::parse(given)?.version }
    }

    fn parse(given: &str) -> Option<Self> {
        // A shell may have removed the quotes.
        let mut parts = given.trim_start_matches("W/").trim_matches('"').split('-');
        let hash = u64::from_str_radix(parts.next()?, 16).ok()?;
        // A proxy that compresses may have appended the coding, as Apache's `mod_deflate` does with `-gzip`.
        let version = parts.next().and_then(|part| part.strip_prefix('v')?.parse().ok());
        Some(Self { hash, version })
    }
}

/// The length of the string, number or word with which `json` begins; at least 1.
fn token_length(json: &[u8]) -> usize {
    let length = match json[0] {
        b'"' => string_length(json),
        _ => {
            json[1..].iter().position(|byte| matches!(byte, b',' | b'}' | b']')).map(|end| end + 1)
        }
    };
    length.unwrap_or(json.len())
}
