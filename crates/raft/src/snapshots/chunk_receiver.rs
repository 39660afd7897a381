use std::sync::Arc;

use catga_host::{AbortOnDrop, Host};
use catga_journal::{Incoming, LogSnapshot, SnapshotChunks};
use openraft::alias::SnapshotMetaOf;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use super::whole::IncomingState;
use crate::wire::{SnapshotChunk, SnapshotChunkResponse, SnapshotOffer};
use crate::{NodeId, Raft, Snapshot, TypeConfig, Vote};

/// Receives the files of snapshots and installs the complete ones, on a thread of its own: it waits
/// for the disk, and continues when a caller is dropped. Dropping it stops the thread.
pub(super) struct ChunkReceiver {
    /// Never locked: it only makes the receiver `Sync`.
    _task: Mutex<AbortOnDrop>,
    requests: mpsc::Sender<ReceiveRequest>,
}

/// A message, and the channel for its answer.
pub(super) struct ReceiveRequest {
    pub(super) from: NodeId,
    pub(super) message: LeaderMessage,
    pub(super) answer: oneshot::Sender<Result<SnapshotChunkResponse, String>>,
}

/// A message from a leader.
pub(super) enum LeaderMessage {
    Offer(SnapshotOffer),
    Part(SnapshotChunk),
}

impl LeaderMessage {
    pub(super) fn vote(&self) -> &Vote {
        match self {
            Self::Offer(offer) => &offer.vote,
            Self::Part(part) => &part.vote,
        }
    }
}

impl ChunkReceiver {
    pub(super) fn start(
        host: &Arc<dyn Host>,
        pieces: Option<Arc<dyn SnapshotChunks>>,
        raft: Raft,
    ) -> Self {
        // One request waits while another is handled; more are answered as busy.
        let (requests, mut queue) = mpsc::channel::<ReceiveRequest>(1);
        let mut receiver = Receiver { pieces, raft, incoming: None };
        let run = async move {
            while let Some(ReceiveRequest { from, message, answer }) = queue.recv().await {
                // The caller may have been dropped.
                let _ = answer.send(receiver.handle(from, message).await);
            }
        };
        let task = AbortOnDrop(host.spawn_thread("snapshot-receive", Box::pin(run)));
        Self { _task: Mutex::new(task), requests }
    }

    /// Queues a request; false if the receiver is busy.
    pub(super) fn send(&self, request: ReceiveRequest) -> Result<bool, String> {
        match self.requests.try_send(request) {
            Ok(()) => Ok(true),
            Err(mpsc::error::TrySendError::Full(_)) => Ok(false),
            Err(mpsc::error::TrySendError::Closed(_)) => {
                Err("the thread that receives snapshots has stopped".to_owned())
            }
        }
    }
}

struct Receiver {
    pieces: Option<Arc<dyn SnapshotChunks>>,
    raft: Raft,
    incoming: Option<IncomingSnapshot>,
}

/// A snapshot that is being received.
struct IncomingSnapshot {
    from: NodeId,
    /// The hash of the offer.
    hash: u64,
    vote: Vote,
    meta: SnapshotMetaOf<TypeConfig>,
    snapshot: LogSnapshot,
    content: Content,
}

/// Where the chunks go.
enum Content {
    Files(Box<dyn Incoming>),
    State(IncomingState),
}

impl Receiver {
    async fn handle(
        &mut self,
        from: NodeId,
        message: LeaderMessage,
    ) -> Result<SnapshotChunkResponse, String> {
        match message {
            LeaderMessage::Offer(offer) => self.begin(from, offer).await?,
            LeaderMessage::Part(part) => {
                let known = |incoming: &&mut IncomingSnapshot| {
                    incoming.hash == part.of && incoming.from == from
                };
                let Some(incoming) = self.incoming.as_mut().filter(known) else {
                    return Ok(SnapshotChunkResponse::Unknown);
                };
                // A corrupted chunk is dropped and requested again.
                if crc32c::crc32c(&part.bytes) == part.checksum {
                    match &mut incoming.content {
                        Content::Files(files) => files
                            .take(part.at, &part.bytes)
                            .await
                            .map_err(|fault| fault.to_string())?,
                        Content::State(state) => state.take(part.at, &part.bytes),
                    }
                }
            }
        }
        self.next().await
    }

    async fn begin(&mut self, from: NodeId, offer: SnapshotOffer) -> Result<(), String> {
        let SnapshotOffer { vote, meta, snapshot, .. } = offer;
        let hash = catga_vocabulary::payload_hash(&snapshot.data);
        if let Some(incoming) = &mut self.incoming {
            if incoming.vote > vote {
                return Err(format!(
                    "a snapshot of a later leader is being received: {}",
                    incoming.vote
                ));
            }
            if incoming.hash == hash && incoming.from == from && incoming.meta == meta {
                incoming.vote = vote;
                return Ok(());
            }
        }
        self.incoming = None;
        let content = match &self.pieces {
            Some(pieces) => {
                let files = pieces.receive(snapshot.clone(), from).await;
                Content::Files(files.map_err(|fault| fault.to_string())?)
            }
            None => Content::State(IncomingState::new(&snapshot.data)?),
        };
        self.incoming = Some(IncomingSnapshot { from, hash, vote, meta, snapshot, content });
        Ok(())
    }

    /// Requests the next missing chunk, or installs the snapshot once it is complete.
    async fn next(&mut self) -> Result<SnapshotChunkResponse, String> {
        let Some(incoming) = &self.incoming else { return Ok(SnapshotChunkResponse::Unknown) };
        let wanted = match &incoming.content {
            Content::Files(files) => files.wanted(),
            Content::State(state) => state.wanted(),
        };
        if let Some(at) = wanted {
            return Ok(SnapshotChunkResponse::Wanted(at));
        }
        let Some(IncomingSnapshot { vote, meta, mut snapshot, content, .. }) = self.incoming.take()
        else {
            return Ok(SnapshotChunkResponse::Unknown);
        };
        match content {
            Content::Files(files) => drop(files),
            Content::State(state) => snapshot.data = state.verified()?,
        }
        let installed = self.raft.install_full_snapshot(vote, Snapshot { meta, snapshot }).await;
        let vote = installed.map_err(|error| format!("the log has stopped: {error}"))?.vote;
        Ok(SnapshotChunkResponse::Done(vote))
    }
}
