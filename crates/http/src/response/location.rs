//! The header `Location`, and the escaping of the texts in it.

use std::fmt::{Display, Write};

use axum::http::HeaderValue;
use axum::http::header::LOCATION;
use axum::response::Response;

/// Percent-encodes `value` as one segment of a path, or as one value of a query string.
///
/// ```
/// use catga_http::path_segment;
///
/// assert_eq!(format!("/notes/{}", path_segment("tea/milk?")), "/notes/tea%2Fmilk%3F");
/// ```
pub fn path_segment(value: impl Display) -> String {
    let text = value.to_string();
    encoded(&text, |at| is_unreserved(text.as_bytes()[at]))
}

/// Sets the header, and percent-encodes all that no URI may contain (RFC 3986, section 2).
pub(crate) fn set_location(response: &mut Response, location: String) {
    let bytes = location.as_bytes();
    let is_kept = |at: usize| match bytes[at] {
        b'%' => bytes.get(at + 1..at + 3).is_some_and(|it| it.iter().all(u8::is_ascii_hexdigit)),
        b'#' => location.find('#') == Some(at),
        // Brackets enclose an IPv6 address, and may be nowhere else.
        b'[' | b']' => is_in_authority(&location[..at]),
        byte => is_unreserved(byte) || b":/?@!$&'()*+,;=".contains(&byte),
    };
    let valid = if (0..bytes.len()).all(is_kept) { location } else { encoded(&location, is_kept) };
    let value = HeaderValue::try_from(valid).expect("it is visible ASCII");
    response.headers_mut().insert(LOCATION, value);
}

/// True if the text that follows `before` belongs to the host of the URI.
fn is_in_authority(before: &str) -> bool {
    let has_ended = |part: &str| part.contains(['/', '?', '#']);
    before.split_once("//").is_some_and(|(scheme, host)| !has_ended(scheme) && !has_ended(host))
}

fn is_unreserved(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-._~".contains(&byte)
}

/// Percent-encodes the bytes of `text`, except those at the indices for which `is_kept`.
fn encoded(text: &str, is_kept: impl Fn(usize) -> bool) -> String {
    let mut encoded = String::with_capacity(text.len());
    for (at, byte) in text.bytes().enumerate() {
        if is_kept(at) {
            encoded.push(char::from(byte));
        } else {
            write!(encoded, "%{byte:02X}").expect("a string takes any text");
        }
    }
    encoded
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_valid_location_stays_as_it_is() {
        for valid in ["", "http://[::1]:5001/a%2Fb?c=d&e#f", "//shop.example/a:b@c"] {
            let mut response = Response::default();
            set_location(&mut response, valid.to_owned());
            assert_eq!(response.headers()[LOCATION], valid);
        }
    }
}
