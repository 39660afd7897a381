//! Stores snapshots, and sends them to a follower whose entries the leader has purged.
//!
//! The applier makes and installs a snapshot. [`files`] keeps the newest ones, behind the port of [`store`]. [`chunked`]
//! offers one to a peer and sends the chunks that the peer requests, and that peer passes a complete one to
//! openraft. A snapshot normally lists files; [`whole`] sends one that contains the state itself.

pub(crate) mod files;
pub(crate) mod store;

mod chunk_reader;
mod chunk_receiver;
mod chunked;
mod whole;

#[cfg(test)]
mod fuzz;

use catga_journal::PeerError;
use catga_vocabulary::Fault;

pub(crate) use self::chunked::ChunkedTransfer;
use crate::wire::WireError;

/// Why a snapshot was not sent.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SnapshotSendError {
    #[error(transparent)]
    Call(PeerError),
    #[error(transparent)]
    Answer(WireError),
    #[error("the receiver requests the same chunk repeatedly")]
    Repeated,
    #[error("cannot read the snapshot to send: {0}")]
    Read(Fault),
}
