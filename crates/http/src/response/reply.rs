use std::any::TypeId;
use std::cell::Cell;

use axum::body::{Body, Bytes};
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::response::Response;
use catga_vocabulary::{Fault, Position};
use serde::Serialize;

/// A session token.
pub(crate) const POSITION: HeaderName = HeaderName::from_static("catga-position");
/// `false` if the views of this node do not show the effect of the command yet.
pub(crate) const VISIBLE: HeaderName = HeaderName::from_static("catga-visible");

/// The largest buffer that a thread keeps for its next reply.
const BUFFER_BYTES_MAX: usize = 64 << 10;

thread_local! {
    /// Spares each reply the growth of a buffer of its own.
    static BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// True if a reply of this type has no body.
pub(crate) fn is_empty<T: 'static>() -> bool {
    TypeId::of::<T>() == TypeId::of::<()>()
}

pub(crate) fn json<T: Serialize + 'static>(
    status: StatusCode,
    reply: &T,
) -> Result<Response, Fault> {
    Ok(json_bytes(status, to_json(reply)?))
}

/// As [`json`], for a type of our own.
pub(crate) fn own_json(status: StatusCode, reply: &impl Serialize) -> Response {
    json_bytes(status, serde_json::to_vec(reply).expect("the keys of our maps are texts"))
}

/// Empty for a reply without a body.
pub(crate) fn to_json<T: Serialize + 'static>(reply: &T) -> Result<Vec<u8>, Fault> {
    if is_empty::<T>() {
        return Ok(Vec::new());
    }
    let mut buffer = BUFFER.take();
    serde_json::to_writer(&mut buffer, reply).map_err(|error| {
        Fault::internal(format!("the reply cannot be written as JSON: {error}"))
    })?;
    Ok(take_written(buffer))
}

/// Returns what was written, and gives a small buffer back to its thread.
fn take_written(mut buffer: Vec<u8>) -> Vec<u8> {
    if buffer.capacity() > BUFFER_BYTES_MAX {
        return buffer;
    }
    let written = buffer.clone();
    buffer.clear();
    BUFFER.set(buffer);
    written
}

pub(crate) fn json_bytes(status: StatusCode, body: Vec<u8>) -> Response {
    json_response(status, body.into())
}

pub(crate) fn json_response(status: StatusCode, body: Bytes) -> Response {
    if body.is_empty() {
        let mut response = Response::new(Body::empty());
        *response.status_mut() =
            if status == StatusCode::OK { StatusCode::NO_CONTENT } else { status };
        return response;
    }
    let mut response = Response::new(Body::from(body));
    *response.status_mut() = status;
    let json = HeaderValue::from_static("application/json");
    response.headers_mut().insert(CONTENT_TYPE, json);
    response
}

/// Keeps a response out of shared caches, unless the program has decided on those.
pub(crate) fn keep_private(response: &mut Response) {
    let mut value = HeaderValue::from_static("private");
    if response.headers().contains_key(CACHE_CONTROL) {
        let names = directives(response).filter_map(|directive| directive.split('=').next());
        if is_private(response) || has_any(names, ["public", "s-maxage"]) {
            return;
        }
        // One line, since some caches read only the first.
        let list = directives(response)
            .fold("private".to_owned(), |list, directive| list + ", " + directive);
        value = HeaderValue::try_from(list).unwrap_or(value);
    }
    response.headers_mut().insert(CACHE_CONTROL, value);
}

/// True if no shared cache may store the response.
pub(crate) fn is_private(response: &Response) -> bool {
    has_any(directives(response), ["private", "no-store"])
}

fn directives(response: &Response) -> impl Iterator<Item = &str> {
    let lists = response.headers().get_all(CACHE_CONTROL).iter();
    lists.filter_map(|list| list.to_str().ok()).flat_map(|list| list.split(',')).map(str::trim)
}

fn has_any<'a>(mut given: impl Iterator<Item = &'a str>, names: [&str; 2]) -> bool {
    given.any(|directive| names.iter().any(|name| directive.eq_ignore_ascii_case(name)))
}

pub(crate) fn set_position(response: &mut Response, position: Position) {
    // Two numbers of 64 bits and one of 32. `Display` writes the same text, and takes five times as long.
    let mut text = [b'-'; 16 + 1 + 8 + 1 + 16];
    let mut end = 0;
    for number in [position.incarnation, position.partition.into(), position.offset.0] {
        let digits = number.checked_ilog2().unwrap_or(0) as usize / 4 + 1;
        for (place, digit) in text[end..end + digits].iter_mut().rev().enumerate() {
            *digit = b"0123456789abcdef"[(number >> (4 * place)) as usize & 0xf];
        }
        end += digits + 1;
    }
    if let Ok(value) = HeaderValue::from_bytes(&text[..end - 1]) {
        response.headers_mut().insert(POSITION, value);
    }
}

#[cfg(test)]
mod tests {
    use catga_vocabulary::Offset;

    use super::*;

    #[test]
    fn a_position_is_written_as_it_is_displayed() {
        for number in [0, 1, 15, 16, 0x1a2b_3c4d_5e6f, u64::MAX] {
            let position =
                Position { incarnation: number, partition: number as u32, offset: Offset(number) };
            let mut response = Response::new(Body::empty());
            set_position(&mut response, position);
            assert_eq!(response.headers()[POSITION], position.to_string());
        }
    }
}
