//! The kinds of faults, each in its own module. A new one also needs an entry in [`LANES`].

mod bad_link;
mod bad_log;
mod bad_names;
mod clock;
mod few_files;
mod flap;
mod full_disk;
mod kill;
mod kill_at_backup;
mod liveness;
mod lost_segment;
mod partition;
mod pause;
mod power_cut;
mod replace;
mod rolling;
mod stop;
mod unauthorized_node;

use std::time::{Duration, Instant};

use anyhow::Result;
use fastrand::Rng;
use tokio::sync::MutexGuard;

pub(crate) use self::stop::stop;
use crate::cluster::{Cluster, Node};

/// A kind of fault. Details such as the duration are random.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Nemesis {
    /// SIGKILL to the leader.
    KillLeader,
    /// SIGKILL to a follower.
    KillFollower,
    /// Simultaneous SIGKILL to a majority.
    KillMajority,
    /// Simultaneous SIGKILL to all nodes.
    KillAll,
    /// SIGKILL to a node during a backup.
    KillAtBackup,
    /// SIGSTOP and SIGCONT to the leader.
    PauseLeader,
    /// SIGSTOP and SIGCONT to any node.
    PauseAny,
    /// SIGTERM to a node.
    Stop,
    /// SIGTERM to each node, one after the other.
    RollingRestart,
    /// A member is removed and joins again with an empty directory.
    ReplaceMember,
    /// A node restarts without a segment of its log.
    LostSegment,
    /// The leader is in the minority of a partition.
    LeaderInMinority,
    /// The leader is in the majority of a partition.
    LeaderInMajority,
    /// The leader receives from all nodes, but cannot send.
    LeaderMute,
    /// The leader sends to all nodes, but cannot receive.
    LeaderDeaf,
    /// Some links are cut in one direction.
    OneWay,
    /// A node is repeatedly isolated.
    Flap,
    /// Some links have a high latency.
    LateLinks,
    /// Some links have a low bandwidth.
    Dribble,
    /// Connections are repeatedly reset.
    Resets,
    /// Name servers are silent, slow or wrong.
    BadNames,
    FullDisk,
    PowerCut,
    /// Simultaneous power cut of all nodes.
    PowerCutAll,
    /// A node has a low limit of open files, and many idle connections.
    FewFiles,
    /// A node cannot write its log output.
    UnwritableLog,
    /// The log output of a node is a pipe that no process reads.
    UnreadLog,
    /// The wall clock of a node jumps.
    ClockJumps,
    /// A node without the secret of the cluster asks to join.
    UnauthorizedNode,
}

/// Outcome of a fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FaultOutcome {
    /// The fault was injected, with a description.
    Installed(String),
    /// Another kind of fault was injected, because the leadership changed meanwhile.
    OtherKind(Nemesis, String),
    /// The fault is impossible here, with the reason.
    Skipped(String),
}

/// Faults that share a resource and must not overlap.
pub(crate) type Lane = &'static [Nemesis];

/// The lanes, which run concurrently.
pub(crate) const LANES: [Lane; 4] = [
    &[
        Nemesis::KillLeader,
        Nemesis::PauseLeader,
        Nemesis::KillFollower,
        Nemesis::Stop,
        Nemesis::PauseAny,
        Nemesis::KillMajority,
        Nemesis::KillAll,
        Nemesis::KillAtBackup,
        Nemesis::RollingRestart,
        Nemesis::ReplaceMember,
        // Must not overlap with the replacement of a member: two nodes without data are a majority
        // of three.
        Nemesis::LostSegment,
    ],
    &[
        Nemesis::LeaderInMinority,
        Nemesis::LeaderInMajority,
        Nemesis::LeaderMute,
        Nemesis::LeaderDeaf,
        Nemesis::OneWay,
        Nemesis::Flap,
        Nemesis::LateLinks,
        Nemesis::Dribble,
        Nemesis::Resets,
        Nemesis::BadNames,
    ],
    &[Nemesis::PowerCut, Nemesis::FullDisk, Nemesis::PowerCutAll],
    &[
        Nemesis::FewFiles,
        Nemesis::UnwritableLog,
        Nemesis::UnreadLog,
        Nemesis::ClockJumps,
        Nemesis::UnauthorizedNode,
    ],
];

