//! An outage of what a subscriber calls, and events that it cannot process.

use std::time::Duration;

use catga::Limits;
use catga_host::Host;

use crate::subscribers::cluster_subscribers::fixture::ParcelShop;

const PARCELS: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];

async fn order_all(shop: &ParcelShop) {
    for (parcel, number) in PARCELS.into_iter().zip(1..) {
        shop.order(0, parcel, number).await;
    }
}

#[test]
fn outage_makes_three_dead_letters_that_are_delivered_when_it_is_over() {
    catga_testkit::run(21, async |host| {
        let shop = ParcelShop::start(&host, &["ship"]).await;
        shop.probe.fail_only([1, 2, 3, 4, 5, 6, 7, 8]);
        order_all(&shop).await;
        shop.wait_until_held("ship", 3, 0).await;
        host.sleep(Duration::from_secs(240)).await;
        let letters = shop.letters("ship").await;
        assert_eq!(letters.len(), 3, "{letters:?}");
        assert!(letters.iter().all(|letter| letter.cause() == "# cannot be handled"));
        shop.probe.fail_only([]);
        let mut shipped = shop.shipped_in_the_end(&host, 8).await;
        shipped.sort_unstable();
        assert_eq!(shipped, [1, 2, 3, 4, 5, 6, 7, 8]);
        assert_eq!(shop.letters("ship").await, []);
    });
}

#[test]
fn dead_letters_of_a_long_outage_are_delivered_after_a_failover() {
    catga_testkit::run(24, async |host| {
        let shop = ParcelShop::start(&host, &["ship"]).await;
        shop.probe.fail_only([1, 2, 3, 4, 5, 6, 7, 8]);
        order_all(&shop).await;
        host.sleep(Duration::from_secs(800)).await;
        let before = shop.nodes[0].position();
        host.sleep(Duration::from_secs(800)).await;
        let effects = shop.nodes[0].position().offset.0 - before.offset.0;
        assert!(effects < 8, "probes are not recorded: {effects}");
        shop.cluster.log().elect(Some(1));
        host.sleep(Duration::from_secs(800)).await;
        assert_eq!(shop.letters("ship").await.len(), 3);
        shop.probe.fail_only([]);
        let mut shipped = shop.shipped_in_the_end(&host, 8).await;
        shipped.sort_unstable();
        assert_eq!(shipped, [1, 2, 3, 4, 5, 6, 7, 8]);
        assert_eq!(shop.letters("ship").await, []);
    });
}

#[test]
fn dead_letters_are_delivered_after_an_outage_that_no_event_has_waited_for() {
    catga_testkit::run(25, async |host| {
        let shop = ParcelShop::start(&host, &["ship"]).await;
        shop.probe.fail_only([1, 2, 3]);
        for (parcel, number) in PARCELS.into_iter().zip(1..=3) {
            shop.order(0, parcel, number).await;
        }
        shop.wait_until_held("ship", 3, 0).await;
        shop.probe.fail_only([]);
        shop.order(0, "x", 4).await;
        assert_eq!(shop.shipped_in_the_end(&host, 4).await, [4, 1, 2, 3]);
    });
}

#[test]
fn next_owner_finds_the_end_of_an_outage_without_a_new_event() {
    catga_testkit::run(26, async |host| {
        let shop = ParcelShop::start(&host, &["ship"]).await;
        shop.probe.fail_only([1, 2, 3]);
        for (parcel, number) in PARCELS.into_iter().zip(1..=3) {
            shop.order(0, parcel, number).await;
        }
        shop.wait_until_held("ship", 3, 0).await;
        shop.cluster.log().elect(Some(1));
        shop.probe.fail_only([]);
        assert_eq!(shop.shipped_in_the_end(&host, 3).await, [1, 2, 3]);
    });
}

#[test]
fn bad_events_of_one_cause_hold_up_no_other_stream_and_become_dead_letters() {
    catga_testkit::run(22, async |host| {
        let shop = ParcelShop::start_with(&host, Limits::default(), &["ship"]).await;
        shop.probe.fail_only([1, 2, 3, 4, 5, 6]);
        order_all(&shop).await;
        host.sleep(Duration::from_secs(5)).await;
        assert_eq!(shop.shipped().await, [7, 8]);
        host.sleep(Duration::from_secs(300)).await;
        assert_eq!(shop.letters("ship").await.len(), 6);
    });
}

#[test]
fn dead_letter_that_an_operator_discards_ends_the_wait_for_it() {
    catga_testkit::run(23, async |host| {
        let shop = ParcelShop::start(&host, &["ship"]).await;
        shop.probe.fail_only([1, 2, 3]);
        order_all(&shop).await;
        shop.wait_until_held("ship", 3, 0).await;
        for letter in shop.letters("ship").await {
            let discarded = shop.nodes[1].letters().force_discard(&letter.id).await;
            discarded.expect("it is there");
        }
        assert_eq!(shop.shipped_in_the_end(&host, 5).await, [4, 5, 6, 7, 8]);
        assert_eq!(shop.letters("ship").await, []);
    });
}
