use bytes::Bytes;
use catga_fuzz::{Choices, allocated};

use super::{BLOCK, BLOCK_BYTES_MAX, Block, BlockEncoder, HEAD_BYTES};
use crate::storage::segment::Frame;

#[test]
fn block_round_trips_and_a_changed_one_has_what_it_states() {
    catga_fuzz::target!(1_000, 512, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let count = 1 + choices.below(8);
        let records = Vec::from_iter((0..count).map(|_| Bytes::copy_from_slice(choices.bytes(40))));
        let mut encoder = BlockEncoder::default();
        let (head, mut payload) = encoder.encode(7, choices.number(), &records).expect("encoded");
        let frame = Frame { kind: BLOCK, position: 7, at: 64, payload: payload.clone().into() };
        let block = Block::decode(&frame).expect("it is intact");
        assert_eq!((block.head, block.records), (head, records));
        if choices.flip() {
            choices.change(&mut payload);
        } else {
            choices.change(&mut encoder.plain);
            payload.truncate(HEAD_BYTES);
            payload.extend(zstd::bulk::compress(&encoder.plain, 1).expect("compressed"));
        }
        let frame = Frame { position: choices.number(), payload: payload.into(), ..frame };
        let (block, memory) = allocated(|| Block::decode(&frame));
        assert!(memory.largest as u64 <= 2 * BLOCK_BYTES_MAX, "{memory:?}");
        if let Some(block) = block {
            let last = block.head.last();
            assert!(block.record(last).is_some() && block.record(last + 1).is_none());
        }
    });
}
