//! Ownership of cluster subscribers.

use std::time::Duration;

use catga::plumbing::Each;
use catga::status::SubscriberState;
use catga_host::Host;
use catga_tests::shop::GetParcelHistory;

use crate::subscribers::cluster_subscribers::fixture::ParcelShop;

#[test]
fn only_the_leader_delivers() {
    catga_testkit::run(1, async |host| {
        host.set_wall(catga_testkit::time("2027-03-04T05:06:07Z"));
        let shop = ParcelShop::start(&host, &["ship"]).await;
        shop.order(1, "a", 1).await;
        assert_eq!(shop.shipped_in_the_end(&host, 1).await, [1]);
        let [first, second, _] = shop.nodes.each_ref().map(|node| node.subscribers().remove(0));
        assert_eq!((first.each, first.is_owner), (Each::Cluster, true));
        assert_eq!((second.is_owner, second.state), (false, SubscriberState::Idle));
        // The transaction of a delivery that ends minutes later has the time of the event.
        shop.probe.block("node1", 2);
        shop.order(1, "a", 2).await;
        host.sleep(Duration::from_secs(240)).await;
        shop.probe.release();
        shop.cluster.log().elect(Some(1));
        shop.order(0, "a", 3).await;
        assert_eq!(shop.shipped_in_the_end(&host, 3).await, [1, 2, 3]);
        let ledger = shop.nodes[0].ask(GetParcelHistory).await.expect("a ledger");
        assert!(ledger.at[1] < catga_testkit::time("2027-03-04T05:07:00Z"), "{:?}", ledger.at);
        assert_eq!(shop.probe.derived_max(), 1, "each attempt derives the same");
        assert!(
            shop.nodes[1].subscribers()[0].is_owner && !shop.nodes[0].subscribers()[0].is_owner
        );
    });
}

/// It leads again when it ends, so that only the cursor's record prevents the effect.
#[test]
fn late_delivery_of_a_deposed_owner_has_no_effect() {
    catga_testkit::run(2, async |host| {
        let shop = ParcelShop::start(&host, &["ship"]).await;
        shop.probe.block("node1", 1);
        shop.order(0, "a", 1).await;
        shop.cluster.wait_until("it is delivered", || !shop.probe.numbers("ship").is_empty()).await;
        shop.cluster.log().elect(Some(1));
        assert_eq!(shop.shipped_in_the_end(&host, 1).await, [1], "by the next owner");
        shop.cluster.log().elect(Some(0));
        let entries = shop.cluster.log().entries();
        shop.probe.release();
        host.sleep(Duration::from_secs(5)).await;
        assert!(shop.cluster.log().entries() > entries, "it was proposed");
        assert_eq!(shop.shipped().await, [1]);
        shop.order(2, "a", 2).await;
        assert_eq!(shop.shipped_in_the_end(&host, 2).await, [1, 2]);
        let last = shop.probe.deliveries("ship").pop().expect("delivered");
        assert_eq!((last.node, last.number), ("node1", 2), "it owns it again");
    });
}

#[test]
fn isolated_owner_does_not_repeat_deliveries() {
    catga_testkit::run(15, async |host| {
        let shop = ParcelShop::start(&host, &["notify"]).await;
        shop.order(0, "a", 1).await;
        shop.cluster.wait_until("it came", || shop.probe.numbers("notify") == [1]).await;
        shop.cluster.isolate(0);
        // It cannot record the cursor, and still believes that it leads.
        let told =
            || matches!(shop.nodes[0].subscribers()[0].state, SubscriberState::Retrying { .. });
        shop.cluster.wait_until("it is told in the status", told).await;
        host.sleep(Duration::from_secs(60)).await;
        assert_eq!(shop.probe.numbers("notify"), [1]);
        shop.cluster.log().elect(Some(1));
        shop.cluster
            .wait_until("the next one has it", || shop.probe.numbers("notify") == [1, 1])
            .await;
        shop.cluster.heal();
        shop.order(0, "a", 2).await;
        shop.cluster.wait_until("it goes on", || shop.probe.numbers("notify") == [1, 1, 2]).await;
    });
}

#[test]
fn shutdown_completes_the_current_delivery() {
    catga_testkit::run(6, async |host| {
        let shop = ParcelShop::start(&host, &["ship"]).await;
        shop.probe.block("node1", 1);
        shop.order(0, "a", 1).await;
        shop.order(0, "a", 2).await;
        shop.cluster.wait_until("it is delivered", || !shop.probe.numbers("ship").is_empty()).await;
        let release = async {
            host.sleep(Duration::from_secs(3)).await;
            shop.probe.release();
        };
        let (drained, ()) = tokio::join!(shop.nodes[0].shutdown(), release);
        assert!(drained);
        assert_eq!(shop.shipped_in_the_end(&host, 2).await, [1, 2]);
        assert_eq!(shop.probe.numbers("ship"), [1, 2], "the first was not delivered again");
        assert_eq!(shop.probe.deliveries("ship")[1].node, "node2");
    });
}
