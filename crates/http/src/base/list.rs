//! Splits the lists in headers (RFC 9110, 5.6.1).

use axum::http::{HeaderMap, HeaderName};

/// The items of all headers called `name`, without the empty ones. An item that is not UTF-8 is `?`.
pub(crate) fn items(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    let (mut lists, mut parts) = (headers.get_all(name).into_iter(), None);
    // `flat_map` would be compiled again for each way in which a caller reads the items.
    std::iter::from_fn(move || {
        loop {
            match parts.as_mut().and_then(Iterator::next) {
                Some("") => {}
                Some(item) => return Some(item),
                None => parts = Some(split(lists.next()?.as_bytes(), b',')),
            }
        }
    })
}

/// Splits at each `separator` outside of a quoted string, and trims the parts.
pub(crate) fn split(text: &[u8], separator: u8) -> impl Iterator<Item = &str> {
    let (mut is_quoted, mut is_escaped) = (false, false);
    let parts = text.split(move |&byte| {
        is_quoted ^= byte == b'"' && !is_escaped;
        is_escaped = is_quoted && byte == b'\\' && !is_escaped;
        byte == separator && !is_quoted
    });
    parts.map(|part| str::from_utf8(part.trim_ascii()).unwrap_or("?"))
}
