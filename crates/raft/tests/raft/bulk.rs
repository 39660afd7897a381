//! Under load, followers store and apply entries in bulk, unless a quorum or a reader needs them.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use catga_journal::Log;
use catga_journal::conformance::Recorder;
use catga_raft::{Rt, Topic};
use catga_virtual_host::disk::Lost;
use futures_util::future::join;
use openraft::AsyncRuntime;
use tokio::time::Instant;

use crate::support::{Cluster, Tally, member, ms, simulate};

/// A cluster on a network that takes no time. The followers beyond the first majority have slower disks.
struct Run {
    cluster: Cluster,
    recorder: Recorder,
    tally: RefCell<Tally>,
    leader: usize,
    /// The quick ones first.
    followers: Vec<usize>,
    entries: Cell<usize>,
}

/// The most entries that a follower has lacked when one was acknowledged.
#[derive(Debug, Default)]
struct Lag {
    stored: u64,
    applied: u64,
}

impl Run {
    async fn start(nodes: usize) -> Self {
        let (cluster, recorder) = Cluster::started(nodes, 1).await;
        cluster.network.set_latency(Duration::ZERO..=Duration::ZERO);
        let mut tally = Tally::default();
        cluster.write(&mut tally, "first").await;
        cluster.wait_and_check(&recorder, &tally).await;
        let leader = cluster.leader().expect("one leads");
        for rank in 0..nodes {
            let sync_time = if rank <= nodes / 2 { ms(1) } else { ms(2) };
            cluster.set_sync_time((leader + rank) % nodes, sync_time);
        }
        // Until the first membership is no longer new.
        Rt::sleep(ms(1500)).await;
        let followers = (1..nodes).map(|rank| (leader + rank) % nodes).collect();
        Self { cluster, recorder, tally: tally.into(), leader, followers, entries: Cell::new(0) }
    }

    /// Starts the cluster, and waits until its last follower is deferred.
    async fn under_load(nodes: usize) -> Self {
        let run = Self::start(nodes).await;
        run.slowest_of(100).await;
        run.until_deferred().await;
        run
    }

    async fn until_deferred(&self) {
        for _ in 0..200 {
            self.append().await;
            if self.lag(self.slowest_follower()).stored >= 15 {
                return;
            }
        }
        panic!("the follower is not deferred");
    }

    fn slowest_follower(&self) -> usize {
        *self.followers.last().expect("there are followers")
    }

    async fn append(&self) -> Duration {
        let entry = Bytes::from(format!("entry-{}", self.entries.replace(self.entries.get() + 1)));
        let start = Instant::now();
        let index = self.cluster.at(self.leader).append(entry.clone()).await.expect("acknowledged");
        self.tally.borrow_mut().note(entry, Ok(index));
        start.elapsed()
    }

    /// Appends `count` entries in a row, and returns the longest time that one took.
    async fn slowest_of(&self, count: usize) -> Duration {
        let mut slowest = Duration::ZERO;
        for _ in 0..count {
            slowest = slowest.max(self.append().await);
        }
        slowest
    }

    fn lag(&self, follower: usize) -> Lag {
        let last = self.cluster.at(self.leader).progress().last.expect("there are entries");
        let progress = self.cluster.at(follower).progress();
        let behind = |index: Option<u64>| last - index.expect("there are entries");
        Lag { stored: behind(progress.last), applied: behind(progress.applied) }
    }

    /// The greatest lag of `follower` during 100 entries, each of which follows `before`.
    async fn greatest_lag(&self, follower: usize, before: impl AsyncFn()) -> Lag {
        let mut greatest = Lag::default();
        for _ in 0..100 {
            before().await;
            self.append().await;
            let lag = self.lag(follower);
            greatest.stored = greatest.stored.max(lag.stored);
            greatest.applied = greatest.applied.max(lag.applied);
        }
        greatest
    }

    async fn check(&self) {
        self.cluster.wait_and_check(&self.recorder, &self.tally.take()).await;
    }
}

#[test]
fn only_a_quorum_gets_each_entry_at_once() {
    for nodes in [3, 5] {
        simulate(1, async {
            let run = Run::under_load(nodes).await;
            let before = run.cluster.traffic.handled(Topic::Append);
            assert!(run.slowest_of(200).await <= ms(2));
            let requests = run.cluster.traffic.handled(Topic::Append) - before;
            assert!(requests < 280 * (nodes / 2), "{requests} for {nodes} nodes");

            let prompt = run.greatest_lag(run.followers[0], async || ()).await;
            assert!(prompt.stored == 0 && (10..=30).contains(&prompt.applied), "{prompt:?}");
            let deferred = run.greatest_lag(run.slowest_follower(), async || ()).await;
            assert!((10..=30).contains(&deferred.stored), "{deferred:?}");

            let start = Instant::now();
            run.check().await;
            assert!(start.elapsed() <= ms(55), "the last entry took {:?}", start.elapsed());
        });
    }
}

