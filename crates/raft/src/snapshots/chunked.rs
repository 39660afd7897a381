use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_host::{BoxFuture, Host};
use catga_journal::{Applier, PieceOffset, SnapshotChunks};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::SnapshotSendError;
use super::chunk_reader::ChunkReader;
use super::chunk_receiver::{ChunkReceiver, LeaderMessage, ReceiveRequest};
use crate::wire::{self, MessageKind, SnapshotChunk, SnapshotChunkResponse, SnapshotOffer};
use crate::{LogId, NodeId, Options, Peers, Raft, Recipient, Snapshot, Topic, Vote};

/// How often a receiver may request the same chunk before the transfer fails.
const REPEATS_MAX: u32 = 4;

/// Sends and receives snapshots: the receiver requests the chunks that it lacks.
///
/// One chunk is in flight at a time, and files are read and written on threads of their own. A slow
/// receiver replies that it is busy before the request times out, and the sender asks again.
///
/// A snapshot is installed whole and unchanged, or not at all. An interrupted transfer resumes after the data that
/// the receiver has kept, which belongs to one snapshot at a time.
pub(crate) struct ChunkedTransfer {
    host: Arc<dyn Host>,
    pieces: Option<Arc<dyn SnapshotChunks>>,
    chunk_bytes: usize,
    /// After this time the receiver answers that it is busy.
    busy_after: Duration,
    receiver: Mutex<ReceiverState>,
}

enum ReceiverState {
    /// No snapshot was ever sent to this node.
    Idle,
    Running(ChunkReceiver),
    Stopped,
}

impl ChunkedTransfer {
    /// The transfer for the snapshots of `applier`.
    pub(crate) fn new(host: &Arc<dyn Host>, options: &Options, applier: &dyn Applier) -> Self {
        Self {
            host: Arc::clone(host),
            pieces: applier.pieces(),
            chunk_bytes: options.snapshot_part_bytes.max(1),
            // Leaves time for the answer to arrive.
            busy_after: options.snapshot_timeout / 3,
            receiver: Mutex::new(ReceiverState::Idle),
        }
    }

    /// Passes a request to the receiver; false if it is busy.
    fn forward(&self, request: ReceiveRequest, raft: &Raft) -> Result<bool, String> {
        let mut receiver = self.receiver.lock();
        if matches!(*receiver, ReceiverState::Idle) {
            let pieces = self.pieces.clone();
            *receiver =
                ReceiverState::Running(ChunkReceiver::start(&self.host, pieces, raft.clone()));
        }
        match &*receiver {
            ReceiverState::Running(receiver) => receiver.send(request),
            _ => Err("the log has stopped".to_owned()),
        }
    }

    /// Sends `snapshot` in the name of the leader of `vote`, until the receiver has installed it;
    /// returns the receiver's vote. Fails after `timeout` without progress.
    ///
    /// # Cancel safety
    /// Dropping the future interrupts the transfer.
    pub(crate) fn send(
        &self,
        peers: Arc<dyn Peers>,
        to: Recipient,
        vote: Vote,
        snapshot: Snapshot,
        term_bounds: Vec<LogId>,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Vote, SnapshotSendError>> {
        let host = Arc::clone(&self.host);
        let pieces = self.pieces.clone();
        let chunk_bytes = self.chunk_bytes;
        Box::pin(async move {
            let Snapshot { meta, snapshot } = snapshot;
            let (reader, snapshot) = ChunkReader::open(&host, pieces, snapshot).await?;
            let of = catga_vocabulary::payload_hash(&snapshot.data);
            let offer = SnapshotOffer { vote, meta, snapshot, term_bounds };
            let offer = wire::encode_snapshot_offer(&offer);
            let chunk_at = |at| SnapshotChunk { vote, of, at, checksum: 0, bytes: Bytes::new() };
            let mut request = offer.clone();
            let mut last = None;
            let mut repeats = 0;
            // The end of the last chunk that was sent.
            let mut sent = PieceOffset::default();
            loop {
                let answer = peers.call(&to, Topic::Snapshot, request, timeout).await;
                let answer = answer.map_err(SnapshotSendError::Call)?;
                let answer = wire::decode_snapshot_chunk_response(answer);
                let answer = answer.map_err(SnapshotSendError::Answer)?;
                repeats = if last == Some(answer) { repeats + 1 } else { 0 };
                last = Some(answer);
                request = match answer {
                    SnapshotChunkResponse::Done(vote) => return Ok(vote),
                    // Retried without a limit: the receiver is alive.
                    SnapshotChunkResponse::Busy => {
                        host.sleep(timeout / 50).await;
                        wire::encode_snapshot_chunk(&chunk_at(Default::default()))
                    }
                    _ if repeats >= REPEATS_MAX => return Err(SnapshotSendError::Repeated),
                    SnapshotChunkResponse::Unknown => offer.clone(),
                    SnapshotChunkResponse::Wanted(at) => {
                        if at.piece == sent.piece && at.offset < sent.offset {
                            // The chunk was corrupted, in transit or on the local disk.
                            reader.check(at.piece).await?;
                        }
                        let bytes = reader.read(at, chunk_bytes).await?;
                        sent = PieceOffset { offset: at.offset + bytes.len() as u64, ..at };
                        let checksum = crc32c::crc32c(&bytes);
                        wire::encode_snapshot_chunk(&SnapshotChunk {
                            checksum,
                            bytes,
                            ..chunk_at(at)
                        })
                    }
                };
            }
        })
    }

    /// Answers a request that node `from` [sent](Self::send). A complete snapshot goes to `raft`.
    ///
    /// # Errors
    /// When the request is rejected.
    ///
    /// # Cancel safety
    /// Dropping the future discards the answer.
    pub(crate) fn receive(
        &self,
        from: NodeId,
        own_vote: Vote,
        request: Bytes,
        raft: &Raft,
    ) -> BoxFuture<'static, Result<Bytes, String>> {
        let answered = read(request).and_then(|message| {
            let vote = *message.vote();
            let leader = vote.leader_id.node_id;
            if leader != from {
                return Err(format!("node {from} sent a snapshot in the name of node {leader}"));
            }
            if own_vote > vote {
                return Ok(Err(SnapshotChunkResponse::Done(own_vote)));
            }
            let (answer, answered) = oneshot::channel();
            let request = ReceiveRequest { from, message, answer };
            Ok(self.forward(request, raft)?.then_some(answered).ok_or(SnapshotChunkResponse::Busy))
        });
        let host = Arc::clone(&self.host);
        let busy_after = self.busy_after;
        Box::pin(async move {
            let answer = match answered? {
                Err(answer) => answer,
                Ok(answered) => match catga_host::timeout(&*host, busy_after, answered).await {
                    Ok(answer) => answer.map_err(|_| "the log has stopped".to_owned())??,
                    Err(_) => SnapshotChunkResponse::Busy,
                },
            };
            Ok(wire::encode_snapshot_chunk_response(&answer))
        })
    }

    /// Aborts the transfer to this node, and accepts no more.
    pub(crate) fn stop(&self) {
        let mut receiver = self.receiver.lock();
        // Dropping the receiver stops it.
        *receiver = ReceiverState::Stopped;
    }
}

fn read(request: Bytes) -> Result<LeaderMessage, String> {
    Ok(match MessageKind::of(&request) {
        Ok(MessageKind::SnapshotOffer) => {
            LeaderMessage::Offer(wire::decode_snapshot_offer(request)?)
        }
        _ => LeaderMessage::Part(wire::decode_snapshot_chunk(request)?),
    })
}
