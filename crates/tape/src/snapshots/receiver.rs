use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_host::BoxFuture;
use catga_journal::{LogIndex, LogSnapshot};
use catga_vocabulary::Fault;
use tokio::sync::oneshot;

use crate::format::bookmark::Bookmark;
use crate::messages::ApplyMessage;
use crate::peers::wire::{self, SnapshotOffer, SnapshotRead, Topic};
use crate::peers::{calls, heartbeats};
use crate::shared::TapeShared;
use crate::tasks::on_thread;
use crate::{Address, CallError};

/// How long a peer may take to write a checkpoint.
const OFFER_WITHIN: Duration = Duration::from_secs(30);

/// The most attempts for a request without a response. Giving up restarts the transfer from its first byte.
const ATTEMPTS: u32 = 5;

const NO_PEER: &str = "no other node is running; start one that has the state. If none has it, start this node with \
    an empty directory and the BACKUP_DIR of this journal, which loses nothing. Only if it then logs that the log \
    continues no backup, run `restore`, which loses all commands after the backup";

/// Installs the snapshot of a peer that has at least the entries up to `applied`, and returns its bookmark. Retries
/// until a peer provides one.
pub(crate) fn install(
    shared: &Arc<TapeShared>,
    applied: Option<LogIndex>,
) -> BoxFuture<'static, Result<Bookmark, Fault>> {
    let host = &*shared.host;
    let shared = Arc::clone(shared);
    on_thread(host, "snapshot-receive", async move {
        let (snapshot, bookmark) = fetch_from_any(&shared, applied).await;
        let (reply, installed) = oneshot::channel();
        // An apply thread that has ended drops the reply.
        let _ =
            shared.work.send(ApplyMessage::Install(Box::new((snapshot, bookmark.clone())), reply));
        installed.await.map_err(|_| shared.stopped())?;
        Ok(bookmark)
    })
}

async fn fetch_from_any(shared: &TapeShared, applied: Option<LogIndex>) -> (LogSnapshot, Bookmark) {
    loop {
        heartbeats::survey(shared).await;
        let peers = shared.members.lock().candidates(shared.host.now());
        let mut why = NO_PEER.to_owned();
        for peer in &peers {
            match Box::pin(fetch(shared, peer, applied)).await {
                Ok(fetched) => return fetched,
                Err(error) => why = format!("cannot fetch it from {}: {error}", peer.name),
            }
        }
        let error = format!(
            "the journal in {} begins after a restore or a cut, so this node needs the state of \
             another: {why}",
            shared.store
        );
        if shared.view().error.replace(error.clone()).as_ref() != Some(&error) {
            tracing::warn!(node = %shared.name(), error, "cannot catch up; retrying");
        }
        shared.host.sleep(shared.options.timing.election_timeout).await;
    }
}

async fn fetch(
    shared: &TapeShared,
    peer: &Address,
    applied: Option<LogIndex>,
) -> Result<(LogSnapshot, Bookmark), String> {
    let offer = calls::call(shared, peer, Topic::SnapshotOpen, Bytes::new(), OFFER_WITHIN).await;
    let offer: SnapshotOffer = wire::decode(offer.map_err(|error| error.to_string())?)?;
    let source = Source { shared, peer, offer: &offer };
    let fetched = source.fetch(applied).await;
    // If this call fails, the snapshot expires on the peer.
    let _ = source.call(Topic::SnapshotClose, None, 0).await;
    fetched
}

/// A snapshot that a peer holds open.
struct Source<'a> {
    shared: &'a TapeShared,
    peer: &'a Address,
    offer: &'a SnapshotOffer,
}

impl Source<'_> {
    async fn fetch(&self, applied: Option<LogIndex>) -> Result<(LogSnapshot, Bookmark), String> {
        let Self { shared, peer, offer } = *self;
        let pieces = shared.transfers.lock().pieces.clone();
        match (offer.has_pieces, pieces.is_some()) {
            (true, false) => return Err("it has a data directory; give this node one too".into()),
            (false, true) => return Err("it has no data directory, and this node has one".into()),
            _ => {}
        }
        let upto = offer.upto.map(LogIndex::from);
        let bookmark = Bookmark::decode(offer.bookmark.clone());
        let bookmark = bookmark.filter(|bookmark| bookmark.applied == upto);
        let bookmark = bookmark.ok_or("its bookmark does not match its snapshot")?;
        let ends = shared.tape().ends().await.map_err(|error| error.to_string())?;
        if upto < applied || bookmark.cursor.at.place + 1 < ends.first {
            return Err("its snapshot is too old".to_owned());
        }
        let mut data = Vec::new();
        while (data.len() as u64) < offer.length {
            data.extend_from_slice(&self.read(None, data.len() as u64).await?);
        }
        let snapshot = LogSnapshot { upto, data: data.into() };
        if let Some(pieces) = pieces {
            let incoming = pieces.receive(snapshot.clone(), peer.life.0).await;
            let mut incoming = incoming.map_err(|fault| fault.to_string())?;
            while let Some(at) = incoming.wanted() {
                let part = self.read(Some(at.piece), at.offset).await?;
                incoming.take(at, &part).await.map_err(|fault| fault.to_string())?;
            }
        }
        Ok((snapshot, bookmark))
    }

    async fn read(&self, piece: Option<u32>, offset: u64) -> Result<Bytes, String> {
        let part = self.call(Topic::SnapshotRead, piece, offset).await?;
        if part.is_empty() {
            return Err("it sent an empty part".to_owned());
        }
        self.shared.view().progress_at = self.shared.host.now();
        Ok(part)
    }

    async fn call(&self, topic: Topic, piece: Option<u32>, offset: u64) -> Result<Bytes, String> {
        let request = wire::encode(&SnapshotRead { id: self.offer.id, piece, offset });
        let within = self.shared.options.timing.answer_timeout;
        let mut attempts = 1;
        loop {
            match calls::call(self.shared, self.peer, topic, request.clone(), within).await {
                Err(CallError::Unknown(_)) if attempts < ATTEMPTS => attempts += 1,
                response => return response.map_err(|error| error.to_string()),
            }
        }
    }
}
