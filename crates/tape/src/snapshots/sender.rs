use std::sync::Arc;

use bytes::Bytes;
use catga_journal::PieceOffset;
use catga_vocabulary::Fault;
use parking_lot::Mutex;

use super::transfers::Transfer;
use crate::peers::calls;
use crate::peers::wire::{self, SnapshotOffer, SnapshotRead};
use crate::shared::TapeShared;
use crate::tasks::on_thread;

/// The size of the largest part.
const PART_BYTES: usize = 1 << 20;

/// Makes a snapshot, and holds it open.
pub(crate) async fn offer(shared: &TapeShared) -> Result<Bytes, String> {
    if !shared.is_ready() {
        return Err("it is starting".to_owned());
    }
    shared.transfers.lock().check_room()?;
    let (snapshot, bookmark) = super::make(shared).await.map_err(|fault| fault.to_string())?;
    let upto = snapshot.upto;
    let pieces = shared.transfers.lock().pieces.clone();
    let transfer = on_thread(&*shared.host, "snapshot-open", async move {
        let Some(pieces) = pieces else {
            return Ok(Transfer { data: snapshot.data, pieces: None });
        };
        let outgoing = pieces.open(&snapshot)?;
        Ok(Transfer { data: outgoing.snapshot().data.clone(), pieces: Some(Mutex::new(outgoing)) })
    });
    let transfer = transfer.await.map_err(|fault| fault.to_string())?;
    let mut transfers = shared.transfers.lock();
    transfers.check_room()?;
    transfers.last_id += 1;
    let offer = SnapshotOffer {
        id: transfers.last_id,
        upto: upto.map(Into::into),
        bookmark: bookmark.encode(),
        length: transfer.data.len() as u64,
        has_pieces: transfer.pieces.is_some(),
    };
    transfers.open.insert(offer.id, (Arc::new(transfer), shared.host.now()));
    Ok(wire::encode(&offer))
}

/// Returns a part of an open snapshot.
pub(crate) async fn read(shared: &TapeShared, request: Bytes) -> Result<Bytes, String> {
    let SnapshotRead { id, piece, offset } = wire::decode(request)?;
    let transfer = shared.transfers.lock().open.get_mut(&id).map(|(transfer, at)| {
        *at = shared.host.now();
        Arc::clone(transfer)
    });
    let transfer = transfer.ok_or("the snapshot has expired")?;
    let bytes = calls::part_bytes(shared).min(PART_BYTES);
    let Some(piece) = piece else {
        let from = usize::try_from(offset).unwrap_or(usize::MAX).min(transfer.data.len());
        return Ok(transfer.data.slice(from..transfer.data.len().min(from + bytes)));
    };
    let part = on_thread(&*shared.host, "snapshot-read", async move {
        let pieces = transfer.pieces.as_ref();
        let pieces = pieces.ok_or_else(|| Fault::invalid("the snapshot has no pieces"))?;
        pieces.lock().read(PieceOffset { piece, offset }, bytes)
    });
    part.await.map_err(|fault| fault.to_string())
}

pub(crate) fn close(shared: &TapeShared, request: Bytes) -> Result<(), String> {
    let SnapshotRead { id, .. } = wire::decode(request)?;
    shared.transfers.lock().open.remove(&id);
    Ok(())
}
