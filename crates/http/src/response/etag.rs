//! Entity tags of the replies to queries (RFC 9110, 8.8.3 and 13.1.2).

#[cfg(test)]
mod fuzz;

use axum::http::header::IF_NONE_MATCH;
use axum::http::{HeaderMap, HeaderValue};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A hash of a reply. It ignores field order, since the order of a `HashMap` differs between nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EntityTag(u64);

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
        let (mut outer, mut open, mut rest) = (Vec::new(), Open::default(), json);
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
        Self(open.chain)
    }

    /// Returns the `ETag` value. It is weak, since equal tags do not mean equal bytes.
    pub(crate) fn header(self) -> HeaderValue {
        HeaderValue::try_from(format!("W/\"{:016x}\"", self.0)).expect("it is visible ASCII")
    }

    /// True if `If-None-Match` says that the client has this reply.
    pub(crate) fn is_known_to(self, request: &HeaderMap) -> bool {
        let lists = request.get_all(IF_NONE_MATCH).iter().filter_map(|list| list.to_str().ok());
        lists.flat_map(|list| list.split(',')).map(str::trim).any(|tag| {
            // A shell may have removed the quotes.
            let digits = tag.trim_start_matches("W/").trim_matches('"');
            // A proxy that compresses may have appended the coding, as Apache's `mod_deflate` does with `-gzip`.
            let digits = digits.split_once('-').map_or(digits, |(digits, _)| digits);
            tag == "*" || u64::from_str_radix(digits, 16) == Ok(self.0)
        })
    }
}

/// The length of the string, number or word with which `json` begins; at least 1.
fn token_length(json: &[u8]) -> usize {
    let mut rest = json[1..].iter();
    let mut is_escaped = false;
    let end = match json[0] {
        b'"' => rest
            .position(|byte| {
                let is_end = *byte == b'"' && !is_escaped;
                is_escaped = *byte == b'\\' && !is_escaped;
                is_end
            })
            .map(|quote| quote + 1),
        _ => rest.position(|byte| matches!(byte, b',' | b'}' | b']')),
    };
    end.map_or(json.len(), |end| end + 1)
}
