use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use catga_host::{Backoff, Host};

use crate::{Finding, SubscriberState, SubscriberStatus};

/// The waits between the attempts during an outage.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));

/// The number of attempts between two log lines for the same outage: about a minute.
const LOG_INTERVAL: u32 = 16;

/// The outages and the backlog of a bridge on its owner.
#[derive(Debug)]
pub(crate) struct BridgeMonitor {
    name: &'static str,
    /// Such as "publish to exchange orders".
    task: String,
    /// By partition; the empty name is for the whole bridge.
    partitions: Mutex<BTreeMap<String, PartitionState>>,
}

#[derive(Debug, Default)]
struct PartitionState {
    /// The failed attempts of the current outage, and the last error.
    outage: Option<(u32, String)>,
    behind: u64,
}

impl BridgeMonitor {
    pub(super) fn new(name: &'static str, task: String) -> Self {
        Self { name, task, partitions: Mutex::default() }
    }

    /// Counts a failed attempt, and returns the wait before the next one.
    pub(crate) fn failed(&self, host: &dyn Host, partition: &str, error: String) -> Duration {
        let mut partitions = self.lock();
        let outage = &mut partitions.entry(partition.to_owned()).or_default().outage;
        let before = outage.as_ref().map_or(0, |(attempts, _)| *attempts);
        if before.is_multiple_of(LOG_INTERVAL) {
            let (bridge, task) = (self.name, &self.task);
            tracing::warn!(bridge, partition, error, "cannot {task}; trying again");
        }
        *outage = Some((before.saturating_add(1), error));
        BACKOFF.delay(before, host.random())
    }

    pub(crate) fn recovered(&self, partition: &str) {
        if self.lock().get_mut(partition).and_then(|state| state.outage.take()).is_some() {
            tracing::info!(bridge = self.name, partition, "can {} again", self.task);
        }
    }

    pub(super) fn has_outage(&self, partition: &str) -> bool {
        self.lock().get(partition).is_some_and(|state| state.outage.is_some())
    }

    pub(super) fn set_behind(&self, partition: &str, behind: u64) {
        self.lock().entry(partition.to_owned()).or_default().behind = behind;
    }

    /// The known number of messages that an inbox has not consumed yet.
    pub(crate) fn behind(&self) -> u64 {
        self.lock().values().fold(0, |sum, state| sum.saturating_add(state.behind))
    }

    /// Called when this node no longer owns the bridge.
    pub(crate) fn clear(&self) {
        self.lock().clear();
    }

    pub(crate) fn add_to(&self, status: &mut SubscriberStatus) {
        if let (SubscriberState::Running, Some((attempts, error))) = (&status.state, self.outage())
        {
            status.state = SubscriberState::Retrying { attempts, error };
        }
    }

    /// The health warning for an outage. None after a single failure, such as when the broker closes an idle
    /// connection.
    pub(crate) fn warning(&self) -> Option<Finding> {
        let (_, error) = self.outage().filter(|(attempts, _)| *attempts > 1)?;
        let message = format!("bridge `{}` cannot {}: {error}", self.name, self.task);
        Some(Finding::new("work-failing", message).with("name", self.name))
    }

    /// The longest outage.
    fn outage(&self) -> Option<(u32, String)> {
        self.lock().values().filter_map(|state| state.outage.as_ref()).max().cloned()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, PartitionState>> {
        self.partitions.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
