//! Read indexes on every node: they cover all entries acknowledged before the request.

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use bytes::Bytes;
use catga_fuzz::by_tier;
use catga_journal::conformance::LogHarness;
use catga_journal::{AppendError, Log};
use catga_raft::{Options, RaftLog, Rt, Topic};
use catga_virtual_host::disk::Lost;
use fastrand::Rng;
use futures_util::future::{join, join_all};
use openraft::AsyncRuntime;
use tokio::time::Instant;

use crate::support::{Cluster, Tally, ms, name, random_time, simulate};

#[test]
fn read_index_covers_acknowledged_entries_on_every_node() {
    for seed in 0..by_tier(2, 10) {
        simulate(seed, async {
            let (cluster, recorder) = Cluster::started(3, seed).await;
            let tally = RefCell::new(Tally::default());
            let over = Cell::new(false);
            let write = async {
                for number in 0..300 {
                    let entry = Bytes::from(format!("entry-{number}"));
                    let Some(leader) = cluster.leader() else {
                        Rt::sleep(ms(5)).await;
                        continue;
                    };
                    if number == 150 {
                        // The leader crashes, and the readers must ask the next one.
                        tally.borrow_mut().keep(leader, &recorder);
                        cluster.crash_losing(leader, Lost::All).await;
                        continue;
                    }
                    let answer = cluster.at(leader).append(entry.clone()).await;
                    tally.borrow_mut().note(entry, answer);
                }
                over.set(true);
            };
            let read = async |salt: u64| {
                let mut rng = Rng::with_seed(seed * 100 + salt);
                let mut reads = [0, 0];
                while !over.get() {
                    Rt::sleep(random_time(&mut rng, 0..=20)).await;
                    let node = rng.usize(..3);
                    let Some(log) = cluster.log(node) else {
                        continue;
                    };
                    let acked = tally.borrow().last_acked();
                    let leads = cluster.leader() == Some(node);
                    if let Ok(Ok(index)) = Rt::timeout(ms(5000), log.read_index()).await {
                        assert!(Some(index) >= acked, "seed {seed}: {index:?} below {acked:?}");
                        let applied = recorder.applied(node);
                        let runs = cluster.log(node).is_some_and(|now| Arc::ptr_eq(&now, &log));
                        assert!(!runs || applied >= acked, "seed {seed}: {applied:?}, {acked:?}");
                        reads[usize::from(leads)] += 1;
                    }
                }
                reads
            };
            let readers = join_all((0..4).map(read));
            let ((), reads) = join(write, readers).await;
            let sum = |of: usize| reads.iter().map(|reads| reads[of]).sum::<usize>();
            assert!(sum(0) > 50 && sum(1) > 20, "seed {seed}: {reads:?}");
        });
    }
}

/// A follower that knows its leader.
async fn follower(cluster: &Cluster) -> (usize, Arc<RaftLog>) {
    let leader = cluster.leader().expect("one leads");
    let node = (leader + 1) % 3;
    let log = cluster.at(node);
    cluster.wait_for("known leader", || log.leadership().leader.is_some()).await;
    (node, log)
}

#[test]
fn concurrent_reads_share_one_request() {
    simulate(1, async {
        let (cluster, _) = Cluster::started(3, 1).await;
        let (_, log) = follower(&cluster).await;
        log.read_index().await.expect("the leader is there");
        let before = cluster.traffic.handled(Topic::Log);
        let reads = join_all((0..100).map(|_| log.read_index())).await;
        assert!(reads.iter().all(Result::is_ok), "{reads:?}");
        // The first read goes alone, and all others share the next request.
        assert!(cluster.traffic.handled(Topic::Log) - before <= 2);
    });
}

#[test]
fn reads_at_a_follower_of_three_need_no_heartbeats() {
    simulate(1, async {
        let (cluster, _) = Cluster::started(3, 1).await;
        cluster.network.set_latency(ms(1)..=ms(1));
        let (_, log) = follower(&cluster).await;
        log.read_index().await.expect("the leader is there");
        let before = cluster.traffic.handled(Topic::Raft);
        for _ in 0..100 {
            log.read_index().await.expect("confirmed");
        }
        let heartbeats = cluster.traffic.handled(Topic::Raft) - before;
        assert!(heartbeats < 30, "{heartbeats}");
    });
}

#[test]
fn leader_and_one_follower_of_five_confirm_no_read() {
    simulate(1, async {
        let (cluster, _) = Cluster::started(5, 1).await;
        let leader = cluster.leader().expect("one leads");
        let (node, log) = follower(&cluster).await;
        log.read_index().await.expect("the leader is there");
        for other in (0..5).filter(|other| ![leader, node].contains(other)) {
            cluster.network.isolate(&name(other));
        }
        log.read_index().await.expect_err("no quorum confirms it");
    });
}

#[test]
fn isolated_follower_fails_reads_within_timeout() {
    simulate(2, async {
        let (cluster, _) = Cluster::started(3, 2).await;
        let (node, log) = follower(&cluster).await;
        cluster.network.isolate(&name(node));
        let start = Instant::now();
        let error = log.read_index().await.expect_err("no quorum confirms it");
        assert_eq!(start.elapsed(), Options::new(0, 0).answer_timeout, "{error}");
    });
}

#[test]
fn read_survives_leader_crash() {
    for seed in 0..10 {
        simulate(seed, async {
            let (cluster, recorder) = Cluster::started(3, seed).await;
            let (node, log) = follower(&cluster).await;
            let leader = cluster.leader().expect("one leads");
            let entry = Bytes::from_static(b"acknowledged");
            let acked = cluster.at(leader).append(entry.clone()).await;
            let acked = acked.unwrap_or_else(|error: AppendError| panic!("{error:?}"));
            cluster.crash_losing(leader, Lost::All).await;
            let start = Instant::now();
            let index = log.read_index().await.expect("another leads soon");
            assert!(index >= acked && recorder.holds(node, &entry), "seed {seed}");
            assert!(start.elapsed() < ms(300), "seed {seed}: {:?}", start.elapsed());
        });
    }
}

#[test]
fn reads_in_a_row_ask_only_a_quorum_and_outlast_its_stall() {
    for stalled in 1..=2 {
        simulate(1, async {
            let (cluster, _) = Cluster::started(3, 1).await;
            cluster.network.set_latency(ms(1)..=ms(1));
            let node = cluster.leader().expect("one leads");
            let leader = cluster.at(node);
            let slowest_of = async |count: usize| {
                let mut slowest = ms(0);
                for _ in 0..count {
                    let start = Instant::now();
                    leader.read_index().await.expect("confirmed");
                    slowest = slowest.max(start.elapsed());
                }
                slowest
            };
            slowest_of(10).await;
            let before = cluster.traffic.handled(Topic::Raft);
            slowest_of(100).await;
            let heartbeats = cluster.traffic.handled(Topic::Raft) - before;
            assert!((100..150).contains(&heartbeats), "{heartbeats}");

            cluster.network.isolate(&name((node + stalled) % 3));
            let pause = slowest_of(20).await;
            assert!(pause <= ms(12), "{pause:?}");
        });
    }
}
