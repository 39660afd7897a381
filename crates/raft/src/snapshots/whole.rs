//! Sends a snapshot that contains the whole state, as an applier without [pieces](catga_journal::Applier::pieces)
//! makes it. The state is the only piece, and the offer has its length and its hash.

use bytes::{Buf, Bytes};
use catga_journal::{LogSnapshot, Outgoing, PieceOffset};
use catga_vocabulary::{Fault, payload_hash};

/// The largest state to accept: it is assembled in memory.
const BYTES_MAX: u64 = 1 << 30;

/// A state that is being sent.
pub(super) struct OutgoingState {
    offer: LogSnapshot,
    state: Bytes,
}

impl OutgoingState {
    pub(super) fn new(LogSnapshot { upto, data: state }: LogSnapshot) -> Self {
        let fields = [state.len() as u64, payload_hash(&state)];
        let data = fields.map(u64::to_le_bytes).concat().into();
        Self { offer: LogSnapshot { upto, data }, state }
    }
}

impl Outgoing for OutgoingState {
    fn snapshot(&self) -> &LogSnapshot {
        &self.offer
    }

    fn read(&mut self, from: PieceOffset, bytes: usize) -> Result<Bytes, Fault> {
        let start = if from.piece == 0 { usize::try_from(from.offset).ok() } else { None };
        let rest = start.and_then(|start| self.state.get(start..));
        let rest = rest.ok_or_else(|| Fault::internal("the snapshot has no such chunk"))?;
        Ok(self.state.slice_ref(&rest[..bytes.min(rest.len())]))
    }

    /// There is no other copy to compare the state with.
    fn doubt(&mut self, _: u32) {}
}

/// A state that is being received.
pub(super) struct IncomingState {
    length: u64,
    hash: u64,
    /// Grows with the bytes that arrive, not with the announced length.
    state: Vec<u8>,
}

impl IncomingState {
    pub(super) fn new(mut offer: &[u8]) -> Result<Self, String> {
        match (offer.try_get_u64_le(), offer.try_get_u64_le(), offer) {
            (Ok(length @ ..=BYTES_MAX), Ok(hash), []) => {
                Ok(Self { length, hash, state: Vec::new() })
            }
            _ => Err(format!("the snapshot lists files, or has more than {BYTES_MAX} bytes")),
        }
    }

    pub(super) fn wanted(&self) -> Option<PieceOffset> {
        let offset = self.state.len() as u64;
        (offset < self.length).then_some(PieceOffset { piece: 0, offset })
    }

    /// Ignores late and duplicate chunks.
    pub(super) fn take(&mut self, at: PieceOffset, bytes: &[u8]) {
        if self.wanted() == Some(at) && at.offset + bytes.len() as u64 <= self.length {
            self.state.extend_from_slice(bytes);
        }
    }

    pub(super) fn verified(self) -> Result<Bytes, String> {
        if payload_hash(&self.state) == self.hash {
            Ok(self.state.into())
        } else {
            Err("the snapshot does not match its hash".to_owned())
        }
    }
}
