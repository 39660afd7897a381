//! Elections and health while syncs are slow or hang.

use bytes::Bytes;
use catga_journal::Log;
use catga_journal::conformance::LogHarness;

use crate::support::{Cluster, Tally, ms, simulate};

#[test]
fn leader_is_replaced_while_syncs_are_slow() {
    for (seed, sync_ms) in (1..).zip([100, 150, 200, 250, 400, 700, 1200, 2000]) {
        simulate(seed, async {
            let (mut cluster, recorder) = Cluster::started(3, seed).await;
            let mut tally = Tally::default();
            (0..3).for_each(|node| cluster.set_sync_time(node, ms(sync_ms)));
            cluster.write(&mut tally, "before").await;
            let old = cluster.leader().expect("it has led");
            cluster.crash(old).await;
            cluster.wait_for("new leader", || cluster.leader().is_some()).await;
            cluster.write(&mut tally, "after").await;
            (0..3).for_each(|node| cluster.set_sync_time(node, ms(1)));
            cluster.restart(old, &recorder).await;
            cluster.wait_and_check(&recorder, &tally).await;
        });
    }
}

#[test]
fn node_without_quorum_names_its_hanging_disk() {
    simulate(1, async {
        let (mut cluster, _) = Cluster::started(3, 1).await;
        let old = cluster.leader().expect("it has one");
        (0..3).for_each(|node| cluster.set_sync_time(node, ms(20_000)));
        cluster.crash(old).await;
        let survivors = [1, 2].map(|after| cluster.at((old + after) % 3));
        let survivor = &survivors[0];
        let names_disk = |why: String| why.contains("check that disk");
        let advises = || survivors.iter().any(|it| it.unavailable().is_some_and(names_disk));
        cluster.wait_for("advice", advises).await;
        (0..3).for_each(|node| cluster.set_sync_time(node, ms(1)));
        cluster.wait_for("quorum", || survivor.unavailable().is_none()).await;
    });
}

#[test]
fn node_is_degraded_while_a_sync_hangs() {
    simulate(1, async {
        let (cluster, _) = Cluster::started(3, 1).await;
        let leader = cluster.leader().expect("it has one");
        let follower = cluster.at((leader + 1) % 3);
        tokio::time::sleep(ms(5000)).await;
        assert_eq!(follower.degraded(), None, "an idle writer is not stalled");
        cluster.set_sync_time((leader + 1) % 3, ms(10_000));
        cluster.at(leader).append(Bytes::from("order")).await.expect("the others are a quorum");
        tokio::time::sleep(ms(2500)).await;
        assert!(follower.degraded().is_some_and(|why| why.contains("the disk is stalled")));
        cluster.set_sync_time((leader + 1) % 3, ms(1));
        cluster.wait_for("recovery", || follower.degraded().is_none()).await;
    });
}

#[test]
fn snapshot_follows_soon_after_a_slow_one() {
    simulate(1, async {
        let (cluster, _) = Cluster::started(3, 1).await;
        let leader = cluster.leader().expect("it has one");
        let log = cluster.at(leader);
        log.append(Bytes::from("first")).await.expect("it is committed");
        tokio::time::sleep(ms(100)).await;

        cluster.set_sync_time(leader, ms(500));
        let second = async {
            tokio::time::sleep(ms(10)).await;
            cluster.set_sync_time(leader, ms(1));
            log.append(Bytes::from("second")).await.expect("it is committed");
            tokio::time::sleep(ms(10)).await;
            tokio::time::timeout(ms(1000), log.snapshot()).await
        };
        let (first, second) = tokio::join!(log.snapshot(), second);
        first.expect("the first is made");
        second.expect("the second waits only for the first").expect("it is made");
    });
}
