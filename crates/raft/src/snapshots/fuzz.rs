use bytes::Bytes;
use catga_fuzz::Choices;
use catga_journal::{LogSnapshot, Outgoing, PieceOffset};

use super::whole::{IncomingState, OutgoingState};

/// Whatever chunks arrive, a state is installed unchanged or not at all. Only a forged chunk prevents that.
#[test]
fn assembled_snapshot_matches_its_checksum() {
    catga_fuzz::target!(5_000, 1024, |input: &[u8]| {
        assert!(IncomingState::new(input).is_err() || input.len() == 16);
        let mut choices = Choices::new(input);
        let data = Bytes::copy_from_slice(choices.bytes(200));
        let mut outgoing = OutgoingState::new(LogSnapshot { upto: None, data: data.clone() });
        let mut incoming = IncomingState::new(&outgoing.snapshot().data).expect("a valid offer");
        let mut is_forged = false;
        while !choices.is_over() {
            let at = PieceOffset { piece: 0, offset: choices.below(data.len() + 1) as u64 };
            let at = incoming.wanted().filter(|_| choices.below(2) == 0).unwrap_or(at);
            if choices.below(16) == 0 {
                is_forged = true;
                incoming.take(at, choices.bytes(40));
            } else {
                incoming.take(at, &outgoing.read(at, choices.below(40)).expect("a chunk"));
            }
        }
        while let Some(at) = incoming.wanted() {
            incoming.take(at, &outgoing.read(at, 64).expect("a chunk"));
        }
        assert!(incoming.verified().map_or(is_forged, |state| state == data));
    });
}
