//! Whether a majority of the voters confirms the leader that this node knows, and whether this node keeps up.
//!
//! Regular read indexes go in. The result decides whether the log is unavailable, or behind.

mod checks;
mod commits;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use catga_journal::{Leadership, Role};
use openraft::async_runtime::{Instant, Select2, Watch, WatchReceiver, WatchSender};
use openraft::metrics::RaftDataMetrics;
use openraft::{AsyncRuntime, LogIdOptionExt};

use self::checks::QuorumChecks;
use self::commits::{LAG_MAX, RecentCommits};
use crate::raft::election::Election;
use crate::raft::read_index::ReadIndexer;
use crate::raft::runtime::Now;
use crate::raft::server_changes::server_changes;
use crate::{FifoWatch, Raft, Receiver, Rt, Sender, TypeConfig};

/// What an operator does about a quorum that does not return.
pub(crate) const QUORUM_ADVICE: &str = "If members are only stopped or cut off, bring them back, which loses nothing. \
    If most have lost their data, or have only older copies of it, stop all nodes, and run `backup --stopped DATA_DIR \
    --into BACKUP_DIR` for each that still has data. Then move all data directories away, and run the `restore` that \
    the last of these commands prints, on one node only. That loses the commands that no remaining disk or backup has";

/// The quorum counts as lost after this many election timeouts without a confirmation. An election
/// takes two or three, and a few more after split votes.
const GRACE_IN_TIMEOUTS: u32 = 10;

/// The minimum grace period: on a busy machine elections outlast their timeouts, and commands that
/// wait for the election still succeed.
const GRACE_MIN: Duration = Duration::from_secs(5);

/// How many grace periods an election may take while votes are being cast.
const ELECTION_IN_GRACES: u32 = 6;

/// The number of checks per grace period.
const CHECKS: u32 = 10;

/// Monitors whether this node has a quorum.
///
/// A leader has a quorum while a majority acknowledged it within its lease. A follower asks the
/// leader for a read index, which needs a majority. Heartbeats prove nothing: leader and follower
/// may be isolated together.
#[derive(Clone, Debug)]
pub(crate) struct QuorumMonitor {
    is_lost: Receiver<bool>,
    /// The number of entries that the cluster had committed [`LAG_MAX`] ago.
    overdue: Arc<AtomicU64>,
    progress: Receiver<RaftDataMetrics<TypeConfig>>,
}

impl QuorumMonitor {
    /// Starts the checks in a task of the node.
    pub(crate) fn start(
        raft: Raft,
        reads: ReadIndexer,
        election: Election,
        election_timeout: Duration,
    ) -> Self {
        let (sender, is_lost) = FifoWatch::channel(false);
        let grace = (election_timeout * GRACE_IN_TIMEOUTS).max(GRACE_MIN);
        let overdue = Arc::default();
        let progress = raft.data_metrics();
        drop(Rt::spawn(run_checks(raft, reads, election, grace, sender, Arc::clone(&overdue))));
        Self { is_lost, overdue, progress }
    }

    /// See [`Log::behind`](catga_journal::Log::behind).
    pub(crate) fn behind(&self) -> Option<String> {
        let applied = self.progress.borrow_watched().last_applied.next_index();
        // Relaxed: no other memory depends on it.
        (applied < self.overdue.load(Ordering::Relaxed)).then(|| {
            format!(
                "this node is behind: it has not applied entries that the cluster committed more than {LAG_MAX:?} \
                 ago, so its reads are stale. Check its disk and its load"
            )
        })
    }

    /// True if there has been no quorum for longer than an election takes.
    pub(crate) fn is_lost(&self) -> bool {
        *self.is_lost.borrow_watched()
    }

    /// Changes when the quorum is lost or back.
    pub(crate) fn changes(&self) -> Receiver<bool> {
        self.is_lost.clone()
    }

    /// Returns `leadership`, with the leader cleared while the quorum is lost.
    pub(crate) fn confirmed(&self, leadership: Leadership) -> Leadership {
        if !self.is_lost() {
            return leadership;
        }
        let role = match leadership.role {
            Role::Leader => Role::Candidate,
            role => role,
        };
        Leadership { role, leader: None, ..leadership }
    }
}

async fn run_checks(
    raft: Raft,
    reads: ReadIndexer,
    votes: Election,
    grace: Duration,
    sender: Sender<bool>,
    overdue: Arc<AtomicU64>,
) {
    let every = grace / CHECKS;
    let mut leaders = server_changes(&raft);
    let started = Now::now();
    let mut checks = QuorumChecks::default();
    let publish = |is_lost: bool| {
        if !sender.send_if_modified(|sent| std::mem::replace(sent, is_lost) != is_lost) {
            return;
        }
        if is_lost {
            tracing::warn!(
                after = ?grace,
                "no quorum confirms a leader: commands are rejected until one does. {QUORUM_ADVICE}"
            );
        } else {
            tracing::info!("a quorum confirms the leader again");
        }
    };
    let mut elected = None;
    let mut commits = RecentCommits::default();
    loop {
        let election = {
            let metrics = leaders.borrow_and_update();
            metrics.current_leader.map(|leader| (leader, metrics.vote))
        };
        let start = Now::now();
        if election.is_some() && election != elected {
            // An election proves a quorum, so commands need not be rejected until the next check succeeds.
            checks.confirmed(started.elapsed());
            publish(false);
            elected = election;
        }
        // Longer than the interval, since the leader may be slow.
        let answer =
            Rt::select2(reads.confirmed_commit(), Rt::sleep_until(start + every * 2)).await;
        if let Select2::First(Some(index)) = answer {
            checks.confirmed(started.elapsed());
            commits.confirmed(started.elapsed(), index);
        } else {
            checks.failed();
        }
        if let Some(index) = commits.take_overdue(started.elapsed()) {
            overdue.store(index + 1, Ordering::Relaxed);
        }
        // An election on slow disks takes longer than the grace period, and commands wait for it.
        let was_lost = *sender.borrow_watched();
        let is_electing = !was_lost && votes.idle_time().is_some_and(|idle| idle < grace);
        let patience = if is_electing { grace * ELECTION_IN_GRACES } else { grace };
        let is_lost = checks.is_lost(started.elapsed(), patience);
        publish(is_lost);
        let next = Rt::sleep_until(start + every);
        if is_lost || checks.awaits_first_quorum() {
            // Checked at once when a leader is elected.
            if let Select2::Second(Err(_)) = Rt::select2(next, leaders.changed()).await {
                return;
            }
        } else {
            next.await;
        }
    }
}
