//! Content codings: the compression of a body (RFC 9110, 8.4).

#[cfg(test)]
mod fuzz;

use std::io::{self, Read};

use axum::http::header::CONTENT_ENCODING;
use axum::http::{HeaderMap, StatusCode};
use bytes::Bytes;
use catga_vocabulary::FaultCode;
use flate2::bufread::{DeflateDecoder, GzDecoder, ZlibDecoder};

use crate::response::problem::{CODINGS, Problem, UNSUPPORTED_CODING};

/// The maximum number of codings per body. Each coding may decompress up to the full limit.
const CODINGS_MAX: usize = 4;

/// The maximum number of members in a gzip body (RFC 1952, 2.2). An empty member takes only 20 bytes, but needs a new
/// decoder.
const MEMBERS_MAX: usize = 1000;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Coding {
    Gzip,
    Deflate,
}

/// Why a body cannot be decoded.
#[derive(Debug, PartialEq)]
pub(crate) enum CodingError {
    Unsupported(String),
    Broken(&'static str),
    TooLarge(usize),
}

/// Decompresses a body by its `Content-Encoding`. No step returns more than `limit` bytes.
pub(crate) fn decode(headers: &HeaderMap, body: Bytes, limit: usize) -> Result<Bytes, CodingError> {
    if body.is_empty() {
        return Ok(body);
    }
    let mut codings = Vec::new();
    for value in headers.get_all(CONTENT_ENCODING) {
        let names = String::from_utf8_lossy(value.as_bytes());
        for name in names.split(',').map(str::trim).filter(|name| !name.is_empty()) {
            codings.extend(coding(name)?);
        }
    }
    if codings.len() > CODINGS_MAX {
        return Err(CodingError::Unsupported(format!("of {} codings", codings.len())));
    }
    // The header lists them in the order in which they were applied.
    codings.into_iter().rev().try_fold(body, |body, coding| coding.decode(&body, limit))
}

/// The coding called `name`; None for `identity`.
fn coding(name: &str) -> Result<Option<Coding>, CodingError> {
    match name.to_ascii_lowercase().as_str() {
        "identity" => Ok(None),
        "gzip" | "x-gzip" => Ok(Some(Coding::Gzip)),
        "deflate" => Ok(Some(Coding::Deflate)),
        _ => Err(CodingError::Unsupported(format!("`{name}`"))),
    }
}

impl Coding {
    fn decode(self, mut body: &[u8], limit: usize) -> Result<Bytes, CodingError> {
        let mut decoded = Vec::new();
        let (name, members) = match self {
            Self::Gzip => ("gzip", MEMBERS_MAX),
            Self::Deflate => ("deflate", 1),
        };
        for _ in 0..members {
            let read = match self {
                Self::Gzip => read(&mut GzDecoder::new(&mut body), &mut decoded, limit),
                Self::Deflate if is_zlib(body) => {
                    read(&mut ZlibDecoder::new(&mut body), &mut decoded, limit)
                }
                // Some clients omit the zlib header (RFC 9110, 8.4.1.2).
                Self::Deflate => read(&mut DeflateDecoder::new(&mut body), &mut decoded, limit),
            };
            read.map_err(|_| CodingError::Broken(name))?;
            if decoded.len() > limit {
                return Err(CodingError::TooLarge(limit));
            }
            if body.is_empty() {
                return Ok(decoded.into());
            }
        }
        Err(CodingError::Broken(name))
    }
}

/// Appends the output of `decoder`, and stops one byte past the limit.
fn read(decoder: &mut dyn Read, decoded: &mut Vec<u8>, limit: usize) -> io::Result<usize> {
    decoder.take((limit.saturating_add(1) - decoded.len()) as u64).read_to_end(decoded)
}

/// True for the header of the zlib format (RFC 1950, 2.2).
fn is_zlib(body: &[u8]) -> bool {
    matches!(body, [method, flags, ..]
        if method & 0x0f == 8 && u16::from_be_bytes([*method, *flags]).is_multiple_of(31))
}

impl CodingError {
    pub(crate) fn problem(self, trace: u128) -> Problem {
        let (status, code, detail) = match self {
            Self::Unsupported(what) => (
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                UNSUPPORTED_CODING,
                format!(
                    "`Content-Encoding` {what} is not supported: use {CODINGS}, or send it uncompressed"
                ),
            ),
            Self::Broken(name) => (
                StatusCode::BAD_REQUEST,
                FaultCode::InvalidMessage.as_str(),
                format!(
                    "cannot decode the body as {name}: it does not match its `Content-Encoding`"
                ),
            ),
            Self::TooLarge(limit) => (
                StatusCode::PAYLOAD_TOO_LARGE,
                FaultCode::CommandTooLarge.as_str(),
                format!("the decompressed body is over the limit of {limit} bytes"),
            ),
        };
        Problem::new(status, code, &detail, trace)
    }
}
