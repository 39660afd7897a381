//! Snapshot transfer from memory to a follower that lags behind.

use std::time::Duration;

use bytes::Bytes;
use catga_fuzz::by_tier;
use catga_journal::conformance::{LogHarness, Recorder};
use catga_journal::{Log, LogIndex};
use catga_raft::{Rt, Topic};
use catga_virtual_host::disk::Lost;
use openraft::AsyncRuntime;

use crate::support::{Cluster, Tally, ms, simulate};

/// The chunk size of the cluster.
const PART: usize = 64;

/// Starts a cluster with a stopped follower that needs a snapshot; also returns that follower and
/// the number of parts.
async fn with_lagging_follower(seed: u64) -> (Cluster, Recorder, Tally, usize, usize) {
    let (cluster, recorder) = Cluster::started(3, seed).await;
    let mut tally = Tally::default();
    let leader = cluster.leader().expect("one leads");
    let follower = (leader + 1) % 3;
    cluster.crash_losing(follower, Lost::Some).await;
    let upto = append_and_trim(&cluster, &recorder, &mut tally).await;
    let log = cluster.at(leader);
    cluster.wait_for("trimmed log", || log.progress().purged == Some(upto.index)).await;
    let snapshot = cluster.snapshot(leader).await.expect("it was made");
    let parts = snapshot.snapshot.data.len().div_ceil(PART);
    assert!(parts > 8, "{parts} parts are too few to be interrupted");
    (cluster, recorder, tally, follower, parts)
}

/// Appends entries on the leader, and trims its log up to the last applied one.
async fn append_and_trim(cluster: &Cluster, recorder: &Recorder, tally: &mut Tally) -> LogIndex {
    let leader = cluster.leader().expect("one leads");
    for number in 0..50 {
        let entry = Bytes::from(format!("entry-{number}"));
        let answer = cluster.at(leader).append(entry.clone()).await;
        assert!(answer.is_ok(), "{answer:?}");
        tally.note(entry, answer);
    }
    let upto = recorder.checkpoint(leader).expect("it has applied");
    cluster.at(leader).trim(upto).await;
    upto
}

#[test]
fn snapshot_arrives_in_parts_and_once() {
    simulate(1, async {
        let (mut cluster, recorder, tally, follower, parts) = with_lagging_follower(1).await;
        cluster.restart(follower, &recorder).await;
        cluster.wait_and_check(&recorder, &tally).await;
        assert_eq!(recorder.installs(follower), 1);
        // The last part is counted once the leader has its answer.
        Rt::sleep(ms(100)).await;
        assert_eq!(
            cluster.traffic.handled(Topic::Snapshot),
            1 + parts,
            "an offer, and one request for each part"
        );
    });
}

#[test]
fn interrupted_transfer_resumes() {
    for seed in 0..by_tier(1, 5) {
        simulate(seed, async {
            let (mut cluster, recorder, tally, follower, parts) = with_lagging_follower(seed).await;
            cluster.traffic.lose_after(Topic::Snapshot, 5);
            cluster.restart(follower, &recorder).await;
            cluster.wait_for("first parts", || cluster.traffic.handled(Topic::Snapshot) == 5).await;
            // The lost request times out, and so do the next ones.
            Rt::sleep(Duration::from_secs(12)).await;
            assert_eq!(recorder.installs(follower), 0);
            cluster.heal().await;
            cluster.wait_and_check(&recorder, &tally).await;
            assert_eq!(recorder.installs(follower), 1);
            Rt::sleep(ms(100)).await;
            // A second offer, and the missing parts.
            assert_eq!(cluster.traffic.handled(Topic::Snapshot), 2 + parts, "seed {seed}");
        });
    }
}

#[test]
fn follower_does_not_acknowledge_unflushed_entries() {
    simulate(1, async {
        let (mut cluster, recorder) = Cluster::started(3, 1).await;
        let mut tally = Tally::default();
        let leader = cluster.leader().expect("one leads");
        let follower = (leader + 1) % 3;
        cluster.set_sync_time(follower, Duration::from_secs(30));
        // The follower receives all entries and learns that they are committed, but its answers are
        // late. So the leader trims entries that the follower has not acknowledged.
        append_and_trim(&cluster, &recorder, &mut tally).await;
        let offered = || cluster.traffic.handled(Topic::Snapshot) > 1;
        cluster.wait_for("snapshot", offered).await;
        Rt::sleep(Duration::from_secs(1)).await;
        cluster.crash_losing(follower, Lost::All).await;
        cluster.set_sync_time(follower, Duration::from_millis(1));
        cluster.restart(follower, &recorder).await;
        cluster.wait_and_check(&recorder, &tally).await;
        assert_eq!(
            cluster.leader(),
            Some(leader),
            "the follower acknowledged only what it had flushed"
        );
    });
}

#[test]
fn new_leader_replaces_interrupted_snapshot() {
    for seed in 0..5 {
        simulate(seed, async {
            let (mut cluster, recorder, mut tally, follower, _) = with_lagging_follower(seed).await;
            let leader = cluster.leader().expect("one leads");
            let other = 3 - leader - follower;
            cluster.traffic.lose_after(Topic::Snapshot, 5);
            cluster.restart(follower, &recorder).await;
            cluster.wait_for("first parts", || cluster.traffic.handled(Topic::Snapshot) == 5).await;
            // The new leader has another snapshot.
            let upto = recorder.checkpoint(other).expect("it has applied");
            cluster.at(other).trim(upto).await;
            tally.keep(leader, &recorder);
            cluster.crash_losing(leader, Lost::All).await;
            cluster.heal_all();
            cluster.wait_for("another leader", || cluster.leader() == Some(other)).await;
            let entry = Bytes::from_static(b"later");
            let answer = cluster.at(other).append(entry.clone()).await;
            assert!(answer.is_ok(), "seed {seed}: {answer:?}");
            tally.note(entry, answer);
            cluster.restart(leader, &recorder).await;
            cluster.wait_and_check(&recorder, &tally).await;
            assert_eq!(recorder.installs(follower), 1, "seed {seed}");
        });
    }
}
