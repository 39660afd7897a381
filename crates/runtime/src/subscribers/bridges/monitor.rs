//! Tracks the outages and the backlog of a *bridge* (an inbox or an outbox), for its [`SubscriberStatus`].
//!
//! It also carries an operator's `subscribers skip NAME` to the messages or events that the bridge is retrying.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use catga_broker::TableBacklog;
use catga_host::Host;
use parking_lot::Mutex;

use crate::base::supervisor::{Supervisor, Work, WorkKind};
use crate::{SubscriberState, SubscriberStatus};

/// How often an item that waits for its retry checks whether an operator has skipped it.
const SKIP_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The state of one bridge as operators see it. It has [`Lane`]s only while this node runs the bridge.
#[derive(Debug, Default)]
pub(crate) struct BridgeMonitor {
    /// The lanes, by the name under which each is supervised.
    lanes: Mutex<BTreeMap<String, Lane>>,
    /// The flag that the next skip sets. All [`RetriedItem`]s that are not skipped yet share it. If there are no such
    /// items, the `Weak` cannot be upgraded, and there is nothing to skip.
    skip_flag: Mutex<Weak<AtomicBool>>,
    /// The last count of the rows, if the bridge is an inbox of the program's own database.
    table_backlog: Mutex<TableBacklog>,
}

/// A part of a bridge that advances and fails independently, such as an outbox, a queue or one partition of a topic.
#[derive(Clone, Debug)]
pub(super) struct Lane {
    pub(super) work: Work,
    /// The number of messages that are known to wait. Clones share it.
    behind: Arc<AtomicU64>,
}

/// Marks a message or an event that is being retried while later ones wait. An operator can skip the item as long as
/// this value lives.
pub(super) struct RetriedItem {
    is_skipped: Arc<AtomicBool>,
}

impl BridgeMonitor {
    /// Returns the lane `name`, which is created on first use.
    pub(super) fn lane(&self, supervisor: &Arc<Supervisor>, kind: WorkKind, name: &str) -> Lane {
        let new_lane = || Lane { work: supervisor.work(kind, name), behind: Arc::default() };
        self.lanes.lock().entry(name.to_owned()).or_insert_with(new_lane).clone()
    }

    /// The number of messages that are known to wait for an inbox, in all lanes together.
    pub(crate) fn behind(&self) -> u64 {
        let in_lanes = self.lanes.lock().values().map(Lane::behind).fold(0, u64::saturating_add);
        // The count of a table includes the rows in the lane, unless they were sent after that count.
        in_lanes.max(self.table_backlog.lock().rows)
    }

    /// Notes the rows that wait in the inbox's table.
    pub(super) fn set_table_backlog(&self, backlog: TableBacklog) {
        *self.table_backlog.lock() = backlog;
    }

    /// Notes that a message or an event is being retried, until the result is dropped.
    pub(super) fn begin_retries(&self) -> RetriedItem {
        let mut skip_flag = self.skip_flag.lock();
        let is_skipped = skip_flag.upgrade().unwrap_or_default();
        *skip_flag = Arc::downgrade(&is_skipped);
        RetriedItem { is_skipped }
    }

    /// Makes each item that is being retried a dead letter at its next failure. Returns false if there is no such item.
    pub(crate) fn skip_retried(&self) -> bool {
        // The flag is taken out, so that an item which first fails after this call gets a new flag and is not skipped.
        let skip_flag = std::mem::take(&mut *self.skip_flag.lock()).upgrade();
        let Some(is_skipped) = skip_flag else { return false };
        is_skipped.store(true, Ordering::Relaxed);
        true
    }

    /// Forgets all lanes and the backlog. Called when this node no longer runs the bridge.
    pub(crate) fn clear(&self) {
        self.lanes.lock().clear();
        self.set_table_backlog(TableBacklog::default());
    }

    /// Changes a `Running` status to `Retrying` if a lane has an outage. Of several outages, the status shows the one
    /// with the most failures. Also adds the age of a table's oldest row.
    pub(crate) fn add_to(&self, status: &mut SubscriberStatus) {
        if let Some(age) = self.table_backlog.lock().age {
            status.backlog_age = Some(age);
        }

        let outage = self.lanes.lock().values().filter_map(|lane| lane.work.outage()).max();
        if matches!(status.state, SubscriberState::Running)
            && let Some(outage) = outage
        {
            status.state =
                SubscriberState::Retrying { attempts: outage.failures, error: outage.last_error };
        }
    }
}

impl Lane {
    /// The number of messages that are known to wait.
    pub(super) fn behind(&self) -> u64 {
        self.behind.load(Ordering::Relaxed)
    }

    /// Sets the number of waiting messages. While it is above zero, the supervisor reports a lane that does not advance
    /// as stalled.
    pub(super) fn set_behind(&self, behind: u64) {
        self.behind.store(behind, Ordering::Relaxed);
        self.work.set_waiting(behind > 0);
    }
}

impl RetriedItem {
    /// Sleeps until the monotonic time `due`, or until an operator skips the item.
    pub(super) async fn wait_until(&self, host: &dyn Host, due: Duration) {
        while host.now() < due && !self.is_skipped() {
            host.sleep(due.saturating_sub(host.now()).min(SKIP_CHECK_INTERVAL)).await;
        }
    }

    /// True once an operator has skipped the item.
    pub(super) fn is_skipped(&self) -> bool {
        self.is_skipped.load(Ordering::Relaxed)
    }
}
