//! Lengthens the time between elections while the disk is slow.
//!
//! From a candidate's vote to the first answered heartbeat, an election takes four syncs in a row, and each may wait
//! behind another. If the election timeout ends before that, the next candidate deposes each winner, and no leader
//! is ever established.

use std::sync::Arc;
use std::time::Duration;

use openraft::AsyncRuntime;
use openraft::async_runtime::{Select2, WatchReceiver};
use openraft::metrics::RaftServerMetrics;

use crate::{Raft, Receiver, Rt, StorageContext, TypeConfig, Vote};

/// An election gets the time of so many syncs, and up to twice as many at random.
const SYNCS: u32 = 8;

/// A disk that has hung once must not keep its node from campaigning for long.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// After each change of the vote that was slow to sync, this node starts no election for a while. It still votes.
pub(crate) async fn run(raft: Raft, storage: Arc<dyn StorageContext>) {
    let timeout = Duration::from_millis(raft.config().election_timeout_min);
    let mut metrics = raft.server_metrics();
    let mut vote = metrics.borrow_and_update().vote;
    while vote_changed(&mut metrics, &mut vote).await.is_some() {
        loop {
            let needed = (storage.last_sync_time() * SYNCS).min(PAUSE_MAX);
            if needed <= timeout {
                break;
            }
            let random = Duration::from_millis(raft.config().new_rand_election_timeout::<Rt>());
            let pause = needed.mul_f64(random.div_duration_f64(timeout));
            raft.runtime_config().elect(false);
            match Rt::select2(vote_changed(&mut metrics, &mut vote), Rt::sleep(pause)).await {
                Select2::First(Some(())) => {}
                Select2::First(None) | Select2::Second(()) => break,
            }
        }
        raft.runtime_config().elect(true);
    }
}

/// Waits for another vote than the `known` one. None if Raft has stopped.
async fn vote_changed(
    metrics: &mut Receiver<RaftServerMetrics<TypeConfig>>,
    known: &mut Vote,
) -> Option<()> {
    loop {
        metrics.changed().await.ok()?;
        let vote = metrics.borrow_and_update().vote;
        if std::mem::replace(known, vote) != vote {
            return Some(());
        }
    }
}
