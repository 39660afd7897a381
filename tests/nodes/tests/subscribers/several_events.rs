//! Methods with one name are one subscriber, which may continue several former ones.

use catga::prelude::*;
use catga::status::SubscriberState;
use catga_host::Host;
use catga_tests::{NAMES, TestCluster};

use super::mirror::*;

release!(
    apart,
    (name = "insert", each = "cluster", from = "start"),
    (name = "update", each = "cluster", from = "start"),
    tx
);
release!(
    joined,
    (name = "mirror", each = "cluster", from = "now", past_name = "insert"),
    (name = "mirror", past_name = "update"),
    tx
);
release!(
    joined_at_once,
    (name = "mirror", each = "cluster", from = "start", past_name = "insert"),
    (name = "mirror", past_name = "update", concurrency = 4),
    tx
);
release!(
    kept,
    (name = "insert", each = "cluster", from = "start"),
    (name = "insert", past_name = "update"),
    tx
);
release!(undeclared, (name = "insert"), (name = "insert", each = "cluster", from = "start"), tx);
release!(
    swapped,
    (name = "mirror", each = "cluster", from = "now", past_name = "update"),
    (name = "mirror", past_name = "insert")
);
release!(
    renamed,
    (name = "mirror", each = "cluster", from = "start", past_name = "insert"),
    (name = "mirror", past_name = "insert")
);
release!(
    narrowed,
    (name = "mirror", each = "cluster", from = "start", past_name = "insert"),
    (name = "other", each = "node", from = "now")
);
release!(
    apart_on_node,
    (name = "insert", each = "node", from = "start"),
    (name = "update", each = "node", from = "start")
);
release!(
    joined_on_node,
    (name = "mirror", each = "node", from = "now", past_name = "insert"),
    (name = "mirror", past_name = "update")
);
release!(
    kept_on_node,
    (name = "insert", each = "node", from = "start"),
    (name = "insert", past_name = "update")
);

fn all_of(orders: u32) -> Vec<Item> {
    (0..orders).flat_map(|order| [(order, 1), (order, 2)]).collect()
}

fn assert_each_once_with_one_key(database: &Database, orders: u32) {
    let (mut done, mut begun) = (database.done(), database.calls.lock().begun.clone());
    done.sort();
    assert_eq!(done, all_of(orders));
    begun.sort();
    begun.dedup();
    assert_eq!(begun.len(), done.len(), "{begun:?}");
}

/// Runs `release` for 20 orders, and stops it during its attempt at `stuck`.
async fn stop_at(host: &dyn Host, database: &Database, release: Release, stuck: Item) {
    database.calls.lock().slow = vec![stuck];
    let node = database.start(release).await;
    publish(&node, 0..20).await;
    host.sleep(MOMENT).await;
    node.shutdown().await;
    database.calls.lock().slow.clear();
}

#[test]
fn events_of_all_methods_arrive_in_the_order_of_the_journal() {
    for release in [undeclared, joined, joined_on_node] {
        catga_testkit::run(1, async move |host| {
            let database = Database::new(&host);
            database.calls.lock().failing = vec![(3, 1); 2];
            let node = database.start(release).await;
            publish(&node, 0..20).await;
            host.sleep(MOMENT).await;
            assert_eq!((database.done(), node.subscribers().len()), (all_of(20), 1));
        });
    }
}

#[test]
fn join_with_restarts_and_a_rollback_delivers_each_event_once() {
    let releases: [(Release, Release); 5] = [
        (apart, joined),
        (apart, joined_at_once),
        (apart, kept),
        (apart_on_node, joined_on_node),
        (apart_on_node, kept_on_node),
    ];
    for (former, release) in releases {
        for stuck in [(2, 1), (2, 2)] {
            catga_testkit::run(2, async move |host| {
                let database = Database::new(&host);
                stop_at(&*host, &database, former, stuck).await;
                for (order, release) in (20..).zip([release, release, former, release, former]) {
                    let before = database.done().len();
                    let node = database.start(release).await;
                    publish(&node, [order]).await;
                    host.sleep(3 * WORK).await;
                    node.shutdown().await;
                    assert!(database.done().len() > before);
                }
                let node = database.start(release).await;
                host.sleep(MOMENT).await;
                assert_each_once_with_one_key(&database, 25);
                assert_eq!(node.health().findings, []);
                assert!(node.remove_subscriber("update").await.is_err());
            });
        }
    }
}

