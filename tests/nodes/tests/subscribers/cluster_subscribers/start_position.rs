//! Start positions of new subscribers.

use std::time::Duration;

use catga::errors::StartFault;
use catga::plumbing::Each;
use catga::prelude::*;
use catga::subscribers::{Subscriber, SubscriberError};
use catga_host::Host;
use catga_tests::shop::{DeliveryProbe, OrderItem, parcels};
use catga_tests::{NAMES, TestCluster};

#[test]
fn start_position_survives_a_failover() {
    catga_testkit::run(7, async |host| {
        let (cluster, probe) = (TestCluster::in_memory(&host), DeliveryProbe::new(&host));
        let start =
            |it, subscribers: &[&str]| cluster.start(it, parcels(&probe, NAMES[it], subscribers));
        let order = |number| OrderItem { parcel: "a".to_owned(), number };
        let before = start(0, &[]).await;
        before.send(order(1)).await.expect("ordered");
        before.shutdown().await;
        cluster.log().elect(Some(0));
        let first = start(0, &["notify", "late"]).await;
        // A node counts as the owner only once the cursor is in the journal.
        let owned = first.subscribers().iter().filter(|status| status.is_owner).count();
        assert_eq!(owned, 2, "the cursors are recorded at the start");
        first.send(order(2)).await.expect("ordered");
        // The first owner dies before it moves a cursor.
        cluster.log().elect(None);
        drop(first);
        let elect = async {
            host.sleep(Duration::from_secs(1)).await;
            cluster.log().elect(Some(1));
        };
        let (second, ()) = tokio::join!(start(1, &["notify", "late"]), elect);
        second.send(order(3)).await.expect("ordered");
        cluster.wait_until("all came", || probe.numbers("late").ends_with(&[2, 3])).await;
        cluster.wait_until("all came", || probe.numbers("notify").ends_with(&[1, 2, 3])).await;
        assert!(!probe.numbers("late").contains(&1));
    });
}

/// As in a rolling upgrade: the leader does not know the subscriber yet.
#[test]
fn subscriber_from_now_starts_when_its_first_owner_started() {
    catga_testkit::run(14, async |host| {
        let (cluster, probe) = (TestCluster::in_memory(&host), DeliveryProbe::new(&host));
        let start =
            |it, subscribers: &[&str]| cluster.start(it, parcels(&probe, NAMES[it], subscribers));
        let order = |number| OrderItem { parcel: "a".to_owned(), number };
        let older = start(0, &[]).await;
        older.send(order(1)).await.expect("ordered");
        let newer = start(1, &["late"]).await;
        newer.send(order(2)).await.expect("ordered");
        cluster.log().elect(Some(1));
        newer.send(order(3)).await.expect("ordered");
        cluster.wait_until("all came", || probe.numbers("late") == [2, 3]).await;
    });
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "parcel.weighed", ephemeral)]
struct Weighed;

struct Scales;

impl Subscriber for Scales {
    type Event = Weighed;
    type Scope = catga::plumbing::Durable;
    const NAME: &'static str = "scales";
    const EACH: Each = Each::Cluster;

    async fn deliver(&self, _: &Weighed, _: &Delivery, _: &mut Tx) -> Result<(), SubscriberError> {
        Ok(())
    }
}

#[tokio::test]
async fn cluster_subscriber_of_an_ephemeral_event_fails_the_start() {
    let error = Catga::builder().subscriber(Scales).start().await.expect_err("it does not fit");
    let expected = StartFault::EphemeralInCluster { name: "scales", event: "parcel.weighed" };
    assert_eq!(error.faults(), [expected]);
}
