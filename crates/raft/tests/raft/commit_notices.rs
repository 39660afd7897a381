//! A busy leader tells its followers about a commit with the next entries.

use std::time::Duration;

use bytes::Bytes;
use catga_journal::Log;
use catga_journal::conformance::Recorder;
use catga_raft::{Rt, Topic};
use openraft::AsyncRuntime;
use tokio::time::Instant;

use crate::support::{Cluster, Tally, ms, simulate};

/// Three nodes with equal disks and a network that takes no time. Returns the leader too.
async fn started() -> (Cluster, Recorder, usize) {
    let (cluster, recorder) = Cluster::started(3, 1).await;
    cluster.network.set_latency(Duration::ZERO..=Duration::ZERO);
    (0..3).for_each(|node| cluster.set_sync_time(node, ms(1)));
    let mut tally = Tally::default();
    cluster.write(&mut tally, "first").await;
    cluster.wait_and_check(&recorder, &tally).await;
    // Until the first membership is no longer new, and the writers are idle.
    Rt::sleep(ms(1250)).await;
    let leader = cluster.leader().expect("one leads");
    (cluster, recorder, leader)
}

/// Appends `count` entries in a row, and returns how long the `follower` then lacks the last one.
async fn lag_after(
    (cluster, recorder, leader): &(Cluster, Recorder, usize),
    count: usize,
    follower: usize,
) -> Duration {
    let mut last = None;
    for _ in 0..count {
        last = cluster.at(*leader).append(Bytes::from("entry")).await.ok();
    }
    let start = Instant::now();
    while recorder.applied(follower) < Some(last.expect("acknowledged")) {
        Rt::sleep(ms(1)).await;
    }
    start.elapsed()
}

#[test]
fn entries_in_a_row_take_one_request_each_and_the_last_commit_follows_soon() {
    simulate(1, async {
        let started @ (_, _, leader) = &started().await;
        let before = started.0.traffic.handled(Topic::Append);
        let lag = lag_after(started, 40, (leader + 1) % 3).await;
        let requests = started.0.traffic.handled(Topic::Append) - before;
        assert!((80..90).contains(&requests), "{requests} for two followers");
        assert!((ms(2)..=ms(4)).contains(&lag), "{lag:?}");
    });
}

#[test]
fn a_quiet_leader_delays_no_notice() {
    simulate(1, async {
        let started @ (_, _, leader) = &started().await;
        assert!(lag_after(started, 1, (leader + 1) % 3).await <= ms(1));
    });
}

#[test]
fn a_follower_that_reads_gets_its_notices_at_once() {
    simulate(1, async {
        let started @ (cluster, _, leader) = &started().await;
        let follower = (leader + 1) % 3;
        cluster.at(follower).read_index().await.expect("confirmed");
        assert!(lag_after(started, 5, follower).await <= ms(1));
    });
}
