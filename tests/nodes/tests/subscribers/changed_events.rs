//! A release changes which events a subscriber or an outbox takes.

use std::time::Duration;

use catga::bridges::{MemoryBroker, Outbox};
use catga::prelude::*;
use catga::{Builder, Limits};
use catga_tests::shop::{DeliveryProbe, OrderItem, Ordered, Shipped, parcels};
use catga_tests::{NAMES, TestCluster};

const MOMENT: Duration = Duration::from_secs(5);

struct Changed;

#[service]
impl Changed {
    #[subscriber(name = "ship", each = "cluster", from = "start")]
    async fn ship(&self, _event: &Shipped) -> Result<(), String> {
        Ok(())
    }
}

async fn run(builder: Builder, orders: &[u64]) -> Node {
    let mut limits = Limits::default();
    (limits.delivery_attempts, limits.parked) = (1, 1);
    let node = builder.limits(limits).data_dir("/data").start().await.expect("it starts");
    for &number in orders {
        node.send(OrderItem { parcel: "a".to_owned(), number }).await.expect("ordered");
    }
    node.host().sleep(MOMENT).await;
    node
}

async fn retry(node: &Node) {
    let letter = node
        .letters()
        .with_source("ship")
        .all()
        .await
        .expect("listed")
        .pop()
        .expect("a dead letter");
    node.letters().retry(&letter.id).await.expect("recorded");
    node.host().sleep(MOMENT).await;
}

#[test]
fn queued_events_of_the_former_type_stay_until_they_are_discarded() {
    catga_testkit::run(1, async |host| {
        let probe = DeliveryProbe::new(&host);
        probe.fail_only([1]);
        run(parcels(&probe, "node1", &["ship"]), &[1, 2, 3, 4, 5]).await.shutdown().await;
        run(parcels(&probe, "node1", &[]), &[6]).await.shutdown().await;
        let changed = || parcels(&probe, "node1", &[]).service(|_| Changed);
        let error = changed().data_dir("/data").start().await.expect_err("refused").to_string();
        assert!(error.contains(r#".retired_subscription("ship", "parcel.ordered")"#), "{error}");
        let node = run(changed().retired_subscription("ship", "parcel.ordered"), &[]).await;
        retry(&node).await;
        let letter = node
            .letters()
            .with_source("ship")
            .all()
            .await
            .expect("listed")
            .pop()
            .expect("it stays");
        assert!(letter.error.contains("no longer takes `parcel.ordered`"), "{letter:?}");
        node.letters().discard(&letter.id).await.expect("recorded");
        node.host().sleep(MOMENT).await;
        node.shutdown().await;
        retry(&run(parcels(&probe, "node1", &["ship"]), &[]).await).await;
        assert_eq!(probe.numbers("ship"), [1, 2, 3, 4, 5, 6]);
    });
}

#[test]
fn unpublished_events_of_the_former_type_become_dead_letters() {
    catga_testkit::run(2, async |host| {
        let (probe, broker) = (DeliveryProbe::new(&host), MemoryBroker::new());
        let outbox = || Outbox::new("ship", broker.topic("out")).event::<Shipped>();
        let with = |outbox| parcels(&probe, "node1", &[]).publish(outbox);
        broker.stop();
        run(with(outbox().event::<Ordered>()), &[1, 2]).await.shutdown().await;
        run(with(outbox()).retired_subscription("ship", "parcel.ordered"), &[3])
            .await
            .shutdown()
            .await;
        broker.resume();
        let letters = run(with(outbox()), &[4])
            .await
            .letters()
            .with_source("ship")
            .all()
            .await
            .expect("listed");
        assert_eq!(Vec::from_iter(letters.iter().map(|it| it.waiting)), [1]);
    });
}

#[test]
fn outbox_of_the_former_release_passes_no_event_of_an_added_type() {
    // An order follows each election. Only the node 1 publishes orders.
    let cases: [&[usize]; 3] = [&[1], &[0, 1], &[1, 0, 0, 1]];
    for leaders in cases {
        catga_testkit::run(3, async move |host| {
            let (cluster, probe) = (TestCluster::in_memory(&host), DeliveryProbe::new(&host));
            let topic = MemoryBroker::new().topic("out");
            let outbox = || Outbox::new("out", topic.clone()).event::<Shipped>();
            let start =
                |it, outbox| cluster.start(it, parcels(&probe, NAMES[it], &[]).publish(outbox));
            let older = start(0, outbox()).await;
            let newer = start(1, outbox().event::<Ordered>()).await;
            for (&leader, number) in leaders.iter().zip(1..) {
                cluster.log().elect(Some(leader));
                newer.host().sleep(MOMENT).await;
                older.send(OrderItem { parcel: "a".to_owned(), number }).await.expect("ordered");
                older.host().sleep(MOMENT).await;
            }
            assert_eq!(topic.messages().len(), leaders.len(), "{leaders:?}");
            assert_eq!(newer.health().findings, []);
        });
    }
}
