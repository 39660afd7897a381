//! Many events behind one dead letter.

use std::time::Duration;

use catga::Limits;
use catga::prelude::*;
use catga_host::Host;
use catga_tests::shop::{DeliveryProbe, OrderItem, parcels};

use crate::subscribers::cluster_subscribers::fixture::ParcelShop;

const MOMENT: Duration = Duration::from_secs(5);

fn limits(parked: usize) -> Limits {
    let mut limits = Limits::default();
    (limits.delivery_attempts, limits.parked) = (1, parked);
    limits
}

/// Orders the items, and lets the subscribers process them.
async fn order(node: &Node, parcel: &str, numbers: impl IntoIterator<Item = u64>) {
    for number in numbers {
        node.send(OrderItem { parcel: parcel.to_owned(), number }).await.expect("ordered");
    }
    node.host().sleep(MOMENT).await;
}

#[test]
fn any_number_of_events_wait_behind_a_dead_letter_and_stop_no_other_stream() {
    catga_testkit::run(61, async |host| {
        let shop = ParcelShop::start_with(&host, limits(2), &["ship"]).await;
        shop.probe.fail_only([1, 200]);
        order(&shop.nodes[0], "a", 1..=300).await;
        shop.cluster.log().elect(Some(1));
        order(&shop.nodes[1], "a", 301..=600).await;
        order(&shop.nodes[1], "b", [0]).await;
        assert_eq!(shop.shipped().await, [0]);
        assert_eq!(shop.letters("ship").await[0].waiting, 599);
        shop.probe.fail_only([200]);
        shop.retry(&shop.letters("ship").await[0]).await;
        shop.wait_until_held("ship", 1, 400).await;
        shop.cluster.log().elect(Some(2));
        shop.probe.fail_only([]);
        shop.probe.block("node3", 201);
        shop.retry(&shop.letters("ship").await[0]).await;
        order(&shop.nodes[2], "a", [601]).await;
        order(&shop.nodes[2], "b", [999]).await;
        shop.probe.release();
        let mut shipped = shop.shipped_in_the_end(&host, 603).await;
        assert!(shipped[..500].contains(&999), "released events alternate with new ones");
        shipped.retain(|number| *number != 999);
        assert_eq!(shipped, Vec::from_iter(0..=601));
    });
}

#[test]
fn successor_gets_the_waiting_events_that_it_has_not_processed() {
    catga_testkit::run(62, async |host| {
        let probe = DeliveryProbe::new(&host);
        let start = async |subscribers: &[&str]| {
            let builder = parcels(&probe, "node1", subscribers).limits(limits(1));
            builder.data_dir("/data").start().await.expect("it starts")
        };
        probe.fail_only([1]);
        for (subscribers, numbers) in [(&["ship"][..], 1..=5), (&["ship", "late"], 6..=8)] {
            let node = start(subscribers).await;
            order(&node, "a", numbers).await;
            node.shutdown().await;
        }
        let node = start(&["late"]).await;
        node.hand_over_subscriber("ship", "late").await.expect("recorded");
        host.sleep(MOMENT).await;
        order(&node, "a", 9..=11).await;
        let letter = node.letters().with_source("late").all().await.expect("listed").remove(0);
        assert_eq!(letter.waiting, 7);
        node.letters().discard(&letter.id).await.expect("recorded");
        host.sleep(MOMENT).await;
        assert_eq!(probe.numbers("late"), [6, 7, 8, 2, 3, 4, 5, 9, 10, 11]);
    });
}
