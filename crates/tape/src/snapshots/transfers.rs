use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_journal::{Outgoing, SnapshotChunks};
use parking_lot::Mutex;

/// The most snapshots that a node holds open for its peers.
const TRANSFERS_MAX: usize = 4;

/// How long a snapshot stays open without a request.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// The snapshots that peers are fetching.
#[derive(Default)]
pub(crate) struct SnapshotTransfers {
    /// The applier's access to snapshot pieces, if its snapshots have any.
    pub(crate) pieces: Option<Arc<dyn SnapshotChunks>>,
    /// By id, with the time of the last request.
    pub(super) open: BTreeMap<u64, (Arc<Transfer>, Duration)>,
    pub(super) last_id: u64,
}

pub(super) struct Transfer {
    pub(super) data: Bytes,
    /// Locked while a part is read.
    pub(super) pieces: Option<Mutex<Box<dyn Outgoing>>>,
}

impl SnapshotTransfers {
    pub(crate) fn expire(&mut self, now: Duration) {
        self.open.retain(|_, (_, at)| now.saturating_sub(*at) < IDLE_MAX);
    }

    pub(super) fn check_room(&self) -> Result<(), String> {
        match self.open.len() {
            TRANSFERS_MAX.. => {
                Err(format!("it has reached its limit of {TRANSFERS_MAX} snapshot transfers"))
            }
            _ => Ok(()),
        }
    }
}
