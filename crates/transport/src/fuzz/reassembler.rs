use bytes::Bytes;
use catga_fuzz::{Choices, allocated};

use super::frames::TOPICS;
use crate::frame::{Frame, FrameType, Header};
use crate::lane::Lane;
use crate::reassembler::Reassembler;

/// The length limit for messages.
const MAX: usize = 300;

fn frame(choices: &mut Choices<'_>) -> Frame {
    let kind = *choices.one_of(&[
        FrameType::Request,
        FrameType::Response,
        FrameType::Failure,
        FrameType::Ping,
    ]);
    let topic = (kind != FrameType::Ping).then(|| *choices.one_of(&TOPICS));
    let last = choices.flip();
    let maybe_executed = choices.byte() > 240;
    let number = choices.below(3) as u64;
    let payload = Bytes::copy_from_slice(choices.bytes(120));
    Frame { header: Header { kind, topic, last, maybe_executed, number }, payload }
}

/// Fragments arrive in any order. A message consists of all fragments of one request in their order, and the
/// buffers hold at most one message of each lane.
#[test]
fn messages_never_mix_fragments_of_several_requests() {
    catga_fuzz::target!(6_000, 2048, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let mut reassembler = Reassembler::new(MAX);
        let mut lanes: [Vec<Frame>; 3] = Default::default();
        while !choices.is_over() {
            let frame = frame(&mut choices);
            let (added, took) = allocated(|| reassembler.add(frame.clone()));
            // A buffer has up to twice the capacity that it needs.
            assert!(took.largest <= 3 * MAX, "{took:?}");
            let message = match added {
                Ok(message) => message,
                Err(why) => {
                    let number = frame.header.number.to_string();
                    assert!(why.contains(&number) || frame.header.topic.is_none(), "{why}");
                    // The connection is closed after an error.
                    return;
                }
            };
            let topic = frame.header.topic.expect("frames without a topic are rejected");
            let lane = &mut lanes[Lane::of(topic).index()];
            lane.push(frame);
            let Some(message) = message else { continue };
            let parts = std::mem::take(lane);
            let payloads: Vec<_> = parts.iter().map(|part| part.payload.clone()).collect();
            assert_eq!(message.payload, payloads.concat());
            assert!(message.payload.len() <= MAX);
            let (last, before) = parts.split_last().expect("at least one fragment");
            assert!(last.header.last && last.header == message.header && message.topic == topic);
            let started = Header { last: false, ..message.header };
            assert!(before.iter().all(|part| part.header == started && !part.payload.is_empty()));
        }
        assert!(lanes.iter().flatten().all(|part| !part.header.last));
    });
}