#[test]
fn dead_letters_join_in_the_order_of_their_streams() {
    for (release, name) in
        [(joined as Release, "mirror"), (joined_at_once, "mirror"), (kept, "insert")]
    {
        catga_testkit::run(3, async move |host| {
            let database = Database::new(&host);
            database.calls.lock().rejected = vec![(0, 1), (0, 2), (1, 2), (9, 2)];
            stop_at(&*host, &database, apart, (5, 1)).await;
            database.calls.lock().rejected.clear();
            database.start(release).await.shutdown().await;
            let node = database.start(release).await;
            host.sleep(MOMENT).await;
            assert_eq!(recorded(&node, 9).await, [1, 2], "it had overtaken its order");
            assert_eq!(retry_all(&node, name).await, 2);
            host.sleep(MOMENT).await;
            assert_eq!(recorded(&node, 0).await, [1, 2]);
            assert_each_once_with_one_key(&database, 20);
            assert_eq!(node.health().findings, []);
        });
    }
}

#[test]
fn leaders_of_both_releases_take_turns_and_record_each_event_once() {
    for release in [joined, joined_at_once, kept] {
        catga_testkit::run(4, async move |host| {
            let (cluster, database) = (TestCluster::in_memory(&host), Database::new(&host));
            database.calls.lock().failing = vec![(1, 1), (4, 2), (9, 1), (15, 2)];
            let builder = |it: usize| [apart, release, release][it](&database);
            let nodes =
                cluster.start_all(|it| builder(it).name(NAMES[it]).host(host.clone())).await;
            publish(&nodes[0], 0..60).await;
            for turn in 1..=10 {
                host.sleep(WORK * 7 / 2).await;
                cluster.log().elect(Some(turn % 3));
            }
            host.sleep(MOMENT).await;
            for order in 0..60 {
                let versions = recorded(&nodes[1], order).await;
                assert!(matches!(*versions, [1, 2] | [2, 1]), "{order}: {versions:?}");
            }
            assert_eq!(nodes[1].health().findings, []);
        });
    }
}

#[test]
fn rolling_release_on_balanced_nodes_joins_without_an_operator() {
    for release in [joined, kept] {
        catga_testkit::run(6, async move |host| {
            let (cluster, database) = (TestCluster::on_server(&host, 6, 3), Database::new(&host));
            let mut nodes = cluster.start_all(|_| apart(&database)).await;
            for (number, first) in [0, 10, 20].into_iter().enumerate() {
                publish(&nodes[number], first..first + 10).await;
                nodes[number].shutdown().await;
                nodes[number] = cluster.start(number, release(&database)).await;
                host.sleep(MOMENT).await;
            }
            publish(&nodes[0], 30..40).await;
            host.sleep(MOMENT).await;
            for order in 0..40 {
                let versions = recorded(&nodes[0], order).await;
                assert!(
                    versions == [1, 2] || (order < 30 && versions == [2, 1]),
                    "{order}: {versions:?}"
                );
            }
        });
    }
}

