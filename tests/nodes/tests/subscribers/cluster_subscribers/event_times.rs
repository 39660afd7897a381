//! The times of the events that subscribers record, and searches by time.

use catga::history::{At, StateError};
use catga::prelude::*;
use catga_testkit::{Wait, time};
use catga_tests::shop::{DeliveryProbe, OrderItem, Shipment, parcels};

#[test]
fn late_delivery_records_events_with_the_present_time() {
    catga_testkit::run(41, async |host| {
        let probe = DeliveryProbe::new(&host);
        let start = async |subscribers| {
            parcels(&probe, "node1", subscribers).data_dir("/data").start().await.expect("starts")
        };
        host.set_wall(time("2027-03-01T00:00:00Z"));
        let node = start(&[]).await;
        node.send(OrderItem { parcel: "a".to_owned(), number: 1 }).await.expect("ordered");
        node.shutdown().await;
        host.set_wall(time("2027-04-01T00:00:00Z"));
        let node = start(&["ship"]).await;
        let is_done = || node.subscribers()[0].cursor == node.position().offset;
        Wait::secs(60).until("it is shipped", is_done).await;
        let between = time("2027-03-15T00:00:00Z");
        let page = node.events().since(between).page(10).await.expect("read");
        assert_eq!(page.events.len(), 1);
        let state = node.state::<Shipment>(&1_u64).at(At::Time(between)).await;
        assert!(matches!(state, Err(StateError::BeforeFirst { .. })), "{state:?}");
    });
}

#[test]
fn since_finds_events_before_older_ones() {
    catga_testkit::run(42, async |host| {
        let node: Node =
            parcels(&DeliveryProbe::new(&host), "node1", &[]).start().await.expect("starts");
        for (wall, count) in [("2027-04-01T00:00:00Z", 3), ("2027-03-01T00:00:00Z", 20)] {
            host.set_wall(time(wall));
            for number in 0..count {
                node.send(OrderItem { parcel: "a".to_owned(), number }).await.expect("ordered");
            }
        }
        let since = node.events().since(time("2027-03-15T00:00:00Z"));
        let of_stream = since.clone().stream::<catga_tests::shop::Parcel>("a");
        for events in [since.clone().backwards(), since, of_stream.clone().backwards(), of_stream] {
            assert_eq!(events.page(5).await.expect("read").events.len(), 3, "{events:?}");
        }
    });
}
