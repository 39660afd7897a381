use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_host::BoxFuture;
use parking_lot::Mutex;

use super::assembly::{AssemblyProgress, SnapshotAssembly};
use super::{ReceivedSnapshot, SnapshotInstaller, SnapshotSendError, SnapshotTransfer};
use crate::wire::{self, SnapshotPart, SnapshotPartResponse};
use crate::{NodeId, Peers, Recipient, Snapshot, Topic, Vote};

/// The largest snapshot to accept: it is assembled in memory.
const BYTES_MAX: u64 = 1 << 30;

/// How many bytes are hashed before other tasks of the thread can run.
const HASH_BYTES: usize = 1 << 20;

/// Transfers the data of a snapshot from memory to memory, part by part.
#[derive(Debug)]
pub(crate) struct InMemoryTransfer {
    part_bytes: usize,
    assembly: Arc<Mutex<SnapshotAssembly>>,
}

impl InMemoryTransfer {
    /// Sends parts of `part_bytes` bytes, at least one.
    pub(crate) fn new(part_bytes: usize) -> Self {
        let assembly = Arc::new(Mutex::new(SnapshotAssembly::new(BYTES_MAX)));
        Self { part_bytes: part_bytes.max(1), assembly }
    }
}

impl SnapshotTransfer for InMemoryTransfer {
    fn send(
        &self,
        peers: Arc<dyn Peers>,
        to: Recipient,
        vote: Vote,
        snapshot: Snapshot,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Vote, SnapshotSendError>> {
        let part_bytes = self.part_bytes;
        Box::pin(async move {
            let data = snapshot.snapshot.data;
            let mut part = SnapshotPart {
                vote,
                meta: snapshot.meta,
                upto: snapshot.snapshot.upto,
                total: data.len() as u64,
                checksum: checksum(&data).await,
                offset: 0,
                bytes: Bytes::new(),
            };
            loop {
                let request = wire::encode_snapshot_part(&part);
                let answer = peers.call(&to, Topic::Snapshot, request, timeout).await;
                let answer = answer.map_err(SnapshotSendError::Call)?;
                let answer = wire::decode_snapshot_part_response(answer);
                let received = match answer.map_err(SnapshotSendError::Answer)? {
                    SnapshotPartResponse::Done(vote) => return Ok(vote),
                    SnapshotPartResponse::Received(received) => received,
                };
                // The first part is empty and asks where to begin.
                let first = part.bytes.is_empty();
                if received >= part.total || received <= part.offset && !first {
                    let (sent, total) = (part.offset + part.bytes.len() as u64, part.total);
                    return Err(SnapshotSendError::NoProgress { has: received, sent, total });
                }
                let start = usize::try_from(received).unwrap_or(data.len()).min(data.len());
                let end = start.saturating_add(part_bytes).min(data.len());
                (part.offset, part.bytes) = (received, data.slice(start..end));
            }
        })
    }

    fn receive(
        &self,
        from: NodeId,
        own_vote: Vote,
        request: Bytes,
        installer: &SnapshotInstaller,
    ) -> BoxFuture<'static, Result<Bytes, String>> {
        let accepted = self.accept(from, own_vote, request);
        let (assembly, installer) = (Arc::clone(&self.assembly), installer.clone());
        Box::pin(async move {
            let answer = match accepted? {
                PartOutcome::Answer(answer) => answer,
                PartOutcome::Complete(arrived) => {
                    let ReceivedSnapshot { vote, snapshot } = *arrived;
                    let meta = snapshot.meta.clone();
                    let own_vote = installer.install(vote, snapshot).await?;
                    assembly.lock().discard(&meta);
                    SnapshotPartResponse::Done(own_vote)
                }
            };
            Ok(wire::encode_snapshot_part_response(&answer))
        })
    }
}

/// The result of an accepted part.
enum PartOutcome {
    Answer(SnapshotPartResponse),
    /// The snapshot is complete.
    Complete(Box<ReceivedSnapshot>),
}

impl InMemoryTransfer {
    fn accept(&self, from: NodeId, own_vote: Vote, request: Bytes) -> Result<PartOutcome, String> {
        let part = wire::decode_snapshot_part(request).map_err(|error| error.to_string())?;
        let leader = part.vote.leader_id.node_id;
        if leader != from {
            return Err(format!("node {from} sent a snapshot in the name of node {leader}"));
        }
        if own_vote > part.vote {
            return Ok(PartOutcome::Answer(SnapshotPartResponse::Done(own_vote)));
        }
        let mut assembly = self.assembly.lock();
        Ok(match assembly.add(&part)? {
            AssemblyProgress::Received(received) => {
                PartOutcome::Answer(SnapshotPartResponse::Received(received))
            }
            AssemblyProgress::Complete(arrived) => PartOutcome::Complete(arrived),
        })
    }
}

async fn checksum(data: &Bytes) -> u32 {
    let mut checksum = 0;
    for some in data.chunks(HASH_BYTES) {
        checksum = crc32c::crc32c_append(checksum, some);
        tokio::task::yield_now().await;
    }
    checksum
}