#[test]
fn missing_or_wrong_past_name_delivers_nothing_and_names_the_option() {
    catga_testkit::run(5, async |host| {
        let database = Database::new(&host);
        stop_at(&*host, &database, apart, (2, 2)).await;
        let start = undeclared(&database).host(host.clone()).data_dir("/data").start();
        let error = start.await.expect_err("`update` is behind").to_string();
        assert!(error.contains(r#"past_name = "update""#), "{error}");
        for release in [swapped, swapped] {
            let node = database.start(release).await;
            host.sleep(MOMENT).await;
            let status = node.subscribers().remove(0);
            assert!(format!("{:?}", status.state).contains("past_name"), "{status:?}");
            let refusal = node.hand_over_subscriber("update", status.name).await.unwrap_err();
            assert!(refusal.message().contains("past_name"), "{refusal}");
            node.shutdown().await;
        }
        // Once it has caught up, the option can go and come back.
        for (order, release) in (20..).zip([kept, undeclared, kept]) {
            let node = database.start(release).await;
            publish(&node, [order]).await;
            host.sleep(MOMENT).await;
            assert_eq!(node.subscribers()[0].state, SubscriberState::Running);
            node.shutdown().await;
        }
        assert_each_once_with_one_key(&database, 23);
    });
}

#[test]
fn removed_method_with_a_past_name_loses_no_event() {
    // Only in the second case has the past name taken the event of that method.
    for (former, letters) in [(apart as Release, 1), (undeclared, 0)] {
        catga_testkit::run(8, async move |host| {
            let database = Database::new(&host);
            database.start(former).await.shutdown().await;
            let node = database.start(without_subscribers).await;
            assert_eq!(node.remove_subscriber("update").await.is_ok(), letters > 0);
            node.shutdown().await;
            database.start(renamed).await.shutdown().await;
            let node = database.start(without_subscribers).await;
            publish(&node, [0]).await;
            node.shutdown().await;
            let retired = narrowed(&database).retired_subscription("mirror", "order.cancelled");
            let node =
                retired.host(host.clone()).data_dir("/data").start().await.expect("it starts");
            host.sleep(60 * MOMENT).await;
            let statuses = format!("{:?}", node.subscribers());
            assert_eq!(statuses.contains("past_name"), letters == 0, "{statuses}");
            node.shutdown().await;
            let node = database.start(renamed).await;
            assert_eq!(retry_all(&node, "mirror").await, letters);
            host.sleep(MOMENT).await;
            assert_eq!(database.done(), all_of(1));
        });
    }
}

#[test]
fn rollback_with_many_parked_events_loses_none() {
    for (release, name) in
        [(joined as Release, "mirror"), (joined_at_once, "mirror"), (kept, "insert")]
    {
        catga_testkit::run(9, async move |host| {
            let database = Database::new(&host);
            database.start(apart).await.shutdown().await;
            database.calls.lock().rejected = vec![(0, 1)];
            let mut limits = catga::Limits::default();
            limits.parked = 4;
            let builder = release(&database).limits(limits);
            let node =
                builder.host(host.clone()).data_dir("/data").start().await.expect("it starts");
            publish(&node, [0; 10]).await;
            host.sleep(MOMENT).await;
            node.shutdown().await;
            database.calls.lock().rejected.clear();
            for (order, release, name) in [(1, apart as Release, "insert"), (2, release, name)] {
                let node = database.start(release).await;
                publish(&node, [order]).await;
                retry_all(&node, name).await;
                host.sleep(60 * MOMENT).await;
                node.shutdown().await;
            }
            let mut versions = database.versions(0);
            versions.sort_unstable();
            assert_eq!(versions, Vec::from_iter(1..=20));
        });
    }
}

struct InParts;

#[service(parts(part))]
impl InParts {
    #[subscriber(name = "options", each = "cluster", from = "now")]
    async fn first(&self, _event: &Placed) -> Result<(), Fault> {
        Ok(())
    }

    #[subscriber(name = "twice", each = "node", from = "now", past_name = "options")]
    async fn second(&self, _event: &Placed) -> Result<(), Fault> {
        Ok(())
    }

    #[subscriber(name = "imports", each = "node", from = "now", imported_events)]
    async fn imported(&self, _event: &Placed) -> Result<(), Fault> {
        Ok(())
    }
}

mod part {
    use super::*;

    #[service(part)]
    impl InParts {
        #[subscriber(name = "options", each = "cluster", from = "start")]
        async fn third(&self, _event: &Cancelled) -> Result<(), Fault> {
            Ok(())
        }

        #[subscriber(name = "imports", each = "node", from = "now")]
        async fn recent(&self, _event: &Cancelled) -> Result<(), Fault> {
            Ok(())
        }

        #[subscriber(name = "twice", each = "node", from = "now")]
        async fn fourth(&self, _event: &Placed) -> Result<(), Fault> {
            Ok(())
        }
    }
}

#[tokio::test]
async fn methods_that_do_not_fit_stop_the_start() {
    let error = Catga::builder().service(|_| InParts).start().await.unwrap_err().to_string();
    for cause in [
        "differ in `from`",
        "differ in `imported_events`",
        "two of them take `order.placed`",
        "are called `options`",
    ] {
        assert!(error.contains(cause), "{error}");
    }
}