impl Nemesis {
    /// Returns the name in logs and tables.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::KillLeader => "kill-leader",
            Self::KillFollower => "kill-follower",
            Self::KillMajority => "kill-majority",
            Self::KillAll => "kill-all",
            Self::KillAtBackup => "kill-at-backup",
            Self::PauseLeader => "pause-leader",
            Self::PauseAny => "pause-any",
            Self::Stop => "stop",
            Self::RollingRestart => "rolling-restart",
            Self::ReplaceMember => "replace-member",
            Self::FewFiles => "few-files",
            Self::UnwritableLog => "unwritable-log",
            Self::UnreadLog => "unread-log",
            Self::ClockJumps => "clock-jumps",
            Self::UnauthorizedNode => "stranger",
            Self::LostSegment => "lost-segment",
            Self::LeaderInMinority => "leader-in-minority",
            Self::LeaderInMajority => "leader-in-majority",
            Self::LeaderMute => "leader-mute",
            Self::LeaderDeaf => "leader-deaf",
            Self::OneWay => "one-way",
            Self::Flap => "flap",
            Self::LateLinks => "late-links",
            Self::Dribble => "dribble",
            Self::Resets => "resets",
            Self::BadNames => "bad-names",
            Self::FullDisk => "full-disk",
            Self::PowerCut => "power-cut",
            Self::PowerCutAll => "power-cut-all",
        }
    }

    /// Injects the fault and ends it.
    ///
    /// # Errors
    /// If the harness fails.
    pub(crate) async fn inject(self, cluster: &Cluster, rng: &mut Rng) -> Result<FaultOutcome> {
        match self {
            Self::KillLeader => kill::inject(cluster, rng, Target::Leader).await,
            Self::KillFollower => kill::inject(cluster, rng, Target::Follower).await,
            Self::KillMajority => kill::inject(cluster, rng, Target::Majority).await,
            Self::KillAll => kill::inject(cluster, rng, Target::All).await,
            Self::KillAtBackup => kill_at_backup::inject(cluster, rng).await,
            Self::PauseLeader => pause::inject(cluster, rng, Target::Leader).await,
            Self::PauseAny => pause::inject(cluster, rng, Target::Any).await,
            Self::Stop => stop::inject(cluster, rng).await,
            Self::RollingRestart => rolling::inject(cluster).await,
            Self::ReplaceMember => replace::inject(cluster, rng).await,
            Self::FewFiles => few_files::inject(cluster, rng).await,
            Self::UnwritableLog | Self::UnreadLog => bad_log::inject(cluster, rng, self).await,
            Self::ClockJumps => clock::inject(cluster, rng).await,
            Self::UnauthorizedNode => unauthorized_node::inject(cluster, rng).await,
            Self::LostSegment => lost_segment::inject(cluster, rng).await,
            Self::BadNames => bad_names::inject(cluster, rng).await,
            Self::LeaderInMinority
            | Self::LeaderInMajority
            | Self::LeaderMute
            | Self::LeaderDeaf
            | Self::OneWay => partition::inject(cluster, rng, self).await,
            Self::Flap => flap::inject(cluster, rng).await,
            Self::LateLinks | Self::Dribble | Self::Resets => {
                bad_link::inject(cluster, rng, self).await
            }
            Self::FullDisk => full_disk::inject(cluster, rng).await,
            Self::PowerCut => power_cut::inject(cluster, rng, Target::Any).await,
            Self::PowerCutAll => power_cut::inject(cluster, rng, Target::All).await,
        }
    }
}

/// The nodes that a fault affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Target {
    Leader,
    Follower,
    Any,
    Majority,
    All,
}

/// The locked nodes that a fault affects.
struct TargetNodes<'a> {
    numbers: Vec<usize>,
    nodes: Vec<MutexGuard<'a, Node>>,
    /// Whether the first node claims leadership.
    leads: bool,
}

/// How long to search for a leader: longer than an election takes.
const LEADER_WAIT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Target {
    /// Returns the nodes in ascending order. Without a leader, a random node takes its place.
    async fn choose(self, cluster: &Cluster, rng: &mut Rng) -> Vec<usize> {
        let count = cluster.len();
        // Always draws, so that later random choices do not depend on the current leader.
        let drawn = rng.usize(..count);
        let mut shuffled: Vec<_> = (0..count).collect();
        rng.shuffle(&mut shuffled);
        match self {
            Self::Any => vec![drawn],
            Self::All => (0..count).collect(),
            Self::Majority => {
                let mut chosen = shuffled[..cluster.majority()].to_vec();
                chosen.sort_unstable();
                chosen
            }
            Self::Leader => vec![leader_or(cluster, drawn).await],
            Self::Follower => {
                let leader = leader_or(cluster, drawn).await;
                shuffled.into_iter().find(|number| *number != leader).into_iter().collect()
            }
        }
    }

    /// Chooses and locks the nodes.
    async fn hold<'a>(self, cluster: &'a Cluster, rng: &mut Rng) -> TargetNodes<'a> {
        let since = Instant::now();
        let mut numbers = self.choose(cluster, rng).await;
        loop {
            let nodes = cluster.hold_all(&numbers).await;
            let leads = cluster.status(numbers[0]).await.is_some_and(|status| status.is_leader);
            // The leader may have changed before it was locked.
            if self != Self::Leader || leads || since.elapsed() > LEADER_WAIT {
                return TargetNodes { numbers, nodes, leads };
            }
            drop(nodes);
            tokio::time::sleep(POLL_INTERVAL).await;
            numbers = vec![leader_or(cluster, numbers[0]).await];
        }
    }
}

