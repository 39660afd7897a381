use std::io;

use bytes::Bytes;

use crate::Topic;

/// The length of a frame header, which is little-endian: the payload's length (u32), the kind, the topic,
/// flags, a zero, the request's number (u64), and the CRC32C of all that and the payload.
pub(crate) const HEADER_BYTES: usize = 20;

/// Limits the payload of a frame, and thereby how long an urgent frame waits behind a frame that is being sent.
pub(crate) const PAYLOAD_MAX: usize = 64 << 10;

const CHECKED: usize = 16;
const LAST: u8 = 1;
/// Marks a failure after which the request may have been executed.
const MAYBE_EXECUTED: u8 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum FrameType {
    Request = 1,
    /// A fragment of a handler's response.
    Response = 2,
    /// A fragment of the reason why a request failed.
    Failure = 3,
    /// Requests a pong with the same number.
    Ping = 4,
    Pong = 5,
    /// The sender shuts down. The last frame of a connection.
    Shutdown = 6,
    /// The reason why the sender closes the connection. The last frame of a connection.
    Rejected = 7,
    /// Identifies the sender in the handshake.
    Hello = 8,
    /// Proves in the handshake that the sender knows the secret.
    Proof = 9,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) kind: FrameType,
    /// Set for requests, responses and failures.
    pub(crate) topic: Option<Topic>,
    /// True for the last fragment of a message.
    pub(crate) last: bool,
    /// True for a failure after which the request may have been executed.
    pub(crate) maybe_executed: bool,
    /// The number of the request, or of the ping.
    pub(crate) number: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Frame {
    pub(crate) header: Header,
    pub(crate) payload: Bytes,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    #[error("the stream ended")]
    Ended,
    #[error("the stream ended within a frame")]
    Truncated,
    #[error("the stream failed: {0}")]
    Stream(io::Error),
    #[error("a frame of {length} bytes exceeds the limit of {max}")]
    Length { length: u32, max: usize },
    #[error("invalid frame header")]
    Header,
    #[error("frame checksum mismatch")]
    Checksum,
}

impl Header {
    /// The header of a frame that belongs to no request.
    pub(crate) fn control(kind: FrameType, number: u64) -> Self {
        Self { kind, topic: None, last: true, maybe_executed: false, number }
    }

    pub(crate) fn encode(&self, payload: &[Bytes]) -> [u8; HEADER_BYTES] {
        let length: usize = payload.iter().map(Bytes::len).sum();
        let length = u32::try_from(length).expect("a fragment has at most 64 KiB");
        let mut header = [0; HEADER_BYTES];
        header[..4].copy_from_slice(&length.to_le_bytes());
        header[4] = self.kind as u8;
        header[5] = self.topic.map_or(0, |topic| topic as u8);
        header[6] =
            if self.last { LAST } else { 0 } | if self.maybe_executed { MAYBE_EXECUTED } else { 0 };
        header[8..CHECKED].copy_from_slice(&self.number.to_le_bytes());
        let crc = crc32c::crc32c(&header[..CHECKED]);
        let crc = payload.iter().fold(crc, |crc, piece| crc32c::crc32c_append(crc, piece));
        header[CHECKED..].copy_from_slice(&crc.to_le_bytes());
        header
    }

    /// Decodes a header and the length of its payload.
    pub(crate) fn decode(
        bytes: &[u8; HEADER_BYTES],
        max: usize,
    ) -> Result<(Self, usize), ReadError> {
        let [l0, l1, l2, l3, kind, topic, flags, zero, n0, n1, n2, n3, n4, n5, n6, n7, ..] = *bytes;
        let kind = kind_of(kind).ok_or(ReadError::Header)?;
        let of_request =
            matches!(kind, FrameType::Request | FrameType::Response | FrameType::Failure);
        let has_topic = topic != 0;
        let topic = topic_of(topic);
        let is_invalid = if of_request { topic.is_none() } else { has_topic };
        if flags & !(LAST | MAYBE_EXECUTED) != 0 || zero != 0 || is_invalid {
            return Err(ReadError::Header);
        }
        let length = u32::from_le_bytes([l0, l1, l2, l3]);
        if length as usize > max {
            return Err(ReadError::Length { length, max });
        }
        let number = u64::from_le_bytes([n0, n1, n2, n3, n4, n5, n6, n7]);
        let last = flags & LAST != 0;
        let maybe_executed = flags & MAYBE_EXECUTED != 0;
        Ok((Self { kind, topic, last, maybe_executed, number }, length as usize))
    }

    pub(crate) fn verify_checksum(
        bytes: &[u8; HEADER_BYTES],
        payload: &[u8],
    ) -> Result<(), ReadError> {
        let crc = crc32c::crc32c_append(crc32c::crc32c(&bytes[..CHECKED]), payload);
        if bytes[CHECKED..] != crc.to_le_bytes() {
            return Err(ReadError::Checksum);
        }
        Ok(())
    }
}

fn kind_of(byte: u8) -> Option<FrameType> {
    Some(match byte {
        1 => FrameType::Request,
        2 => FrameType::Response,
        3 => FrameType::Failure,
        4 => FrameType::Ping,
        5 => FrameType::Pong,
        6 => FrameType::Shutdown,
        7 => FrameType::Rejected,
        8 => FrameType::Hello,
        9 => FrameType::Proof,
        _ => return None,
    })
}

fn topic_of(byte: u8) -> Option<Topic> {
    Some(match byte {
        1 => Topic::Raft,
        2 => Topic::Append,
        3 => Topic::EarlyElection,
        4 => Topic::Log,
        5 => Topic::Snapshot,
        6 => Topic::Membership,
        7 => Topic::Application,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_and_topic_is_decoded_as_it_was_encoded() {
        for kind in (1..=9).map(|byte| kind_of(byte).expect("a kind")) {
            for topic in 0..=7 {
                let of_request =
                    matches!(kind, FrameType::Request | FrameType::Response | FrameType::Failure);
                if of_request == (topic == 0) {
                    continue;
                }
                let topic = topic_of(topic);
                let header =
                    Header { kind, topic, last: topic.is_none(), maybe_executed: true, number: 77 };
                let payload = [Bytes::from_static(b"ab"), Bytes::from_static(b"c")];
                let bytes = header.encode(&payload);
                assert_eq!(Header::decode(&bytes, 3).expect("a valid header"), (header, 3));
                Header::verify_checksum(&bytes, b"abc").expect("an unchanged frame");
                assert!(Header::decode(&bytes, 2).is_err());
            }
        }
    }

    #[test]
    fn every_flipped_bit_is_detected() {
        let header =
            Header { topic: Some(Topic::Log), ..Header::control(FrameType::Request, 1 << 40) };
        let bytes = header.encode(&[Bytes::from_static(b"abc")]);
        for bit in 0..HEADER_BYTES * 8 {
            let mut changed = bytes;
            changed[bit / 8] ^= 1 << (bit % 8);
            let read = Header::decode(&changed, PAYLOAD_MAX);
            assert!(
                read.is_err() || Header::verify_checksum(&changed, b"abc").is_err(),
                "bit {bit}"
            );
        }
    }
}
