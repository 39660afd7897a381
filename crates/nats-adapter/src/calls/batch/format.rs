//! The messages that carry several calls or answers. They are a format: other releases depend on them.
//!
//! A message is the byte [`FORMAT`] and its parts. A part is its number, its status, the count of its headers, the name
//! and the value of each, and its body. Numbers are in LEB128, and each text and the body follow their length.

use async_nats::{HeaderMap, Message};
use bytes::Bytes;
use catga_calls::{CallResponse, Headers, header};

use crate::calls::wire;

const FORMAT: u8 = 1;

/// The content type of a batch of requests.
const MEDIA: &str = "application/vnd.catga.batch";

/// The header of a response by which a callee offers to take batches on the subject of its request.
const OFFER: (&str, &str) = ("Catga-Batch", "1");

/// The most parts of a message, and the most headers of a part.
pub(super) const PARTS_MAX: usize = 64;
const HEADERS_MAX: usize = 128;

/// The most bytes that several parts have together.
const SHARED_BYTES_MAX: usize = 64 << 10;

/// A request or an answer, as it is read.
#[derive(Debug, PartialEq)]
pub(super) struct Part {
    /// The caller chooses it, and finds the call of an answer by it.
    pub(super) number: u64,
    /// Zero in a request.
    pub(super) status: u16,
    pub(super) headers: Headers,
    pub(super) body: Bytes,
}

/// A [`Part`] that waits for its message. With the format byte it is no larger than a response of its own would be.
pub(super) struct EncodedPart {
    pub(super) number: u64,
    bytes: Vec<u8>,
}

impl EncodedPart {
    pub(super) fn new(number: u64, status: u16, headers: &Headers, body: &[u8]) -> Self {
        let headers = || headers.iter().take(HEADERS_MAX);
        let texts = || headers().flat_map(|(name, value)| [name.as_bytes(), value.as_bytes()]);
        let room = 32 + body.len() + texts().map(|text| text.len() + 2).sum::<usize>();
        let mut bytes = Vec::with_capacity(room);
        for number in [number, status.into(), headers().count() as u64] {
            write_number(&mut bytes, number);
        }
        for field in texts().chain([body]) {
            write_number(&mut bytes, field.len() as u64);
            bytes.extend_from_slice(field);
        }
        Self { number, bytes }
    }

    /// The size of a message with only this part.
    pub(super) fn message_bytes(&self) -> usize {
        size_of_val(&FORMAT) + self.bytes.len()
    }
}

/// The most bytes of a message with several parts. It leaves room for the headers of the message.
pub(super) fn shared_bytes(max_payload: usize) -> usize {
    SHARED_BYTES_MAX.min(max_payload / 2)
}

/// The messages for `parts`, each with the parts that it has.
pub(super) fn pack(
    mut parts: &[EncodedPart],
    max_payload: usize,
) -> impl Iterator<Item = (&[EncodedPart], Bytes)> {
    std::iter::from_fn(move || {
        let mut count = 1;
        let mut bytes = parts.first()?.message_bytes();
        while let Some(next) = parts.get(count)
            && count < PARTS_MAX
            && bytes + next.bytes.len() <= shared_bytes(max_payload)
        {
            count += 1;
            bytes += next.bytes.len();
        }
        let packed = parts.split_off(..count)?;
        let mut message = Vec::with_capacity(bytes);
        message.push(FORMAT);
        packed.iter().for_each(|part| message.extend_from_slice(&part.bytes));
        Some((packed, message.into()))
    })
}

/// The parts of a message; none if any of it is malformed.
pub(super) fn unpack(message: &[u8]) -> Option<Vec<Part>> {
    let mut rest = Reader(message.strip_prefix(&[FORMAT])?);
    let mut parts = Vec::new();
    while parts.len() < PARTS_MAX {
        parts.push(rest.part()?);
        if rest.0.is_empty() {
            return Some(parts);
        }
    }
    None
}

/// The headers of a batch of requests. A batch of answers has none.
pub(in crate::calls) fn request_headers() -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert(header::CONTENT_TYPE, MEDIA);
    headers
}

pub(in crate::calls) fn is_batch(request: &Message) -> bool {
    let media = request.headers.as_ref().and_then(|headers| headers.get(header::CONTENT_TYPE));
    media.is_some_and(|media| media.as_str() == MEDIA)
}

/// Adds the offer to the headers of a response, if there is room for it.
pub(in crate::calls) fn offer(headers: &mut HeaderMap, body: &[u8], max_payload: usize) {
    if wire::size(headers, body) + wire::header_size(OFFER.0, OFFER.1) <= max_payload {
        headers.insert(OFFER.0, OFFER.1);
    }
}

pub(super) fn has_offer(response: &CallResponse) -> bool {
    response.headers.get(OFFER.0) == Some(OFFER.1)
}

fn write_number(bytes: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn part(&mut self) -> Option<Part> {
        let number = self.number()?;
        let status = self.number()?.try_into().ok()?;
        let count = self.length().filter(|count| *count <= HEADERS_MAX)?;
        let mut headers = Vec::with_capacity(count);
        for _ in 0..count {
            headers.push((self.text()?, self.text()?));
        }
        // A copy, since a saga may keep its reply for long, and would keep the whole message.
        let body = Bytes::copy_from_slice(self.field()?);
        Some(Part { number, status, headers: Headers::received(headers), body })
    }

    fn text(&mut self) -> Option<&'a str> {
        str::from_utf8(self.field()?).ok()
    }

    fn field(&mut self) -> Option<&'a [u8]> {
        let length = self.length()?;
        self.0.split_off(..length)
    }

    fn length(&mut self) -> Option<usize> {
        self.number()?.try_into().ok()
    }

    fn number(&mut self) -> Option<u64> {
        let mut number = 0_u128;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = *self.0.split_off_first()?;
            number |= u128::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return number.try_into().ok();
            }
        }
        None
    }
}