async fn leader_or(cluster: &Cluster, drawn: usize) -> usize {
    cluster.leader().await.map_or(drawn, |(leader, _)| leader)
}

/// Draws a duration between `from` and `to` milliseconds.
fn drawn(rng: &mut Rng, from: u64, to: u64) -> Duration {
    Duration::from_millis(rng.u64(from..=to))
}

/// Formats node numbers as `node1, node3`.
fn names(numbers: &[usize]) -> String {
    let names: Vec<_> = numbers.iter().map(|number| format!("node{}", number + 1)).collect();
    names.join(", ")
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use catga_fleet::{Server, ServerOptions};
    use hyper::StatusCode;

    use super::*;
    use crate::mock_node::{mock_node, status};

    /// Mock nodes: processes that end at once, and servers that answer for them.
    struct MockCluster {
        cluster: Cluster,
        leader: Arc<AtomicUsize>,
        asked: Arc<AtomicUsize>,
        _dir: tempfile::TempDir,
    }

    /// With this seed all faults are short.
    const SHORT: u64 = 69;
    const NO_LEADER: usize = usize::MAX;
    const EVERY_NODE: usize = usize::MAX - 1;

    impl MockCluster {
        async fn led_by(leader: usize) -> Self {
            let dir = tempfile::tempdir().expect("a directory");
            let (leader, asked) =
                (Arc::new(AtomicUsize::new(leader)), Arc::new(AtomicUsize::new(0)));
            let (mut servers, mut addresses) = (Vec::new(), Vec::new());
            for (number, name) in ["node1", "node2", "node3"].into_iter().enumerate() {
                let (led_by, times) = (Arc::clone(&leader), Arc::clone(&asked));
                let answer = move || {
                    let leads = [number, EVERY_NODE].contains(&led_by.load(Ordering::SeqCst));
                    times.fetch_add(1, Ordering::SeqCst);
                    (StatusCode::OK, status(name, leads, 1, &[]).to_string())
                };
                addresses.push(mock_node(answer).await);
                servers
                    .push(Server::standalone(ServerOptions::new("true", dir.path().join(name)), 1));
            }
            Self { cluster: Cluster::of(servers, addresses), leader, asked, _dir: dir }
        }

        /// Waits until the leader was determined.
        async fn until_all_were_asked(&self) {
            while self.asked.load(Ordering::SeqCst) < self.cluster.len() {
                tokio::task::yield_now().await;
            }
        }

        async fn inject(&self, nemesis: Nemesis) -> FaultOutcome {
            nemesis.inject(&self.cluster, &mut Rng::with_seed(SHORT)).await.expect("it can be done")
        }
    }

    #[tokio::test]
    async fn fault_of_the_leader_affects_the_leader() {
        fn is_second(outcome: &FaultOutcome) -> bool {
            matches!(outcome, FaultOutcome::Installed(what) if what.contains("node2"))
        }
        let led = MockCluster::led_by(1).await;
        let outcome = led.inject(Nemesis::KillLeader).await;
        assert!(is_second(&outcome), "{outcome:?}");
        let outcome = led.inject(Nemesis::PauseLeader).await;
        assert!(is_second(&outcome), "{outcome:?}");
        let without_leader = MockCluster::led_by(NO_LEADER).await;
        let (killed, paused) = tokio::join!(
            without_leader.inject(Nemesis::KillLeader),
            without_leader.inject(Nemesis::PauseLeader),
        );
        assert!(matches!(killed, FaultOutcome::OtherKind(Nemesis::KillFollower, _)), "{killed:?}");
        assert!(matches!(paused, FaultOutcome::OtherKind(Nemesis::PauseAny, _)), "{paused:?}");
    }

    #[tokio::test]
    async fn former_leader_is_not_killed_as_the_leader() {
        let mock = MockCluster::led_by(0).await;
        let others_hold_it = mock.cluster.hold(0).await;
        let another_leads = async {
            mock.until_all_were_asked().await;
            mock.leader.store(2, Ordering::SeqCst);
            drop(others_hold_it);
        };
        let (outcome, ()) = tokio::join!(mock.inject(Nemesis::KillLeader), another_leads);
        assert!(
            matches!(&outcome, FaultOutcome::Installed(what) if what.contains("node3")),
            "{outcome:?}"
        );
    }

    #[tokio::test]
    async fn follower_that_became_the_leader_counts_as_one() {
        let mock = MockCluster::led_by(NO_LEADER).await;
        let others_hold_them = mock.cluster.hold_all(&[0, 1, 2]).await;
        let another_leads = async {
            mock.until_all_were_asked().await;
            mock.leader.store(EVERY_NODE, Ordering::SeqCst);
            drop(others_hold_them);
        };
        let (outcome, ()) = tokio::join!(mock.inject(Nemesis::KillFollower), another_leads);
        assert!(matches!(outcome, FaultOutcome::OtherKind(Nemesis::KillLeader, _)), "{outcome:?}");
    }
}
