//! Cursors of subscribers: their cost, and what survives a restart.

use std::time::Duration;

use catga::Limits;
use catga::prelude::*;
use catga_host::Host;
use catga_testkit::Wait;
use catga_tests::shared_log::UnknownAppend;
use catga_tests::shop::{DeliveryProbe, GetParcelHistory, OrderItem, parcels};

use crate::subscribers::cluster_subscribers::fixture::ParcelShop;

#[test]
fn effect_with_unknown_outcome_counts_once() {
    catga_testkit::run(3, async |host| {
        let shop = ParcelShop::start(&host, &["ship"]).await;
        for (number, doubt) in (1..).zip([UnknownAppend::Committed, UnknownAppend::Lost]) {
            shop.probe.block("node1", number);
            shop.order(0, "a", number).await;
            let delivered = || shop.probe.numbers("ship").contains(&number);
            shop.cluster.wait_until("it is delivered", delivered).await;
            shop.cluster.log().set_unknown_appends(0, [doubt]);
            shop.probe.release();
            let all: Vec<_> = (1..=number).collect();
            assert_eq!(shop.shipped_in_the_end(&host, all.len()).await, all);
        }
        assert_eq!(shop.probe.numbers("ship"), [1, 2, 2], "what was lost came again");
    });
}

#[test]
fn cursor_updates_are_batched() {
    catga_testkit::run(4, async |host| {
        let shop = ParcelShop::start(&host, &["notify"]).await;
        let before = shop.nodes[0].position().offset.0;
        for number in 0..300 {
            shop.order(0, "a", number).await;
        }
        let all: Vec<_> = (0..300).collect();
        shop.cluster.wait_until("all are delivered", || shop.probe.numbers("notify") == all).await;
        host.sleep(Duration::from_secs(5)).await;
        let effects = shop.nodes[0].position().offset.0 - before - 300;
        assert!((1..=300 / 64 + 1).contains(&effects), "{effects} for 300 events");

        let shop = ParcelShop::start(&host, &["ship"]).await;
        let before = shop.nodes[0].position().offset.0;
        for number in 0..50 {
            shop.order(0, "a", number).await;
        }
        shop.shipped_in_the_end(&host, 50).await;
        assert_eq!(shop.nodes[0].position().offset.0 - before, 100, "the cursor moves with each");
        // An empty transaction costs no effect of its own.
        shop.probe.set_silent(true);
        for number in 50..100 {
            shop.order(0, "a", number).await;
        }
        shop.cluster.wait_until("all are seen", || shop.probe.numbers("ship").len() == 100).await;
        host.sleep(Duration::from_secs(5)).await;
        let effects = shop.nodes[0].position().offset.0 - before - 150;
        assert!((1..=2).contains(&effects), "{effects} for 50 events");
    });
}

#[test]
fn only_the_last_batch_is_repeated_after_a_failover() {
    catga_testkit::run(5, async |host| {
        let shop = ParcelShop::start(&host, &["notify"]).await;
        for number in 1..=3 {
            shop.order(0, "a", number).await;
        }
        shop.cluster.wait_until("all came", || shop.probe.numbers("notify").len() == 3).await;
        shop.cluster.log().elect(Some(1));
        shop.cluster.wait_until("all come again", || shop.probe.numbers("notify").len() == 6).await;
        assert_eq!(shop.probe.numbers("notify"), [1, 2, 3, 1, 2, 3], "in order");
        // The cursor is recorded meanwhile.
        host.sleep(Duration::from_secs(2)).await;
        shop.cluster.log().elect(Some(0));
        shop.order(2, "a", 4).await;
        shop.cluster.wait_until("it came", || shop.probe.numbers("notify").len() == 7).await;
        // The owner shuts down before it has recorded the cursor.
        assert!(shop.nodes[0].shutdown().await);
        shop.order(2, "a", 5).await;
        shop.cluster.wait_until("it came", || shop.probe.numbers("notify").contains(&5)).await;
        host.sleep(Duration::from_secs(5)).await;
        assert_eq!(shop.probe.numbers("notify"), [1, 2, 3, 1, 2, 3, 4, 5]);
        assert_eq!(shop.probe.nodes("notify").into_iter().collect::<Vec<_>>(), ["node1", "node2"]);
    });
}

#[test]
fn cursor_and_parked_events_survive_a_restart() {
    catga_testkit::run(8, async |host| {
        let probe = DeliveryProbe::new(&host);
        let start = async || {
            let mut limits = Limits::default();
            limits.delivery_attempts = 2;
            let builder = parcels(&probe, "node1", &["ship", "notify"]).limits(limits);
            builder.data_dir("/data/node1").start().await.expect("a node on disk starts")
        };
        let node = start().await;
        probe.fail_only([1]);
        for number in 1..=4 {
            let parcel = if number < 3 { "a" } else { "b" };
            node.send(OrderItem { parcel: parcel.to_owned(), number }).await.expect("ordered");
        }
        Wait::secs(600).until("all came", || probe.numbers("notify").ends_with(&[2, 3, 4])).await;
        Wait::secs(600).until("all came", || probe.numbers("ship").ends_with(&[3, 4])).await;
        node.shutdown().await;
        let node = start().await;
        probe.fail_only([]);
        let letters = node.letters().with_source("ship").all().await.expect("listed");
        assert_eq!((letters.len(), letters[0].attempts, letters[0].waiting), (1, 2, 1));
        let letter = &letters[0];
        node.letters().retry(&letter.id).await.expect("asked for");
        Wait::secs(600).until("all came", || probe.numbers("ship").ends_with(&[1, 2])).await;
        host.sleep(Duration::from_secs(5)).await;
        assert_eq!(probe.numbers("ship"), [1, 1, 3, 4, 1, 2]);
        assert_eq!(probe.numbers("notify"), [1, 1, 2, 3, 4]);
        assert_eq!(node.ask(GetParcelHistory).await.expect("a ledger").shipped, [3, 4, 1, 2]);
        assert_eq!(node.letters().with_source("notify").all().await.expect("listed").len(), 1);
    });
}
