use bytes::Bytes;
use catga_fuzz::Choices;
use openraft::SnapshotMeta;

use super::assembly::{AssemblyProgress, SnapshotAssembly};
use crate::raft::records::id_of;
use crate::wire::{SnapshotPart, decode_snapshot_part, encode_snapshot_part};
use crate::{Membership, Vote};

const MAX: u64 = 500;

/// Assembles parts in any order and of any leader. A complete snapshot always matches its checksum,
/// and no more bytes are kept than arrived.
#[test]
fn assembled_snapshot_matches_its_checksum() {
    catga_fuzz::target!(5_000, 1024, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let data: [Bytes; 2] = [choices.bytes(200), choices.bytes(9)].map(Bytes::copy_from_slice);
        let mut assembly = SnapshotAssembly::new(MAX);
        let mut total_received = 0;
        while !choices.is_over() {
            let which = choices.below(2);
            let whole = &data[which];
            let offset = choices.below(whole.len() + 1);
            let length = choices.below(whole.len() - offset + 1);
            let mut part = SnapshotPart {
                vote: Vote::new_committed(choices.below(3) as u64, 1),
                meta: SnapshotMeta {
                    last_log_id: Some(id_of(1, 1, which as u64)),
                    last_membership: Membership::default(),
                },
                upto: None,
                total: whole.len() as u64,
                checksum: crc32c::crc32c(whole),
                offset: offset as u64,
                bytes: whole.slice(offset..offset + length),
            };
            match choices.byte() {
                0 => part.total = choices.number(),
                1 => part.checksum = choices.number() as u32,
                2 => part.offset = choices.number(),
                3 => part.bytes = Bytes::copy_from_slice(choices.bytes(40)),
                _ => {}
            }
            // As received from a peer.
            let sent = encode_snapshot_part(&part).concat().into();
            let Ok(part) = decode_snapshot_part(sent) else { continue };
            total_received += part.bytes.len() as u64;
            match assembly.add(&part) {
                Ok(AssemblyProgress::Received(received)) => {
                    assert!(received <= total_received && received < part.total)
                }
                Ok(AssemblyProgress::Complete(complete)) => {
                    let data = complete.snapshot.snapshot.data;
                    assert_eq!(crc32c::crc32c(&data), part.checksum);
                    assert_eq!(complete.snapshot.meta, part.meta);
                    assert_eq!(data.len() as u64, part.total);
                }
                Err(why) => assert!(why.contains("snapshot"), "{why}"),
            }
        }
    });
}
