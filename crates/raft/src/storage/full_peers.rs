use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::AsyncRuntime;
use openraft::async_runtime::Instant as _;
use parking_lot::Mutex;

use crate::{NodeId, Rt};

type Instant = <Rt as AsyncRuntime>::Instant;

/// The followers that recently reported a full disk: in answer to entries, and once a second with
/// their join requests.
///
/// A leader checks it before it accepts an entry that no quorum could store, and before it
/// transfers its leadership because its own disk is full. A report expires unless it is repeated.
/// The leader keeps sending entries, so it learns when there is space again.
#[derive(Clone, Debug)]
pub(crate) struct PeersWithoutSpace {
    reports: Arc<Mutex<BTreeMap<NodeId, Instant>>>,
    ttl: Duration,
}

impl PeersWithoutSpace {
    /// Reports expire after `ttl`.
    pub(crate) fn new(ttl: Duration) -> Self {
        Self { reports: Arc::default(), ttl }
    }

    /// Records that the disk of `follower` is full.
    pub(crate) fn add(&self, follower: NodeId) {
        if self.reports.lock().insert(follower, Instant::now()).is_none() {
            tracing::warn!(follower, "the disk of a follower is full");
        }
    }

    /// Records that `follower` has disk space again.
    pub(crate) fn remove(&self, follower: NodeId) {
        if self.reports.lock().remove(&follower).is_some() {
            tracing::info!(follower, "a follower has disk space again");
        }
    }

    /// True if the disk of `follower` was recently reported full.
    pub(crate) fn contains(&self, follower: NodeId) -> bool {
        self.reports.lock().get(&follower).is_some_and(|at| at.elapsed() < self.ttl)
    }

    /// True if there are no recent reports. Removes expired ones, including the reports of former members.
    pub(crate) fn is_empty(&self) -> bool {
        let mut reports = self.reports.lock();
        reports.retain(|_, at| at.elapsed() < self.ttl);
        reports.is_empty()
    }

    /// True if one of `configs` has no majority of voters with disk space; a joint configuration
    /// has two.
    pub(crate) fn blocks_quorum(&self, configs: &[BTreeSet<NodeId>]) -> bool {
        let reports = self.reports.lock();
        let is_full = |node: &&NodeId| reports.get(node).is_some_and(|at| at.elapsed() < self.ttl);
        configs.iter().any(|voters| voters.iter().filter(is_full).count() * 2 >= voters.len())
    }
}
