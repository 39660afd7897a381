//! Dead letters of cluster subscribers.

use std::time::Duration;

use catga::FaultCode;
use catga_host::Host;

use crate::subscribers::cluster_subscribers::fixture::ParcelShop;

#[test]
fn dead_letter_parks_later_events_of_its_stream() {
    catga_testkit::run(9, async |host| {
        host.set_wall(catga_testkit::time("2027-03-04T05:06:07Z"));
        let shop = ParcelShop::start(&host, &["ship"]).await;
        shop.probe.fail_only([1]);
        for (parcel, number) in [("a", 1), ("a", 2), ("b", 3), ("a", 4)] {
            shop.order(0, parcel, number).await;
        }
        assert_eq!(shop.shipped_in_the_end(&host, 1).await, [3]);
        shop.wait_until_held("ship", 1, 2).await;
        let letter = shop.letters("ship").await.remove(0);
        let stream = letter.stream.as_ref().expect("of an event").as_str();
        assert_eq!((letter.message.as_str(), stream), ("parcel.ordered", "parcel/a"));
        assert_eq!((letter.attempts, letter.waiting, letter.index), (3, 2, 0));
        assert_eq!(letter.error, "1 cannot be handled");
        let at = letter.at.expect("of an event").to_string();
        assert!(at.starts_with("2027-03-04T05:06:0"), "{at}");
        let degraded = shop.nodes[0].health().degraded;
        assert!(degraded[0].contains("`ship` has 1 dead letters"), "{degraded:?}");
        let metrics = shop.nodes[0].metrics_text();
        for line in [
            "catga_subscriber_dead_letters{name=\"ship\"} 1",
            "catga_subscriber_parked{name=\"ship\"} 2",
            "catga_subscriber_owned{name=\"ship\"} 1",
        ] {
            assert!(metrics.contains(line), "{line}");
        }
        assert!(shop.nodes[1].metrics_text().contains("subscriber_owned{name=\"ship\"} 0"));
        // A retry that fails, with a long error.
        shop.probe.set_error_detail("!".repeat(5000) + "the root cause");
        shop.retry(&letter).await;
        let tried = || shop.probe.deliveries("ship").last().map(|it| it.attempt) == Some(6);
        shop.cluster.wait_until("it is tried again", tried).await;
        host.sleep(Duration::from_secs(2)).await;
        assert_eq!(shop.letters("ship").await[0].attempts, 6);
        let kept = shop.letters("ship").await[0].error.chars().count();
        assert!((400..=500).contains(&kept), "{kept}");
        assert!(shop.letters("ship").await[0].error.contains("!the root cause"));
        // A new owner does not repeat the retry.
        shop.cluster.log().elect(Some(1));
        host.sleep(Duration::from_secs(5)).await;
        assert_eq!(shop.letters("ship").await[0].attempts, 6);
        shop.cluster.log().elect(Some(0));
        // A retry that succeeds, while another event arrives.
        shop.probe.fail_only([]);
        shop.retry(&letter).await;
        shop.order(1, "a", 5).await;
        assert_eq!(shop.shipped_in_the_end(&host, 5).await, [3, 1, 2, 4, 5]);
        assert_eq!(shop.letters("ship").await, []);
        assert_eq!(shop.probe.derived_max(), 1, "a retry derives the same, too");
        shop.assert_recovered(0);
    });
}

#[test]
fn requested_retry_survives_a_failover() {
    catga_testkit::run(10, async |host| {
        let shop = ParcelShop::start(&host, &["ship"]).await;
        shop.probe.fail_only([1, 2]);
        for number in 1..=3 {
            shop.order(0, "a", number).await;
        }
        shop.wait_until_held("ship", 1, 2).await;
        host.sleep(Duration::from_secs(2)).await;
        let letter = shop.letters("ship").await.remove(0);
        shop.retry(&letter).await;
        let tried = || shop.probe.deliveries("ship").last().map(|it| it.attempt) == Some(4);
        shop.cluster.wait_until("it is tried again", tried).await;
        // The owner is deposed between two attempts. Then the parked event fails.
        shop.cluster.log().elect(Some(1));
        shop.probe.fail_only([2]);
        assert_eq!(shop.shipped_in_the_end(&host, 1).await, [1]);
        shop.wait_until_held("ship", 1, 1).await;
        let letter = shop.letters("ship").await.remove(0);
        assert_eq!((letter.error.as_str(), letter.waiting), ("2 cannot be handled", 1));
        // A discard is retried without a leader, and is idempotent.
        let discard = || shop.nodes[0].letters().discard(&letter.id);
        discard().await.expect("asked for");
        shop.cluster.log().elect(Some(2));
        assert_eq!(shop.shipped_in_the_end(&host, 2).await, [1, 3]);
        discard().await.expect("it is none any more");
        let unknown = shop.nodes[0]
            .letters()
            .with_source("no-such")
            .all()
            .await
            .expect_err("no such subscriber");
        assert_eq!(unknown.code(), FaultCode::InvalidMessage);
    });
}

#[test]
fn policy_pass_does_not_park_events() {
    catga_testkit::run(11, async |host| {
        let shop = ParcelShop::start(&host, &["notify"]).await;
        shop.probe.fail_only([1]);
        for number in 1..=3 {
            shop.order(0, "a", number).await;
        }
        shop.cluster
            .wait_until("all came", || shop.probe.numbers("notify") == [1, 1, 1, 2, 3])
            .await;
        shop.wait_until_held("notify", 1, 0).await;
        shop.probe.fail_only([]);
        let letter = shop.letters("notify").await.remove(0);
        shop.retry(&letter).await;
        shop.wait_until_held("notify", 0, 0).await;
        assert_eq!(shop.probe.numbers("notify"), [1, 1, 1, 2, 3, 1]);
        assert_eq!(shop.letters("notify").await, [], "which is recorded at once");
    });
}

#[test]
fn long_queue_is_read_on_every_node_and_by_the_next_owner() {
    catga_testkit::run(14, async |host| {
        let shop = ParcelShop::start(&host, &["ship"]).await;
        shop.probe.fail_only([1]);
        for number in 1..=100 {
            shop.order(0, "a", number).await;
            host.sleep(Duration::from_millis(1100)).await;
            let parked = shop.letters("ship").await[0].waiting;
            assert_eq!(parked as u64, number - 1);
            if number % 45 == 0 {
                shop.cluster.log().elect(Some(number as usize / 45));
            }
        }
        shop.probe.fail_only([]);
        shop.retry(&shop.letters("ship").await[0]).await;
        assert_eq!(shop.shipped_in_the_end(&host, 100).await, Vec::from_iter(1..=100));
        assert_eq!(shop.letters("ship").await, []);
    });
}
