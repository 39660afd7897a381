use bytes::{Bytes, BytesMut};

use crate::Topic;
use crate::frame::{Frame, Header};
use crate::lane::{LANES, Lane, message_bytes_max};

/// Joins fragments to messages. It buffers at most one message of each lane.
#[derive(Debug)]
pub(crate) struct Reassembler {
    lanes: [Option<(Header, BytesMut)>; LANES],
    max: usize,
}

/// A complete incoming message.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ReceivedMessage {
    pub(crate) header: Header,
    pub(crate) topic: Topic,
    pub(crate) payload: Bytes,
}

impl Reassembler {
    /// Accepts messages of up to `max` bytes.
    pub(crate) fn new(max: usize) -> Self {
        Self { lanes: [None, None, None], max }
    }

    /// Adds a fragment and returns the message if it is complete.
    ///
    /// # Errors
    /// How the fragment violates the protocol.
    pub(crate) fn add(&mut self, frame: Frame) -> Result<Option<ReceivedMessage>, String> {
        let Frame { header, payload } = frame;
        let topic = header.topic.ok_or("a frame without a topic")?;
        let lane = &mut self.lanes[Lane::of(topic).index()];
        if let Some((first, _)) = lane
            && !(*first == Header { last: false, ..header })
        {
            return Err(format!("message {} within message {}", header.number, first.number));
        }
        let before = lane.as_ref().map_or(0, |(_, bytes)| bytes.len());
        let max = message_bytes_max(topic, self.max);
        if before + payload.len() > max {
            return Err(format!("message {} is longer than {max} bytes", header.number));
        }
        if header.last {
            let payload = match lane.take() {
                None => payload,
                Some((_, mut bytes)) => {
                    bytes.extend_from_slice(&payload);
                    bytes.freeze()
                }
            };
            return Ok(Some(ReceivedMessage { header, topic, payload }));
        }
        if payload.is_empty() {
            // An endless stream of empty fragments would never reach the length limit.
            return Err(format!("an empty fragment of message {}", header.number));
        }
        let (_, bytes) = lane.get_or_insert_with(|| (header, BytesMut::new()));
        bytes.extend_from_slice(&payload);
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frame::FrameType;

    fn fragment(topic: Topic, number: u64, last: bool, payload: &'static [u8]) -> Frame {
        let topic = Some(topic);
        let header =
            Header { kind: FrameType::Request, topic, last, maybe_executed: false, number };
        Frame { header, payload: Bytes::from_static(payload) }
    }

    #[test]
    fn fragments_of_different_lanes_may_interleave() {
        let mut reassembler = Reassembler::new(8);
        let mut add =
            |frame| reassembler.add(frame).map(|message| message.map(|message| message.payload));
        assert_eq!(add(fragment(Topic::Snapshot, 1, false, b"abc")), Ok(None));
        assert_eq!(add(fragment(Topic::Append, 2, false, b"12")), Ok(None));
        assert_eq!(add(fragment(Topic::Raft, 3, true, b"!")), Ok(Some("!".into())));
        assert_eq!(add(fragment(Topic::Append, 2, true, b"34")), Ok(Some("1234".into())));
        assert_eq!(add(fragment(Topic::Snapshot, 1, true, b"de")), Ok(Some("abcde".into())));
    }

    #[test]
    fn fragments_out_of_order_or_above_the_limit_are_rejected() {
        let started = || {
            let mut reassembler = Reassembler::new(4);
            reassembler.add(fragment(Topic::Append, 2, false, b"12")).expect("a first fragment");
            reassembler
        };
        assert!(started().add(fragment(Topic::Append, 3, true, b"")).is_err());
        assert!(started().add(fragment(Topic::Log, 2, true, b"")).is_err());
        assert!(started().add(fragment(Topic::Append, 2, true, b"345")).is_err());
        assert!(started().add(fragment(Topic::Append, 2, false, b"")).is_err());
        assert!(started().add(fragment(Topic::Append, 2, true, b"34")).is_ok());
        // Votes and membership have a lower limit.
        let part = Bytes::from(vec![0; 512 << 10]);
        for (topic, accepted) in [(Topic::Raft, 2), (Topic::Membership, 2), (Topic::Append, 8)] {
            let mut reassembler = Reassembler::new(4 << 20);
            let add = |_: &usize| {
                let frame = Frame { payload: part.clone(), ..fragment(topic, 1, false, b"") };
                reassembler.add(frame).is_ok()
            };
            assert_eq!((0..9).take_while(add).count(), accepted, "{topic:?}");
        }
        let ping = Frame { header: Header::control(FrameType::Ping, 1), payload: Bytes::new() };
        assert!(started().add(ping).is_err());
    }
}
