use std::sync::Arc;

use bytes::Bytes;
use catga_host::{AbortOnDrop, Host};
use catga_journal::{LogSnapshot, Outgoing, PieceOffset, SnapshotChunks};
use catga_vocabulary::Fault;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use super::SnapshotSendError;
use super::whole::OutgoingState;

/// Reads the files of a snapshot on a thread of its own: Raft must not wait for the disk.
pub(super) struct ChunkReader {
    /// Never locked: the sending future must be `Sync`.
    _task: Mutex<AbortOnDrop>,
    requests: mpsc::Sender<ReadRequest>,
}

enum ReadRequest {
    /// The position, the number of bytes, and the channel of the answer.
    Read(PieceOffset, usize, oneshot::Sender<Result<Bytes, Fault>>),
    /// The number of a file whose chunk arrived corrupted.
    Check(u32),
}

impl ChunkReader {
    /// Opens the files of `snapshot`; returns the reader and the snapshot to offer.
    pub(super) async fn open(
        host: &Arc<dyn Host>,
        pieces: Option<Arc<dyn SnapshotChunks>>,
        snapshot: LogSnapshot,
    ) -> Result<(Self, LogSnapshot), SnapshotSendError> {
        // One chunk is in flight at a time.
        let (requests, queue) = mpsc::channel(1);
        let (opened, open) = oneshot::channel();
        let run = async move {
            let outgoing = match pieces {
                Some(pieces) => pieces.open(&snapshot),
                None => Ok(Box::new(OutgoingState::new(snapshot)) as Box<dyn Outgoing>),
            };
            match outgoing {
                // The caller may have been dropped.
                Err(fault) => drop(opened.send(Err(fault))),
                Ok(outgoing) => {
                    let snapshot = outgoing.snapshot().clone();
                    if opened.send(Ok(snapshot)).is_ok() {
                        read(outgoing, queue).await;
                    }
                }
            }
        };
        let task = AbortOnDrop(host.spawn_thread("snapshot-send", Box::pin(run)));
        let reader = Self { _task: Mutex::new(task), requests };
        let snapshot = open.await.map_err(|_| stopped())?.map_err(SnapshotSendError::Read)?;
        Ok((reader, snapshot))
    }

    /// Reads at most `bytes` bytes from `at` on.
    pub(super) async fn read(
        &self,
        at: PieceOffset,
        bytes: usize,
    ) -> Result<Bytes, SnapshotSendError> {
        let (answer, answered) = oneshot::channel();
        self.requests.send(ReadRequest::Read(at, bytes, answer)).await.map_err(|_| stopped())?;
        answered.await.map_err(|_| stopped())?.map_err(SnapshotSendError::Read)
    }

    /// Checks a file whose chunk arrived corrupted.
    pub(super) async fn check(&self, piece: u32) -> Result<(), SnapshotSendError> {
        self.requests.send(ReadRequest::Check(piece)).await.map_err(|_| stopped())
    }
}

async fn read(mut outgoing: Box<dyn Outgoing>, mut queue: mpsc::Receiver<ReadRequest>) {
    while let Some(request) = queue.recv().await {
        match request {
            // The caller may have been dropped.
            ReadRequest::Read(at, bytes, answer) => drop(answer.send(outgoing.read(at, bytes))),
            ReadRequest::Check(piece) => outgoing.doubt(piece),
        }
    }
}

#[cold]
fn stopped() -> SnapshotSendError {
    SnapshotSendError::Read(Fault::internal("the thread that reads the snapshot has stopped"))
}
