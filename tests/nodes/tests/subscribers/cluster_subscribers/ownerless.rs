//! Cursors and dead letters of subscribers that no node runs.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use catga::prelude::*;
use catga::{Builder, FaultCode, Limits};
use catga_host::Host;
use catga_testkit::{VirtualHost, Wait};
use catga_tests::shop::{DeliveryProbe, OrderItem, Ordered, parcels};
use catga_tests::{NAMES, TestCluster};

async fn start(builder: Builder) -> Node {
    let mut limits = Limits::default();
    limits.delivery_attempts = 1;
    builder.limits(limits).data_dir("/data").start().await.expect("it starts")
}

async fn order(node: &Node, parcel: &str, number: u64) {
    node.send(OrderItem { parcel: parcel.to_owned(), number }).await.expect("ordered");
}

fn ownerless(node: &Node) -> Vec<String> {
    let findings = node.health().findings.into_iter();
    let findings = findings.filter(|finding| finding.code == "subscriber-without-owner");
    findings.map(|finding| finding.parameters["subscriber"].clone()).collect()
}

/// Replaces `ship`, which has the dead letter 1 and 2 behind it, by `late`. Neither gets 4, and `late` gets 5.
async fn rename(host: &Arc<VirtualHost>) -> (Node, Arc<DeliveryProbe>) {
    let probe = DeliveryProbe::new(host);
    let node = start(parcels(&probe, "node1", &["ship"])).await;
    probe.fail_only([1]);
    for (parcel, number) in [("a", 1), ("a", 2), ("b", 3)] {
        order(&node, parcel, number).await;
    }
    Wait::secs(60).until("it gets on", || probe.numbers("ship") == [1, 3]).await;
    node.shutdown().await;
    probe.fail_only([]);
    let node = start(parcels(&probe, "node1", &[])).await;
    order(&node, "c", 4).await;
    node.shutdown().await;
    let node = start(parcels(&probe, "node1", &["late"]).retired_subscriber("ship")).await;
    order(&node, "d", 5).await;
    let is_seen = || ownerless(&node) == ["ship"] && probe.numbers("late") == [5];
    Wait::secs(60).until("it is reported", is_seen).await;
    (node, probe)
}

#[test]
fn subscriber_that_a_release_drops_is_a_finding_until_it_is_removed() {
    catga_testkit::run(51, async |host| {
        let (node, _) = rename(&host).await;
        assert_eq!(node.letters().with_source("ship").all().await.expect("listed").len(), 1);
        let listed = node.ownerless_subscribers().await.expect("listed").remove(0);
        assert_eq!((listed.name.as_str(), listed.dead_letters, listed.parked), ("ship", 1, 1));
        let code = async |name| node.remove_subscriber(name).await.map_err(|fault| fault.code());
        assert_eq!(code("late").await, Err(FaultCode::WrongState));
        assert_eq!(code("ship").await, Ok(()));
        assert_eq!(code("ship").await, Err(FaultCode::NotFound));
        Wait::secs(60).until("it is healthy", || node.health().degraded.is_empty()).await;
    });
}

#[test]
fn event_that_a_dropped_subscriber_was_retrying_is_listed() {
    catga_testkit::run(57, async |host| {
        let probe = DeliveryProbe::new(&host);
        let builder = parcels(&probe, "node1", &["ship"]).data_dir("/data");
        let node = builder.start().await.expect("it starts");
        probe.fail_only([1]);
        order(&node, "a", 1).await;
        let is_deferred = || node.health().findings.iter().any(|it| it.code == "delivery-failing");
        Wait::secs(60).until("it is deferred", is_deferred).await;
        assert_eq!(node.letters().with_source("ship").all().await.expect("listed").len(), 0);
        node.shutdown().await;
        let node = start(parcels(&probe, "node1", &[])).await;
        assert_eq!(node.ownerless_subscribers().await.expect("listed")[0].dead_letters, 1);
        assert_eq!(node.letters().with_source("ship").all().await.expect("listed").len(), 1);
    });
}

