use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::base::supervisor::{Supervisor, Work, WorkKind};
use crate::{SubscriberState, SubscriberStatus};

/// The supervised work of a bridge on its owner, for its [`SubscriberStatus`].
#[derive(Debug, Default)]
pub(crate) struct BridgeMonitor(Mutex<BTreeMap<String, Lane>>);

/// A part of a bridge that advances on its own: an outbox, a queue or a partition.
#[derive(Clone, Debug)]
pub(crate) struct Lane {
    pub(crate) work: Work,
    behind: Arc<AtomicU64>,
}

impl BridgeMonitor {
    pub(crate) fn lane(&self, supervisor: &Arc<Supervisor>, kind: WorkKind, name: &str) -> Lane {
        let new = || Lane { work: supervisor.work(kind, name), behind: Arc::default() };
        self.0.lock().entry(name.to_owned()).or_insert_with(new).clone()
    }

    /// The known number of messages that an inbox has not consumed yet.
    pub(crate) fn behind(&self) -> u64 {
        self.0.lock().values().map(Lane::behind).fold(0, u64::saturating_add)
    }

    /// Called when this node no longer owns the bridge.
    pub(crate) fn clear(&self) {
        self.0.lock().clear();
    }

    /// Shows the longest outage.
    pub(crate) fn add_to(&self, status: &mut SubscriberStatus) {
        let outage = self.0.lock().values().filter_map(|lane| lane.work.outage()).max();
        if let (SubscriberState::Running, Some((attempts, error))) = (&status.state, outage) {
            status.state = SubscriberState::Retrying { attempts, error };
        }
    }
}

impl Lane {
    pub(super) fn behind(&self) -> u64 {
        self.behind.load(Ordering::Relaxed)
    }

    pub(super) fn set_behind(&self, behind: u64) {
        self.behind.store(behind, Ordering::Relaxed);
        self.work.set_waiting(behind > 0);
    }
}
