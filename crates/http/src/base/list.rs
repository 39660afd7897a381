//! Splits the lists in headers (RFC 9110, 5.6.1).

use axum::http::{HeaderMap, HeaderName};

/// The items of all headers called `name`, without the empty ones. An item that is not UTF-8 is `?`.
pub(crate) fn items(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    let lists = headers.get_all(name).into_iter();
    lists.flat_map(|list| split(list.as_bytes(), b',')).filter(|item| !item.is_empty())
}

/// Splits at each `separator` outside of a quoted string, and trims the parts.
pub(crate) fn split(text: &[u8], separator: u8) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    let mut is_escaped = false;
    let parts = text.split(move |&byte| {
        is_quoted ^= byte == b'"' && !is_escaped;
        is_escaped = is_quoted && byte == b'\\' && !is_escaped;
        byte == separator && !is_quoted
    });
    parts.map(|part| str::from_utf8(part.trim_ascii()).unwrap_or("?"))
}
