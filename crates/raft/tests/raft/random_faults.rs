//! Random faults over many seeds: the contract of the log holds.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_fuzz::by_tier;
use catga_journal::conformance::{LogHarness, Recorder};
use catga_journal::{AppendError, AppendRejection, Log};
use catga_raft::{RaftLog, Rt};
use catga_virtual_host::disk::Lost;
use fastrand::Rng;
use futures_util::future::{join, join_all};
use openraft::AsyncRuntime;

use crate::support::{Cluster, Tally, ms, name, random_time, simulate};

const NODES: usize = 3;
const CLIENTS: u64 = 3;
/// How long faults occur, in simulated time.
const FAULT_PERIOD: Duration = Duration::from_secs(15);
/// How long a client waits for a node, which may have crashed.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(5);

/// A simulated run with clients and faults.
struct Run {
    cluster: Cluster,
    recorder: Recorder,
    tally: RefCell<Tally>,
    is_over: Cell<bool>,
    seed: u64,
}

/// The counts of a run, which show whether it tested anything.
#[derive(Debug, Default)]
struct Summary {
    acked: usize,
    rejected: usize,
    in_doubt: usize,
    reads: usize,
    crashes: usize,
    installs: u64,
    trace: Vec<String>,
}

impl Run {
    fn rng(&self, salt: u64) -> Rng {
        Rng::with_seed(self.seed.wrapping_mul(1000) + salt)
    }

    /// True if `log` still runs on `node`.
    fn runs(&self, node: usize, log: &Arc<RaftLog>) -> bool {
        self.cluster.log(node).is_some_and(|now| Arc::ptr_eq(&now, log))
    }

    /// Appends entries on the node that is believed to lead.
    async fn write(&self, client: u64) {
        let mut rng = self.rng(client);
        let mut node = rng.usize(..NODES);
        for number in 0.. {
            Rt::sleep(random_time(&mut rng, 1..=150)).await;
            if self.is_over.get() {
                return;
            }
            let Some(log) = self.cluster.log(node) else {
                node = rng.usize(..NODES);
                continue;
            };
            let entry = Bytes::from(format!("{client}-{number}"));
            let answer = Rt::timeout(CLIENT_TIMEOUT, log.append(entry.clone())).await;
            let answer = answer.unwrap_or(Err(AppendError::InDoubt("no answer".to_owned())));
            if answer.is_ok() && self.runs(node, &log) {
                // 6: delivery precedes the answer.
                assert!(self.recorder.holds(node, &entry), "{entry:?} on node {node}");
            }
            let trace = &self.cluster.trace;
            trace.note(format_args!("answer {entry:?} {answer:?}"));
            if let Err(AppendError::Refused(AppendRejection::NotLeader { .. })) = &answer {
                let leader = self.cluster.leader();
                node = leader.unwrap_or_else(|| rng.usize(..NODES));
            }
            self.tally.borrow_mut().note(entry, answer);
        }
    }

    /// Requests read indexes from any node, deposed leaders too; returns how many succeeded.
    async fn read(&self) -> usize {
        let mut rng = self.rng(100);
        let mut reads = 0;
        while !self.is_over.get() {
            Rt::sleep(random_time(&mut rng, 5..=100)).await;
            let node = rng.usize(..NODES);
            let Some(log) = self.cluster.log(node) else {
                continue;
            };
            let acked = self.tally.borrow().last_acked();
            if let Ok(Ok(read)) = Rt::timeout(CLIENT_TIMEOUT, log.read_index()).await {
                reads += 1;
                assert!(Some(read) >= acked, "7: read index {read:?} below {acked:?}");
                let applied = self.recorder.applied(node);
                let covers = applied >= acked || !self.runs(node, &log);
                assert!(covers, "7: read at {applied:?} below {acked:?}");
            }
        }
        reads
    }

    /// Crashes all nodes and restarts them within moments; returns how many were running.
    async fn power_loss(&self, rng: &mut Rng) -> usize {
        let mut crashes = 0;
        for node in 0..NODES {
            if self.cluster.log(node).is_some() {
                crashes += 1;
                self.tally.borrow_mut().keep(node, &self.recorder);
                self.cluster.crash_losing(node, [Lost::All, Lost::Some][rng.usize(..2)]).await;
            }
        }
        let first = rng.usize(..NODES);
        for node in (0..NODES).map(|node| (first + node) % NODES) {
            Rt::sleep(random_time(rng, 0..=20)).await;
            self.cluster.start(node).await;
        }
        crashes
    }

