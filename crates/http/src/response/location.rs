//! The header `Location`, and the escaping of the texts in it.

use std::fmt::{Display, Write};

use axum::http::HeaderValue;
use axum::http::header::LOCATION;
use axum::response::Response;

/// Percent-encodes `value` as one segment of a path, or as one value of a query string.
///
/// Browsers resolve the segments `.` and `..` even if they are encoded, so a response gets no `Location` with them.
///
/// Reject `.`, `..` and the empty text in the client's input, since no encoding makes them a usable segment.
///
/// ```
/// use catga_http::path_segment;
///
/// assert_eq!(format!("/notes/{}", path_segment("tea/milk?")), "/notes/tea%2Fmilk%3F");
/// ```
pub fn path_segment(value: impl Display) -> String {
    let text = value.to_string();
    let is_dots = matches!(&*text, "." | "..");
    encoded(&text, |at| !is_dots && is_unreserved(text.as_bytes()[at]))
}

/// Sets the header, and percent-encodes all that no URI may contain (RFC 3986, section 2). It sets none if a
/// caller's text makes the path lead to another resource.
pub(crate) fn set_location(response: &mut Response, location: String) {
    let valid = if location.bytes().all(is_plain) { Some(location) } else { escaped(&location) };
    if let Some(valid) = valid {
        let value = HeaderValue::try_from(valid).expect("it is visible ASCII");
        response.headers_mut().insert(LOCATION, value);
    }
}

/// True for the characters of most locations, which need no further look.
fn is_plain(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'/' | b'-' | b'_')
}

/// None if the path leads to another resource.
fn escaped(location: &str) -> Option<String> {
    if has_dot_segment(location) {
        return None;
    }
    let bytes = location.as_bytes();
    let is_kept = |at: usize| match bytes[at] {
        b'%' => {
            bytes.get(at + 1..at + 3).is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit))
        }
        b'#' => location.find('#') == Some(at),
        // Brackets enclose an IPv6 address, and may be nowhere else.
        b'[' | b']' => is_in_authority(&location[..at]),
        byte => is_unreserved(byte) || b":/?@!$&'()*+,;=".contains(&byte),
    };
    Some(encoded(location, is_kept))
}

/// True if the path has a segment `.` or `..`, other than those with which a relative reference begins.
fn has_dot_segment(location: &str) -> bool {
    const DOTS: [&str; 6] = [".", "..", "%2e", "%2e%2e", ".%2e", "%2e."];
    let path = location.split(['?', '#']).next().unwrap_or_default();
    let mut segments = path.split('/').skip_while(|segment| matches!(*segment, "." | ".."));
    segments.any(|segment| DOTS.iter().any(|dots| segment.eq_ignore_ascii_case(dots)))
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
    fn no_text_leads_out_of_the_parent() {
        assert_eq!([".", "..", "..."].map(path_segment), ["%2E", "%2E%2E", "..."]);
        for title in [path_segment(".."), "a/../..".to_owned()] {
            let mut response = Response::default();
            set_location(&mut response, format!("/notes/{title}"));
            assert_eq!(response.headers().get(LOCATION), None);
        }
    }

    #[test]
    fn a_valid_location_stays_as_it_is() {
        for valid in ["", "../a?b=/..", "http://[::1]:5001/a%2Fb?c=d&e#f", "//shop.example/a:b@c"] {
            let mut response = Response::default();
            set_location(&mut response, valid.to_owned());
            assert_eq!(response.headers()[LOCATION], valid);
        }
    }
}
