//! Snapshots: how they are stored, and transferred to a follower whose entries the leader has
//! purged.

pub(crate) mod files;
pub(crate) mod store;

mod assembly;
mod chunk_reader;
mod chunk_receiver;
mod chunked;
mod in_memory;
mod installer;

#[cfg(test)]
mod fuzz;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_core::Fault;
use catga_host::{BoxFuture, Host};
use catga_journal::{Applier, PeerError};

use self::chunked::ChunkedTransfer;
use self::in_memory::InMemoryTransfer;
pub(crate) use self::installer::SnapshotInstaller;
use crate::wire::WireError;
use crate::{NodeId, Options, Peers, Recipient, Snapshot, Vote};

/// Sends and receives snapshots.
///
/// # Contract
/// 1. A snapshot is installed whole and unchanged, or not at all.
/// 2. A transfer that was interrupted resumes after the data that the receiver has kept.
/// 3. The receiver keeps a bounded amount of data, of one snapshot at a time.
pub(crate) trait SnapshotTransfer: Send + Sync + 'static {
    /// Sends `snapshot` in the name of the leader of `vote`, until the receiver has installed it;
    /// returns the receiver's vote. Fails after `timeout` without progress.
    ///
    /// # Cancel safety
    /// Dropping the future interrupts the transfer.
    fn send(
        &self,
        peers: Arc<dyn Peers>,
        to: Recipient,
        vote: Vote,
        snapshot: Snapshot,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Vote, SnapshotSendError>>;

    /// Handles a request that node `from` [sent](Self::send). `own_vote` is the vote of this node.
    /// A complete snapshot goes to `installer`. Returns the answer.
    ///
    /// # Errors
    /// When the request is rejected; nothing has changed then.
    ///
    /// # Cancel safety
    /// Dropping the future discards the answer.
    fn receive(
        &self,
        from: NodeId,
        own_vote: Vote,
        request: Bytes,
        installer: &SnapshotInstaller,
    ) -> BoxFuture<'static, Result<Bytes, String>>;

    /// Aborts the transfers in progress and accepts no more.
    fn stop(&self) {}
}

/// The transfer for the snapshots of `applier`.
pub(crate) fn transfer_for(
    host: &Arc<dyn Host>,
    options: &Options,
    applier: &dyn Applier,
) -> Arc<dyn SnapshotTransfer> {
    let chunk_bytes = options.snapshot_part_bytes;
    match applier.pieces() {
        Some(pieces) => {
            let (host, timeout) = (Arc::clone(host), options.snapshot_timeout);
            Arc::new(ChunkedTransfer::new(host, pieces, chunk_bytes, timeout))
        }
        None => Arc::new(InMemoryTransfer::new(chunk_bytes)),
    }
}

/// A complete snapshot from the leader of `vote`.
#[derive(Clone)]
struct ReceivedSnapshot {
    vote: Vote,
    snapshot: Snapshot,
}

/// Why a snapshot was not sent.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SnapshotSendError {
    #[error(transparent)]
    Call(PeerError),
    #[error(transparent)]
    Answer(WireError),
    #[error("the receiver has {has} bytes of {total} after it was sent {sent}")]
    NoProgress { has: u64, sent: u64, total: u64 },
    #[error("the receiver requests the same chunk repeatedly")]
    Repeated,
    #[error("cannot read the snapshot to send: {0}")]
    Read(Fault),
}