    /// Injects faults, then heals the cluster; returns the number of crashes.
    async fn inject_faults(&self) -> usize {
        let mut rng = self.rng(200);
        let mut crashes = 0;
        let start = tokio::time::Instant::now();
        while start.elapsed() < FAULT_PERIOD {
            Rt::sleep(random_time(&mut rng, 50..=1000)).await;
            let node = rng.usize(..NODES);
            let other = (node + 1 + rng.usize(..NODES - 1)) % NODES;
            match (rng.u8(..9), self.cluster.log(node)) {
                (0..=3, None) => self.cluster.start(node).await,
                (0, Some(_)) => self.cluster.network.isolate(&name(node)),
                (1, Some(_)) => self.cluster.cut(node, other),
                (2..=3, Some(_)) => {
                    crashes += 1;
                    self.tally.borrow_mut().keep(node, &self.recorder);
                    let lost = [Lost::All, Lost::Some][rng.usize(..2)];
                    self.cluster.crash_losing(node, lost).await;
                }
                (4, _) => {
                    let time = random_time(&mut rng, 1..=200);
                    self.cluster.set_sync_time(node, time);
                }
                (5, _) => crashes += self.power_loss(&mut rng).await,
                (6, Some(log)) => {
                    if let Some(upto) = self.recorder.checkpoint(node) {
                        log.trim(upto).await;
                    }
                }
                _ => self.cluster.heal_all(),
            }
        }
        self.cluster.heal_all();
        for node in 0..NODES {
            self.cluster.set_sync_time(node, ms(1));
            if self.cluster.log(node).is_none() {
                self.cluster.start(node).await;
            }
        }
        // Time for writes on the healed cluster.
        Rt::sleep(ms(3000)).await;
        self.is_over.set(true);
        crashes
    }
}

fn run(seed: u64) -> Summary {
    simulate(seed, async {
        let (cluster, recorder) = Cluster::started(NODES, seed).await;
        cluster.trace.keep_lines();
        let tally = RefCell::default();
        let is_over = Cell::new(false);
        let run = Run { cluster, recorder, tally, is_over, seed };
        let writers = join_all((0..CLIENTS).map(|client| run.write(client)));
        let ((crashes, reads), _) =
            Box::pin(join(join(run.inject_faults(), run.read()), writers)).await;

        let (cluster, recorder, tally) = (&run.cluster, &run.recorder, run.tally.take());
        cluster.wait_and_check(recorder, &tally).await;
        Summary {
            acked: tally.acked.len(),
            rejected: tally.rejected.len(),
            in_doubt: tally.in_doubt.len(),
            reads,
            crashes,
            installs: (0..NODES).map(|node| recorder.installs(node)).sum(),
            trace: cluster.trace.lines(),
        }
    })
}

#[test]
fn log_contract_holds_under_random_faults() {
    let mut all = Summary::default();
    let seeds: usize = by_tier(4, 15);
    for seed in 0..seeds as u64 {
        let one = run(seed);
        all.acked += one.acked;
        all.rejected += one.rejected;
        all.in_doubt += one.in_doubt;
        all.reads += one.reads;
        all.crashes += one.crashes;
        all.installs += one.installs;
    }
    // A run without faults or writes proves nothing.
    assert!(all.acked > 200 * seeds && all.in_doubt.min(all.rejected) > 2 * seeds, "{all:?}");
    assert!(
        all.reads > 20 * seeds && all.crashes > 2 * seeds && all.installs > seeds as u64 / 5,
        "{all:?}"
    );
}

#[test]
fn same_seed_repeats_the_run() {
    for seed in [3, 14].into_iter().take(by_tier(1, 2)) {
        let (one, again) = (run(seed).trace, run(seed).trace);
        let same = one.iter().zip(&again).take_while(|(one, again)| one == again);
        let same = same.count();
        let differ = (one.get(same), again.get(same));
        assert_eq!(differ, (None, None), "after {same} lines");
    }
}

/// Searches for injected bugs, which test this test.
mod searches {
    use catga_journal::failpoints::{Failpoint, activate};

    use super::run;

    /// Checks that one of 200 seeds detects `bug`.
    fn assert_detected(bug: Failpoint) {
        activate(Some(bug));
        let shows = |seed: &u64| std::panic::catch_unwind(|| run(*seed)).is_err();
        let seed = (0..200).find(shows);
        activate(None);
        let seed = seed.unwrap_or_else(|| panic!("no seed detects {bug:?}"));
        // The seed passes without the bug.
        run(seed);
    }

    /// A read misses an acknowledged entry.
    #[test]
    fn unconfirmed_read_index_is_detected() {
        assert_detected(Failpoint::ReadIndexUnconfirmed);
    }

    /// openraft stops when a follower lacks acknowledged entries.
    #[test]
    fn entry_acknowledged_before_quorum_is_detected() {
        assert_detected(Failpoint::AckBeforeQuorum);
    }
}
