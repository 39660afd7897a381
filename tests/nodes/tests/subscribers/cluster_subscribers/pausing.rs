//! Paused cluster subscribers.

use std::time::Duration;

use catga::Limits;
use catga::prelude::*;
use catga::status::SubscriberState;
use catga_host::Host;
use catga_tests::shop::Parcel;

use crate::subscribers::cluster_subscribers::fixture::ParcelShop;

#[test]
fn subscriber_pauses_at_its_limits() {
    catga_testkit::run(12, async |host| {
        let mut limits = Limits::default();
        (limits.delivery_attempts, limits.dead_letters) = (1, 1);
        let shop = ParcelShop::start_with(&host, limits.clone(), &["ship"]).await;
        shop.probe.fail_only([1]);
        for (parcel, number) in [("a", 1), ("a", 2), ("a", 3), ("b", 4), ("a", 5)] {
            shop.order(0, parcel, number).await;
        }
        let is_paused =
            |shop: &ParcelShop, node: usize| match &shop.nodes[node].subscribers()[0].state {
                SubscriberState::Paused { error } => error.contains("retry or discard"),
                _ => false,
            };
        shop.cluster.wait_until("it pauses", || is_paused(&shop, 0)).await;
        host.sleep(Duration::from_secs(5)).await;
        assert_eq!(shop.probe.numbers("ship"), [1], "nothing passes");
        let degraded = shop.nodes[0].health().degraded;
        assert!(degraded.iter().any(|it| it.contains("it has 1 dead letters")), "{degraded:?}");
        // The next owner pauses too, and resuming has no effect.
        shop.cluster.log().elect(Some(1));
        shop.cluster.wait_until("it pauses", || is_paused(&shop, 1)).await;
        assert!(shop.nodes[1].resume_subscriber("ship"));
        host.sleep(Duration::from_secs(5)).await;
        assert!(is_paused(&shop, 1) && !is_paused(&shop, 0));
        shop.probe.fail_only([]);
        let letter = shop.letters("ship").await.remove(0);
        shop.retry(&letter).await;
        assert_eq!(shop.shipped_in_the_end(&host, 5).await, [1, 2, 3, 4, 5]);
        assert_eq!(shop.owner("ship").expect("owned").state, SubscriberState::Running);

        // Two dead letters fit into the queue, and one into its overflow.
        limits.dead_letters = 2;
        limits.sends = 1;
        let shop = ParcelShop::start_with(&host, limits, &["notify"]).await;
        shop.probe.fail_only([1, 2, 3, 4]);
        for number in 1..=5 {
            shop.order(0, "a", number).await;
        }
        shop.cluster.wait_until("it pauses", || is_paused(&shop, 0)).await;
        assert_eq!(shop.probe.numbers("notify"), [1, 2, 3]);
        let letter = shop.letters("notify").await.remove(1);
        let discarded = shop.nodes[0].letters().discard(&letter.id);
        discarded.await.expect("asked for");
        shop.cluster
            .wait_until("it goes on", || shop.probe.numbers("notify") == [1, 2, 3, 4])
            .await;
        shop.cluster.wait_until("it pauses", || is_paused(&shop, 0)).await;
    });
}

/// The same event in the format of another build.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "parcel.ordered", stream = Parcel, key = parcel)]
struct Ordered {
    parcel: String,
}

#[test]
fn undecodable_event_pauses_the_subscriber() {
    catga_testkit::run(13, async |host| {
        let shop = ParcelShop::start(&host, &["notify"]).await;
        shop.order(0, "a", 1).await;
        let otherwise = Ordered { parcel: "a".to_owned() };
        shop.nodes[0].publish(otherwise).await.expect("published");
        let is_paused = || match shop.owner("notify").map(|it| it.state) {
            Some(SubscriberState::Paused { error }) => error.contains("parcel.ordered"),
            _ => false,
        };
        shop.cluster.wait_until("it pauses", is_paused).await;
        assert_eq!(shop.letters("notify").await, []);
        shop.cluster.log().elect(Some(1));
        let next = || shop.nodes[1].subscribers()[0].is_owner && is_paused();
        shop.cluster.wait_until("the next owner pauses", next).await;
        assert!(!shop.nodes[2].resume_subscriber("notify"), "it is paused elsewhere");
        let told = |node: &Node| node.health().degraded.iter().any(|it| it.contains("`notify`"));
        assert_eq!(shop.nodes.each_ref().map(told), [false, true, false], "the owner tells it");
        shop.order(2, "a", 2).await;
        host.sleep(Duration::from_secs(5)).await;
        assert_eq!(shop.probe.numbers("notify"), [1], "it was recorded before it paused");
        assert!(shop.nodes[1].skip_event("notify"));
        shop.cluster.wait_until("it goes on", || shop.probe.numbers("notify") == [1, 2]).await;
        assert_eq!(shop.letters("notify").await.len(), 1, "the skipped event is kept");
    });
}
