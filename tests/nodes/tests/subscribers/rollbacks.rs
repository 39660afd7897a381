//! A subscriber returns after it was handed over or removed.

use std::sync::Arc;
use std::time::Duration;

use catga::prelude::*;
use catga_host::Host;
use catga_tests::shop::{DeliveryProbe, OrderItem, Ordered, parcels};
use catga_tests::{NAMES, TestCluster};
use parking_lot::Mutex;

const MOMENT: Duration = Duration::from_secs(5);

async fn order(node: &Node, number: u64) {
    node.host().sleep(MOMENT).await;
    node.send(OrderItem { parcel: number.to_string(), number }).await.expect("ordered");
    node.host().sleep(MOMENT).await;
}

/// Runs a release for one order. The `former` subscriber is renamed to the first of `names`, or removed.
async fn release(
    probe: &Arc<DeliveryProbe>,
    names: &[&'static str],
    former: Option<&'static str>,
    number: u64,
) {
    let mut builder = parcels(probe, "node1", names).data_dir("/data");
    if let (Some(former), Some(name)) = (former, names.first()) {
        builder = builder.renamed_subscriber(former, name);
    }
    let node = builder.start().await.expect("it starts");
    if let (Some(former), None) = (former, names.first()) {
        node.remove_subscriber(former).await.expect("done");
    }
    order(&node, number).await;
    node.shutdown().await;
}

#[test]
fn either_name_continues_where_the_other_has_stopped() {
    catga_testkit::run(1, async |host| {
        let probe = DeliveryProbe::new(&host);
        release(&probe, &["ship"], None, 1).await;
        release(&probe, &["late"], Some("ship"), 2).await;
        probe.fail_only([3]);
        release(&probe, &["ship"], None, 3).await;
        probe.fail_only([]);
        release(&probe, &[], None, 4).await;
        release(&probe, &["late"], None, 5).await;
        let mut shipped = probe.numbers("ship");
        shipped.dedup();
        assert_eq!((shipped, probe.numbers("late")), (vec![1, 3], vec![2, 3, 4, 5]));
    });
}

#[test]
fn new_name_repeats_events_once_the_former_is_retired() {
    catga_testkit::run(8, async |host| {
        let probe = DeliveryProbe::new(&host);
        release(&probe, &["ship"], None, 1).await;
        let builder = || parcels(&probe, "node1", &["notify"]).data_dir("/data");
        builder().start().await.expect_err("it may be a rename");
        let node = builder().retired_subscriber("ship").start().await.expect("it starts");
        order(&node, 2).await;
        node.shutdown().await;
        // The line can go, and the former release needs none.
        release(&probe, &["notify"], None, 3).await;
        release(&probe, &["ship"], None, 4).await;
        assert_eq!(probe.numbers("notify"), [1, 2, 3]);
        assert_eq!(probe.numbers("ship"), [1, 2, 3, 4]);
    });
}

#[test]
fn dropped_subscriber_of_the_same_program_holds_up_no_other() {
    catga_testkit::run(9, async |host| {
        let probe = DeliveryProbe::new(&host);
        release(&probe, &["ship"], None, 1).await;
        release(&probe, &["ship", "late"], None, 2).await;
        release(&probe, &["late"], None, 3).await;
        release(&probe, &["ship"], None, 4).await;
        assert_eq!(probe.numbers("ship"), [1, 2, 3, 4]);
    });
}

#[test]
fn rollback_of_a_merge_gives_both_names_the_backlog() {
    catga_testkit::run(10, async |host| {
        let probe = DeliveryProbe::new(&host);
        release(&probe, &["ship", "notify"], None, 1).await;
        release(&probe, &["late"], Some("ship"), 2).await;
        release(&probe, &["late"], Some("notify"), 3).await;
        release(&probe, &[], None, 4).await;
        release(&probe, &["ship", "notify"], None, 5).await;
        assert_eq!([probe.numbers("ship"), probe.numbers("notify")], [[1, 4, 5]; 2]);
    });
}

#[test]
fn removal_during_a_handover_takes_no_event_from_the_successor() {
    catga_testkit::run(11, async |host| {
        let probe = DeliveryProbe::new(&host);
        release(&probe, &["ship"], None, 1).await;
        probe.block("node1", 2);
        let builder = parcels(&probe, "node1", &["late"]).retired_subscriber("ship");
        let node = builder.data_dir("/data").start().await.expect("it starts");
        for number in [2, 3] {
            node.send(OrderItem { parcel: number.to_string(), number }).await.expect("ordered");
        }
        node.hand_over_subscriber("ship", "late").await.expect("recorded");
        node.remove_subscriber("ship").await.expect("removed");
        node.shutdown().await;
        probe.release();
        release(&probe, &["late"], None, 4).await;
        assert!(probe.numbers("late").ends_with(&[2, 3, 4]), "{:?}", probe.numbers("late"));
    });
}

#[test]
fn rollback_over_two_renames_repeats_nothing() {
    catga_testkit::run(2, async |host| {
        let probe = DeliveryProbe::new(&host);
        release(&probe, &["ship"], None, 1).await;
        release(&probe, &["late"], Some("ship"), 2).await;
        release(&probe, &["notify"], Some("late"), 3).await;
        release(&probe, &["ship"], None, 4).await;
        assert_eq!(probe.numbers("ship"), [1, 4]);
    });
}

#[test]
fn former_name_runs_beside_its_successor() {
    catga_testkit::run(3, async |host| {
        let probe = DeliveryProbe::new(&host);
        release(&probe, &["ship"], None, 1).await;
        release(&probe, &["late"], Some("ship"), 2).await;
        release(&probe, &["ship", "late"], None, 3).await;
        assert_eq!([probe.numbers("ship"), probe.numbers("late")], [[1, 3], [2, 3]]);
    });
}

#[test]
fn removed_subscriber_continues_after_its_removal() {
    catga_testkit::run(4, async |host| {
        let probe = DeliveryProbe::new(&host);
        release(&probe, &["ship"], None, 1).await;
        release(&probe, &[], Some("ship"), 2).await;
        release(&probe, &["ship"], None, 3).await;
        assert_eq!(probe.numbers("ship"), [1, 2, 3]);
    });
}

#[test]
fn former_name_waits_while_a_balanced_node_runs_its_successor() {
    catga_testkit::run(5, async |host| {
        let (cluster, probe) = (TestCluster::in_memory(&host), DeliveryProbe::new(&host));
        let builder = |it: usize, names: &[&str]| parcels(&probe, NAMES[it], names).balanced();
        let nodes =
            cluster.start_all(|it| builder(it, if it == 1 { &["ship"] } else { &[] })).await;
        order(&nodes[0], 1).await;
        nodes[1].shutdown().await;
        let renamed =
            cluster.start(1, builder(1, &["late"]).renamed_subscriber("ship", "late")).await;
        order(&nodes[0], 2).await;
        nodes[2].shutdown().await;
        let _rolled_back = cluster.start(2, builder(2, &["ship"])).await;
        order(&nodes[0], 3).await;
        renamed.shutdown().await;
        order(&nodes[0], 4).await;
        host.sleep(Duration::from_secs(60)).await;
        assert_eq!([probe.numbers("ship"), probe.numbers("late")], [[1, 4], [2, 3]]);
    });
}

/// The name in the key of each delivery, and the number of its order.
type Seen = Arc<Mutex<Vec<(&'static str, u64)>>>;

struct Index(Seen);

#[service]
impl Index {
    #[subscriber(name = "index", each = "node", from = "start")]
    async fn add(&self, event: &Ordered, delivery: &Delivery) -> Result<(), String> {
        self.0.lock().push((delivery.subscriber, event.number));
        Ok(())
    }
}

struct Search(Seen);

#[service]
impl Search {
    #[subscriber(name = "search", each = "node", from = "start")]
    async fn add(&self, event: &Ordered, delivery: &Delivery) -> Result<(), String> {
        self.0.lock().push((delivery.subscriber, event.number));
        Ok(())
    }
}

#[test]
fn renamed_node_subscriber_and_its_rollback_repeat_nothing() {
    catga_testkit::run(6, async |host| {
        let probe = DeliveryProbe::new(&host);
        let seen = Seen::default();
        let builder = || parcels(&probe, "node1", &[]).data_dir("/data");
        let former = || {
            let index = Index(seen.clone());
            builder().service(|_| index)
        };
        let undeclared = || {
            let search = Search(seen.clone());
            builder().service(|_| search)
        };
        let renamed = || undeclared().renamed_subscriber("index", "search");

        for (number, release) in (1..).zip([former(), builder(), renamed(), former(), renamed()]) {
            if number == 3 {
                let error = undeclared().start().await.expect_err("it may be a rename");
                assert!(error.to_string().contains("renamed_subscriber"), "{error}");
            }
            let node = release.start().await.expect("it starts");
            order(&node, number).await;
            assert_eq!(node.health().findings.len(), usize::from(number == 2));
            node.shutdown().await;
        }
        let expected = [("index", 1), ("index", 2), ("search", 3), ("index", 4), ("search", 5)];
        assert_eq!(*seen.lock(), expected);
    });
}

#[test]
fn rollback_starts_after_a_replaced_node_subscriber_was_removed() {
    catga_testkit::run(12, async |host| {
        let builder = || Catga::builder().host(host.clone()).data_dir("/data");
        let former = || builder().service(|_| Index(Seen::default()));
        former().start().await.expect("it starts").shutdown().await;
        let next = builder().service(|_| Search(Seen::default())).retired_subscriber("index");
        let node = next.start().await.expect("it starts");
        node.remove_subscriber("index").await.expect("removed");
        node.shutdown().await;
        former().start().await.expect("it starts");
    });
}
