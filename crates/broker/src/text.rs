//! Keys, ids and headers are bytes in a broker, and text in a [`BrokerMessage`](crate::BrokerMessage).

use std::fmt::Write;

const MARK: char = char::REPLACEMENT_CHARACTER;

/// Converts bytes to text without loss. UTF-8 stays as it is. Otherwise each invalid byte becomes U+FFFD and two
/// hexadecimal digits, so that different keys stay different.
///
/// ```
/// use catga_broker::{bytes_of, text_of};
///
/// assert_eq!(text_of(b"a\xc8"), "a\u{fffd}C8");
/// assert_eq!(bytes_of("a\u{fffd}C8"), b"a\xc8");
/// ```
pub fn text_of(bytes: &[u8]) -> String {
    if let Ok(text) = str::from_utf8(bytes) {
        return text.to_owned();
    }
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        // A mark among the bytes is escaped too, so that each mark in the text begins an escape.
        text.push_str(&chunk.valid().replace(MARK, "\u{fffd}EF\u{fffd}BF\u{fffd}BD"));
        for byte in chunk.invalid() {
            write!(text, "{MARK}{byte:02X}").expect("a string grows");
        }
    }
    text
}

/// The bytes from which [`text_of`] has made `text`, such as a key that is a binary number.
pub fn bytes_of(text: &str) -> Vec<u8> {
    let unescaped = unescape(text).filter(|bytes| text_of(bytes) == text);
    unescaped.unwrap_or_else(|| text.as_bytes().to_vec())
}

fn unescape(text: &str) -> Option<Vec<u8>> {
    let mut parts = text.split(MARK);
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend_from_slice(rest.as_bytes());
    }
    Some(bytes)
}