#[test]
fn no_follower_lags_under_light_load() {
    simulate(1, async {
        let run = Run::start(3).await;
        for follower in &run.followers {
            let lag = run.greatest_lag(*follower, async || Rt::sleep(ms(5)).await).await;
            assert!(lag.stored == 0 && lag.applied <= 1, "{lag:?}");
        }
    });
}

#[test]
fn a_follower_with_readers_does_not_lag() {
    for rank in 0..2 {
        simulate(1, async {
            let run = Run::under_load(3).await;
            let follower = run.followers[rank];
            run.cluster.at(follower).note_reader();
            run.slowest_of(40).await;
            let lag = run.greatest_lag(follower, async || ()).await;
            assert!(lag.stored <= 1 && lag.applied <= 6, "{lag:?}");
        });
    }
}

#[test]
fn a_read_at_a_deferred_follower_waits_only_for_its_sync() {
    simulate(1, async {
        let run = Run::under_load(3).await;
        let start = Instant::now();
        run.cluster.at(run.slowest_follower()).read_index().await.expect("confirmed");
        assert!(start.elapsed() <= ms(3), "{:?}", start.elapsed());
    });
}

#[test]
fn a_stalled_follower_pauses_commits_briefly() {
    // The stall begins at different times between two checks.
    for (nodes, entries_before) in [(3, 0), (3, 3), (5, 1)] {
        simulate(1, async {
            let run = Run::under_load(nodes).await;
            run.slowest_of(entries_before).await;
            run.cluster.set_sync_time(run.followers[0], ms(1000));
            let pause = run.slowest_of(20).await;
            assert!(pause <= ms(16), "{pause:?}");
            let later = run.slowest_of(40).await;
            assert!(later <= ms(4), "it pauses only once: {later:?}");
            run.cluster.set_sync_time(run.followers[0], ms(1));
            run.check().await;
        });
    }
}

#[test]
fn a_deferred_follower_does_not_delay_the_next_leader() {
    for nodes in [3, 5] {
        simulate(1, async {
            let run = Run::under_load(nodes).await;
            let mut tally = run.tally.take();
            tally.keep(run.leader, &run.recorder);
            run.cluster.crash_losing(run.leader, Lost::All).await;
            let pause = run.cluster.write(&mut tally, "next").await;
            assert!(pause <= ms(20), "{pause:?}");
            assert_ne!(run.cluster.leader(), Some(run.slowest_follower()));
            run.cluster.start(run.leader).await;
            run.cluster.wait_and_check(&run.recorder, &tally).await;
        });
    }
}

#[test]
fn a_deferred_follower_takes_over_the_leadership_at_once() {
    simulate(1, async {
        let run = Run::under_load(3).await;
        let successor = run.slowest_follower();
        let start = Instant::now();
        let leader = run.cluster.at(run.leader);
        leader.raft().trigger().transfer_leader(member(successor).0).await.expect("it runs");
        run.cluster.wait_for("the successor", || run.cluster.leader() == Some(successor)).await;
        assert!(start.elapsed() <= ms(15), "{:?}", start.elapsed());
        run.check().await;
    });
}

#[test]
fn deferred_followers_become_the_quorum_and_learners_are_deferred() {
    simulate(1, async {
        let run = Run::under_load(5).await;
        let voters = [run.leader, run.followers[2], run.followers[3]];
        let voters: BTreeSet<_> = voters.into_iter().map(|node| member(node).0).collect();
        let leader = run.cluster.at(run.leader);
        let change = leader.raft().change_membership(voters, true);
        let (changed, pause) = Box::pin(join(change, run.slowest_of(100))).await;
        changed.expect("changed");
        assert!(pause <= ms(5), "{pause:?}");

        // Until the membership is no longer new, and the log is under load again.
        Rt::sleep(ms(1000)).await;
        run.slowest_of(60).await;
        let learner = run.greatest_lag(run.followers[0], async || ()).await;
        assert!((5..=30).contains(&learner.stored), "{learner:?}");
        run.check().await;
    });
}
