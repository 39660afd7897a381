use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use catga_core::sorted::VecMap;
use parking_lot::Mutex;

use crate::base::supervisor::{Supervisor, Work, WorkKind};
use crate::{SubscriberState, SubscriberStatus};

/// The supervised work of a bridge on its owner, for its [`SubscriberStatus`].
#[derive(Debug, Default)]
pub(crate) struct BridgeMonitor {
    lanes: Mutex<VecMap<String, Lane>>,
    /// Shared by the items that are retried and not skipped yet.
    skip: Mutex<Weak<AtomicBool>>,
}

/// A message or an event that is retried while later ones wait, so that an operator can skip it.
pub(crate) struct Retried(Arc<AtomicBool>);

impl Retried {
    pub(crate) fn is_skipped(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// A part of a bridge that advances on its own: an outbox, a queue or a partition.
#[derive(Clone, Debug)]
pub(crate) struct Lane {
    pub(crate) work: Work,
    behind: Arc<AtomicU64>,
}

impl BridgeMonitor {
    pub(crate) fn lane(&self, supervisor: &Arc<Supervisor>, kind: WorkKind, name: &str) -> Lane {
        let new = || Lane { work: supervisor.work(kind, name), behind: Arc::default() };
        self.lanes.lock().entry(name.to_owned()).or_insert_with(new).clone()
    }

    /// The known number of messages that an inbox has not consumed yet.
    pub(crate) fn behind(&self) -> u64 {
        self.lanes.lock().values().map(Lane::behind).fold(0, u64::saturating_add)
    }

    /// Notes that an item is retried, until the result is dropped.
    pub(crate) fn retried(&self) -> Retried {
        let mut skip = self.skip.lock();
        let is_skipped = skip.upgrade().unwrap_or_default();
        *skip = Arc::downgrade(&is_skipped);
        Retried(is_skipped)
    }

    /// Makes each item that is retried now a dead letter at its next failure. False if there is none.
    pub(crate) fn skip_retried(&self) -> bool {
        let retried = std::mem::take(&mut *self.skip.lock()).upgrade();
        retried.inspect(|it| it.store(true, Ordering::Relaxed)).is_some()
    }

    /// Called when this node no longer owns the bridge.
    pub(crate) fn clear(&self) {
        self.lanes.lock().clear();
    }

    /// Shows the longest outage.
    pub(crate) fn add_to(&self, status: &mut SubscriberStatus) {
        let outage = self.lanes.lock().values().filter_map(|lane| lane.work.outage()).max();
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
