//! A subscriber with a `concurrency` handles several streams at once, each in order.

use std::time::Duration;

use catga::prelude::*;
use catga_fuzz::by_tier;
use catga_host::Host;
use catga_tests::{NAMES, TestCluster};

use super::mirror::*;

release!(
    plain,
    (name = "mirror", each = "cluster", from = "start", concurrency = 32),
    (name = "mirror")
);
release!(
    recording,
    (name = "mirror", each = "cluster", from = "start", concurrency = 32),
    (name = "mirror"),
    tx
);
release!(
    passing,
    (name = "mirror", each = "cluster", from = "start", concurrency = 32),
    (name = "mirror", on_failure = "pass")
);
release!(one_at_a_time, (name = "mirror", each = "cluster", from = "start"), (name = "mirror"), tx);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.place-all")]
struct PlaceAll {
    orders: Vec<u32>,
}

struct Desk;

#[service]
impl Desk {
    async fn place(&self, cmd: PlaceAll, tx: &mut Tx) -> Answer<()> {
        for order in cmd.orders {
            tx.append(Placed { order });
        }
        Ok(())
    }
}

/// Records four neighbouring events for each order.
async fn backlog(database: &Database, orders: u32) {
    let node = database.start(without_subscribers).await;
    publish(&node, (0..orders).flat_map(|it| [it, it])).await;
    node.shutdown().await;
}

#[test]
fn neighbouring_slow_and_failing_events_hold_up_only_their_streams() {
    // One at a time, the events take 800 rounds. Each effect of a `Tx` waits for a sync of the disk.
    for (release, rounds) in [(plain as Release, 32), (recording, 100)] {
        catga_testkit::run(1, async move |host| {
            let database = Database::new(&host);
            backlog(&database, 200).await;
            database.calls.lock().slow = vec![(0, 1)];
            database.calls.lock().failing = vec![(1, 2); 9];
            let node = database.start(release).await;
            host.sleep(rounds * WORK).await;
            assert_eq!(database.done().len(), 800 - 7);
            host.sleep(Duration::from_secs(300)).await;
            (0..200).for_each(|order| assert_eq!(database.versions(order), [1, 2, 3, 4]));
            assert_eq!(database.calls.lock().running_max, 32);
            assert_eq!(node.health().findings, []);
        });
    }
}

#[test]
fn slow_event_of_a_wide_effect_holds_up_no_later_effect() {
    catga_testkit::run(6, async |host| {
        let database = Database::new(&host);
        database.calls.lock().slow = vec![(0, 1)];
        let node = database.start(|it| recording(it).service(|_| Desk)).await;
        node.send(PlaceAll { orders: (0..150).collect() }).await.expect("recorded");
        publish(&node, [150]).await;
        host.sleep(MOMENT).await;
        assert_eq!(database.versions(150), [1, 2]);
        host.sleep(30 * MOMENT).await;
        for order in 0..150 {
            assert_eq!(recorded(&node, order).await, [1]);
        }
    });
}

#[test]
fn shutdown_repeats_no_event() {
    catga_testkit::run(2, async |host| {
        let database = Database::new(&host);
        backlog(&database, 100).await;
        for release in [plain, one_at_a_time, recording, plain] {
            let node = database.start(release).await;
            host.sleep(WORK * 3 / 2).await;
            node.shutdown().await;
        }
        assert!(database.done().len() < 400);
        let _node = database.start(one_at_a_time).await;
        host.sleep(MOMENT).await;
        (0..100).for_each(|order| assert_eq!(database.versions(order), [1, 2, 3, 4]));
    });
}

#[test]
fn dead_letter_has_ten_attempts_and_parks_or_passes() {
    for (release, meanwhile) in [(plain as Release, &[1][..]), (passing, &[1, 3, 4])] {
        catga_testkit::run(3, async move |host| {
            let database = Database::new(&host);
            backlog(&database, 50).await;
            database.calls.lock().failing = vec![(7, 2); 10];
            let node = database.start(release).await;
            host.sleep(Duration::from_secs(600)).await;
            assert_eq!(database.versions(7), meanwhile);
            assert_eq!(retry_all(&node, "mirror").await, 1);
            host.sleep(MOMENT).await;
            assert_eq!(database.done().len(), 200);
            assert_eq!(database.calls.lock().begun.len(), 210);
        });
    }
}

#[test]
fn full_queue_stops_new_events_until_there_is_room() {
    catga_testkit::run(4, async |host| {
        let database = Database::new(&host);
        backlog(&database, 400).await;
        database.calls.lock().rejected = (0..400).map(|order| (order, 1)).collect();
        let node = database.start(plain).await;
        host.sleep(MOMENT).await;
        assert!(database.calls.lock().begun.len() < 400);
        database.calls.lock().rejected.clear();
        assert_eq!(retry_all(&node, "mirror").await, 256);
        host.sleep(6 * MOMENT).await;
        retry_all(&node, "mirror").await;
        host.sleep(6 * MOMENT).await;
        (0..400).for_each(|order| assert_eq!(database.versions(order), [1, 2, 3, 4]));
    });
}

#[test]
fn changes_of_the_leader_record_each_event_once_and_in_order() {
    for seed in 0..by_tier(3, 12) {
        catga_testkit::run(seed, async |host| {
            let (cluster, database) = (TestCluster::in_memory(&host), Database::new(&host));
            let below = |end: u64| (host.random() % end) as u32;
            let item = |_| (below(40), u64::from(below(8)));
            database.calls.lock().failing = (0..60).map(item).collect();
            database.calls.lock().slow = (0..2).map(item).collect();
            database.calls.lock().rejected = (0..4).map(item).collect();
            let builder = |it: usize| {
                let builder = [recording, recording, one_at_a_time][it](&database);
                builder.service(|_| Desk).name(NAMES[it]).host(host.clone())
            };
            let (nodes, mut counts) = (cluster.start_all(builder).await, [0; 40]);
            for _ in 0..120 {
                let orders: Vec<_> = (0..=below(4)).map(|_| below(40)).collect();
                orders.iter().for_each(|it| counts[*it as usize] += 1);
                nodes[0].send(PlaceAll { orders }).await.expect("recorded");
            }
            for turn in 1..=15 {
                host.sleep(WORK * below(12) / 2).await;
                cluster.log().elect(Some(turn % 3));
            }
            database.calls.lock().rejected.clear();
            host.sleep(20 * MOMENT).await;
            retry_all(&nodes[0], "mirror").await;
            host.sleep(20 * MOMENT).await;
            for (order, count) in (0..).zip(counts) {
                assert_eq!(recorded(&nodes[0], order).await, Vec::from_iter(1..=count));
            }
        });
    }
}

#[test]
fn power_cuts_record_each_event_once_and_in_order() {
    catga_testkit::run(5, async |host| {
        let (cluster, database) = (TestCluster::on_raft(&host, 5, 1), Database::new(&host));
        let start = async |release: Release| {
            cluster.start_alone(0, release(&database)).await.expect("it starts")
        };
        let mut node = start(without_subscribers).await;
        publish(&node, 0..200).await;
        for time in [3 * WORK, 5 * WORK, 6 * MOMENT] {
            cluster.power_cycle(0).await;
            node = start(recording).await;
            host.sleep(time).await;
        }
        assert!(database.done().len() > 400, "the cuts have dropped results");
        for order in 0..200 {
            assert_eq!(recorded(&node, order).await, [1, 2]);
        }
    });
}
