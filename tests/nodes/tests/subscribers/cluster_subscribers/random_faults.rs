//! Subscribers under random faults.

use std::collections::BTreeSet;
use std::time::Duration;

use catga::Limits;
use catga::prelude::*;
use catga::read_models::ReadLevel;
use catga_host::Host;
use catga_tests::shared_log::UnknownAppend;
use catga_tests::shop::{GetParcelHistory, OrderItem};

use crate::subscribers::cluster_subscribers::fixture::ParcelShop;

/// Clients order at all nodes while leaders change, appends have unknown outcomes, and subscribers
/// are slow and fail. Each event is shipped once, in the order of its parcel, and notified at least once.
#[test]
fn each_event_takes_effect_once_under_random_faults() {
    for seed in 0..40 {
        let first = run_at_random(seed);
        if seed == 0 {
            assert_eq!(first, run_at_random(seed), "one seed gives one run");
        }
    }
}

fn run_at_random(seed: u64) -> (usize, usize, Duration) {
    const ORDERS: u64 = 90;
    catga_testkit::run(seed, async |host| {
        let mut limits = Limits::default();
        limits.delivery_attempts = 100;
        let shop = ParcelShop::start_with(&host, limits, &["ship", "notify"]).await;
        shop.probe.set_random_faults(true);
        let clients = (0..6).map(|client| {
            let (shop, host) = (&shop, &host);
            async move {
                for number in (0..ORDERS).filter(|number| number % 6 == client) {
                    let order = OrderItem { parcel: format!("p{}", number % 4), number };
                    let key = number.to_string();
                    let node = &shop.nodes[(host.random() % 3) as usize];
                    while node.send(order.clone()).key(key.as_str()).await.is_err() {}
                    host.sleep(Duration::from_millis(host.random() % 60)).await;
                }
            }
        });
        let nemesis = async {
            for _ in 0..25 {
                host.sleep(Duration::from_millis(host.random() % 80)).await;
                let node = (host.random() % 3) as usize;
                match host.random() % 7 {
                    0 => shop.cluster.log().elect(None),
                    4 if shop.cluster.log().leader().is_some() => {
                        let leader = shop.cluster.log().leader();
                        shop.cluster.log().elect(Some(node));
                        host.sleep(Duration::from_millis(host.random() % 100)).await;
                        shop.cluster.log().elect(leader);
                    }
                    1 => shop.cluster.isolate((node + 1) % 3),
                    2 => shop.cluster.log().set_lagging((node + 1) % 3, true),
                    3 => shop
                        .cluster
                        .log()
                        .set_unknown_appends(node, [UnknownAppend::Lost, UnknownAppend::Committed]),
                    _ => shop.cluster.log().elect(Some(node)),
                }
                if host.random().is_multiple_of(2) {
                    shop.cluster.heal();
                }
            }
            shop.cluster.heal();
            shop.cluster.log().elect(Some((host.random() % 3) as usize));
        };
        tokio::join!(futures_util::future::join_all(clients), nemesis);
        let mut shipped = shop.shipped_in_the_end(&host, ORDERS as usize).await;
        let asked = shop.nodes[0].ask(GetParcelHistory).level(ReadLevel::Linearizable);
        let mut ordered = asked.await.expect("a ledger").ordered;
        assert_eq!(ordered.len() as u64, ORDERS, "seed {seed}");
        // The sort is stable. An event that keeps failing lets other parcels pass.
        shipped.sort_by_key(|number| number % 4);
        ordered.sort_by_key(|number| number % 4);
        assert_eq!(shipped, ordered, "seed {seed}: each once, in order");
        assert_eq!(shop.probe.derived_max(), 1, "seed {seed}");
        let notified = || shop.probe.numbers("notify").into_iter().collect::<BTreeSet<_>>();
        let all = || notified().len() as u64 == ORDERS;
        shop.cluster.wait_until("each is notified of at least once", all).await;
        let deliveries = shop.probe.deliveries("notify").len();
        assert_eq!(shop.nodes[0].rolling_hash(), shop.nodes[2].rolling_hash(), "seed {seed}");
        (shop.cluster.log().entries(), deliveries, host.now())
    })
}