#[test]
fn successor_gets_each_event_that_neither_has_processed_once() {
    catga_testkit::run(52, async |host| {
        let (node, probe) = rename(&host).await;
        probe.block("node1", 4);
        node.hand_over_subscriber("ship", "late").await.expect("recorded");
        Wait::secs(60).until("it goes back", || probe.numbers("late") == [5, 4]).await;
        // The next owner still knows that 5 is delivered.
        let release = async {
            host.sleep(Duration::from_secs(1)).await;
            probe.release();
        };
        tokio::join!(node.shutdown(), release);
        let node = start(parcels(&probe, "node1", &["late"])).await;
        let letter = node.letters().with_source("late").all().await.expect("listed").remove(0);
        node.letters().retry(&letter.id).await.expect("recorded");
        order(&node, "a", 6).await;
        Wait::secs(60).until("all came", || probe.numbers("late").contains(&6)).await;
        assert_eq!(probe.numbers("late"), [5, 4, 1, 2, 6]);
        Wait::secs(60).until("it is healthy", || node.health().degraded.is_empty()).await;
    });
}

#[test]
fn subscriber_of_another_balanced_node_has_an_owner() {
    catga_testkit::run(53, async |host| {
        let (cluster, probe) = (TestCluster::in_memory(&host), DeliveryProbe::new(&host));
        let subscribers: [&[&str]; 3] = [&[], &["ship"], &[]];
        let nodes =
            cluster.start_all(|it| parcels(&probe, NAMES[it], subscribers[it]).balanced()).await;
        host.sleep(Duration::from_secs(5)).await;
        assert_eq!(ownerless(&nodes[0]), [""; 0]);
        let refused = nodes[2].remove_subscriber("ship").await.expect_err("node2 runs it");
        assert!(refused.message().contains("node2 has the subscriber"), "{refused}");
        nodes[1].shutdown().await;
        cluster.wait_until("it is reported", || ownerless(&nodes[0]) == ["ship"]).await;
        let refused = nodes[2].remove_subscriber("ship").await.expect_err("node2 may return");
        assert!(refused.message().contains("node2 does not say"), "{refused}");
        let _next_release = cluster.start(1, parcels(&probe, NAMES[1], &[]).balanced()).await;
        nodes[2].remove_subscriber("ship").await.expect("a follower removes it");
        cluster.wait_until("it is gone", || ownerless(&nodes[0]).is_empty()).await;
    });
}

struct FormerIndex;

#[service]
impl FormerIndex {
    #[subscriber(name = "Search.index", each = "node", from = "now")]
    async fn add(&self, _event: &Ordered) -> Result<(), String> {
        Err("the index is full".to_owned())
    }
}

struct Index(Arc<Mutex<Vec<u64>>>);

#[service]
impl Index {
    #[subscriber(name = "index", each = "node", from = "now")]
    async fn add(&self, event: &Ordered) -> Result<(), String> {
        self.0.lock().expect("not poisoned").push(event.number);
        Ok(())
    }
}

#[test]
fn cursor_of_a_renamed_node_subscriber_is_reported_and_handed_over() {
    catga_testkit::run(54, async |host| {
        let (probe, seen) = (DeliveryProbe::new(&host), Arc::<Mutex<Vec<u64>>>::default());
        let node = start(parcels(&probe, "node1", &[]).service(|_| FormerIndex)).await;
        order(&node, "a", 1).await;
        node.shutdown().await;
        let renamed = || {
            let index = Index(seen.clone());
            parcels(&probe, "node1", &[]).service(|_| index).retired_subscriber("Search.index")
        };
        let node = start(renamed()).await;
        assert_eq!(ownerless(&node), ["Search.index"]);
        node.hand_over_subscriber("Search.index", "index").await.expect("handed over");
        Wait::secs(60).until("it came", || *seen.lock().expect("not poisoned") == [1]).await;
        node.shutdown().await;
        assert_eq!(ownerless(&start(renamed()).await), [""; 0]);
    });
}
