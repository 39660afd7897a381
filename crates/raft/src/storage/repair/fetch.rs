//! Fetches the copies of history segments from other nodes.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use catga_host::{Files, Host};
use catga_journal::{HistoryPart, HistorySegment, Incoming, PieceOffset, RebuildGap};
use catga_vocabulary::{Fault, FaultCode};

use super::RETRY_AFTER;
use crate::wire::{self, HistoryRequest};
use crate::{Options, Peers, Recipient, Topic};

/// How long a start goes on asking without getting a segment. The other members may be starting too.
const START_WAIT: Duration = Duration::from_secs(60);

/// Starts to replace a segment by a copy of the given length.
type BeginRepair<'a> = &'a (dyn Fn(u64) -> Result<Box<dyn Incoming>, Fault> + Sync);

pub(crate) struct SegmentFetcher {
    peers: Arc<dyn Peers>,
    part_bytes: u32,
    timeout: Duration,
}

impl SegmentFetcher {
    pub(crate) fn new(peers: Arc<dyn Peers>, options: &Options) -> Self {
        let part_bytes = u32::try_from(options.snapshot_part_bytes.max(1)).unwrap_or(u32::MAX);
        Self { peers, part_bytes, timeout: options.snapshot_timeout }
    }

    /// Replaces the corrupt segments that keep the journal in `dir` from rebuilding its index. Opening the journal
    /// reports those that remain.
    pub(crate) async fn fill_gaps(
        &self,
        host: &dyn Host,
        (files, dir): (Arc<dyn Files>, &Path),
        others: &[Recipient],
    ) {
        if others.is_empty() {
            return;
        }
        for gap in RebuildGap::find(files, dir) {
            let until = host.now() + START_WAIT;
            while !self.fetch(others, gap.segment(), &|length| gap.repair(length)).await {
                if host.now() >= until {
                    return;
                }
                host.sleep(RETRY_AFTER).await;
            }
        }
    }

    /// Requests the segment from one node after the other; true once it is complete.
    pub(super) async fn fetch(
        &self,
        others: &[Recipient],
        segment: &HistorySegment,
        begin: BeginRepair<'_>,
    ) -> bool {
        for peer in others {
            match self.fetch_from(peer, segment, begin).await {
                Ok(true) => return true,
                Ok(false) => {
                    tracing::debug!(peer = %peer.address, ?segment, "the peer lacks the segment")
                }
                Err(fault) => {
                    let peer = &peer.address;
                    let first = segment.first;
                    tracing::warn!(%peer, first, %fault, "cannot repair the history from this peer");
                }
            }
        }
        false
    }

    /// True if the segment is repaired; false if `peer` does not have all of it.
    async fn fetch_from(
        &self,
        peer: &Recipient,
        segment: &HistorySegment,
        begin: BeginRepair<'_>,
    ) -> Result<bool, Fault> {
        let Some(HistoryPart { length, bytes }) = self.ask(peer, segment, 0).await? else {
            return Ok(false);
        };
        let mut incoming = begin(length)?;
        incoming.take(PieceOffset::default(), &bytes).await?;
        while let Some(at) = incoming.wanted() {
            let part = self.ask(peer, segment, at.offset).await?;
            // The peer may have installed a snapshot meanwhile.
            let Some(part) = part.filter(|part| part.length == length) else { return Ok(false) };
            if part.bytes.is_empty() {
                return Err(corrupt("the peer sent an empty part".to_owned()));
            }
            incoming.take(at, &part.bytes).await?;
        }
        Ok(true)
    }

    async fn ask(
        &self,
        peer: &Recipient,
        segment: &HistorySegment,
        offset: u64,
    ) -> Result<Option<HistoryPart>, Fault> {
        let ask = HistoryRequest { segment: *segment, offset, bytes: self.part_bytes };
        let request = vec![wire::encode_history_request(&ask)];
        let answer = self.peers.call(peer, Topic::Snapshot, request, self.timeout).await;
        let answer = answer.map_err(|error| corrupt(error.to_string()))?;
        wire::decode_history_response(answer).map_err(|error| corrupt(error.to_string()))
    }
}

#[cold]
fn corrupt(why: String) -> Fault {
    Fault::new(FaultCode::HistoryDamaged, why)
}
