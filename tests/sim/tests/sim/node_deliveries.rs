//! The check of what the subscribers of one node have got.

use catga::Position;
use catga::aggregates::StreamName;
use catga::history::Offset;
use catga::prelude::*;
use catga_sim::{FROM_NOW, FROM_START, Mode, NodeDeliveries, Trigger};

fn delivery(subscriber: &'static str, version: u64) -> Delivery {
    let position = Position { offset: Offset(version), ..Position::default() };
    let stream = StreamName::new("faulty", "sound");
    let meta = EventMeta::new(position, stream, version, Timestamp::default());
    Delivery::new(subscriber, Some(meta), 1)
}

#[test]
fn missing_and_repeated_events_are_reported() {
    let trigger = |nonce: &str| Trigger { nonce: nonce.to_owned(), mode: Mode::Behave };
    let done = [trigger("u1"), trigger("u2"), trigger("u3")];
    let mut deliveries = NodeDeliveries::default();
    for number in 1..=3 {
        assert!(deliveries.check(&done).is_err_and(|why| why.contains(&format!("u{number}"))));
        deliveries.deliver(&delivery(FROM_START, number), &format!("u{number}"));
    }
    assert_eq!(deliveries.check(&done), Ok(()), "the other subscriber has not started");
    deliveries.deliver(&delivery(FROM_NOW, 2), "u2");
    assert!(deliveries.check(&done).is_err_and(|why| why.contains(FROM_NOW)));
    deliveries.deliver(&delivery(FROM_NOW, 3), "u3");
    deliveries.deliver(&delivery(FROM_NOW, 3), "u3");
    assert_eq!(deliveries.check(&done), Ok(()), "repetitions after a crash are allowed");
    deliveries.stopped();
    deliveries.deliver(&delivery(FROM_START, 3), "u3");
    assert!(deliveries.check(&done).is_err_and(|why| why.contains("again")));
}
