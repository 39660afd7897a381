//! Handlers behave as on a node, and checks accept the right results.

use std::collections::HashMap;
use std::time::Duration;

use catga::FaultCode;
use catga::aggregates::{Condition, StreamName};
use catga::history::Offset;
use catga::prelude::*;
use catga_testkit::{events, given, time};

use crate::orders::*;

#[test]
fn an_aggregate_folds_only_its_own_stream() {
    let past = given()
        .at(time("2026-11-21T09:30:00Z"))
        .event(created(1, "ann"))
        .later(Duration::from_secs(60))
        .events(events![created(2, "bob"), cancelled(1, "twice")]);
    let order = past.state::<Order>(&order_id(1)).expect("created");
    assert_eq!(order.created_at, time("2026-11-21T09:30:00Z"));
    assert_eq!(order.status, Status::Cancelled);
    let other = past.state::<Order>(&order_id(2)).expect("created");
    assert_eq!(other.created_at, time("2026-11-21T09:31:00Z"));
    assert_eq!(other.status, Status::Created);
    assert_eq!(past.state::<Order>(&order_id(3)), None);
}

#[test]
fn a_projection_folds_events_of_all_streams() {
    let past = given()
        .events([created(1, "ann"), created(2, "ann"), created(3, "ann")])
        .event(cancelled(2, "twice"));
    let of_ann = |book: &OrderBook| book.open_orders("ann");
    let found = of_ann(&past.projection::<OrderBook>());
    assert_eq!(found, [order_id(1), order_id(3)]);
    assert_eq!(past.view::<OrderBook>().read(of_ann).as_ref(), Ok(&found));
    let queries = BookQueries { book: past.view() };
    past.when(&queries, GetOpenOrders { customer: "ann".into() }).then_reply(found).then_nothing();
}

#[test]
fn a_command_reads_earlier_events_and_records_new_ones() {
    let past = given().event(created(7, "ann"));
    let then = past.when(&OrderCommands, cancel(7));
    let conditions = [Condition::StreamAt { stream: stream(7), version: 1 }];
    let reply = then
        .then_events([cancelled(7, "twice")])
        .then_conditions(conditions)
        .then_conflicts_with([cancelled(7, "first")])
        .then_counts_despite(events![created(8, "ann")])
        .into_reply();
    assert_eq!(reply.status, Status::Cancelled);
}

fn stream(number: u128) -> StreamName {
    StreamName::of::<Order>(&order_id(number))
}

#[test]
fn a_rejection_records_no_events_but_has_conditions() {
    let past = given().events(events![created(7, "ann"), cancelled(7, "first")]);
    past.when(&OrderCommands, cancel(7))
        .then_rejected(OrderError::AlreadyCancelled(order_id(7)))
        .then_rejected_as("order.cancelled")
        .then_nothing()
        .then_conditions([Condition::StreamAt { stream: stream(7), version: 2 }]);
    past.when(&OrderCommands, cancel(8))
        .then_rejected(OrderError::NotFound(order_id(8)))
        .then_conflicts_with([created(8, "eve")]);
}

#[test]
fn a_required_tag_conflicts_only_with_its_events() {
    let past = given().event(created(1, "bob"));
    let tag = Tag::new("customer_id", "ann");
    let create_only = past.when_calling(async |tx| {
        tx.require(Tag::new("customer_id", "ann"));
        let created = OrderCreated { order_id: tx.new_id(), ..created(0, "ann") };
        Answer::<Order>::Ok(tx.create(created)?.into_state())
    });
    create_only
        .then_conditions([
            Condition::StreamAbsent { stream: StreamName::of::<Order>(&past.new_id::<OrderId>(0)) },
            Condition::TagQuiet { tag, after: Offset(1) },
        ])
        .then_conflicts_with([created(2, "ann")])
        .then_counts_despite([created(2, "bob")]);
}

#[test]
fn the_test_determines_ids_and_the_time() {
    let past = given().at(time("2026-11-21T09:30:00Z"));
    let id = past.new_id(0);
    let order = past
        .when(&OrderCommands, create("ann"))
        .then_events([OrderCreated { order_id: id, ..created(0, "ann") }])
        .into_reply();
    assert_eq!((order.order_id, order.created_at), (id, time("2026-11-21T09:30:00Z")));
    let again = past.when(&OrderCommands, create("ann"));
    assert_eq!(again.event::<OrderCreated>().order_id, id, "every attempt sees the same id");
}

#[test]
fn a_later_command_sees_the_events_of_an_earlier_one() {
    let start = given();
    let story = start.when(&OrderCommands, create("ann"));
    let id = story.event::<OrderCreated>().order_id;
    let past = story.and();
    let cancel = || CancelOrder { order_id: id, ..cancel(0) };
    let past = past.when(&OrderCommands, cancel()).and();
    past.when(&OrderCommands, cancel()).then_rejected(OrderError::AlreadyCancelled(id));
    assert_ne!(past.new_id::<OrderId>(0), id, "the next command has ids of its own");
}

#[test]
fn a_call_that_a_node_would_reject_is_a_fault() {
    let past = given().event(created(7, "ann"));
    past.when(&OrderCommands, create("")).then_fault(FaultCode::InvalidMessage).then_nothing();
    let import = |number| {
        past.when_calling(async move |tx| {
            tx.create(created(number, "imported"))?;
            Answer::<()>::Ok(())
        })
    };
    // The function creates a stream that exists.
    import(7).then_fault(FaultCode::StreamExists).then_nothing();
    import(8).then_reply(()).then_events([created(8, "imported")]);
}

#[test]
fn an_event_for_another_stream_than_the_loaded_one_is_a_fault() {
    let past = given().event(created(7, "ann"));
    past.when_calling(async |tx| {
        let mut order =
            tx.load::<Order>(&order_id(7)).await?.ok_or(OrderError::NotFound(order_id(7)))?;
        order.emit(cancelled(8, "mistaken"));
        Answer::<(), OrderError>::Ok(())
    })
    .then_fault(FaultCode::Internal)
    .then_nothing();
}

#[test]
fn a_function_gets_the_context_of_the_call() {
    let past = given().principal("ann").tenant("acme").correlation("c-1");
    past.when_calling(async |tx| {
        let context = tx.context();
        let parts = [&context.principal, &context.tenant, &context.correlation];
        Answer::<Vec<_>>::Ok(parts.map(|part| part.as_deref().unwrap_or("?").to_owned()).into())
    })
    .then_reply(vec!["ann".into(), "acme".into(), "c-1".into()]);
}

#[test]
fn timers_of_a_handler_are_virtual() {
    let start = std::time::Instant::now();
    given()
        .when_calling(async |_tx| {
            tokio::time::sleep(Duration::from_secs(3600)).await;
            tokio::task::yield_now().await;
            Answer::<u8>::Ok(1)
        })
        .then_reply(1);
    assert!(start.elapsed() < Duration::from_secs(600));
}

struct Counts;

impl catga::Stream for Counts {
    const CATEGORY: &'static str = "counts";
}

/// Has a map whose iteration order is random.
#[derive(Event, Clone, Serialize, Deserialize)]
#[event(name = "order.counted", stream = Counts, key = id)]
struct OrderCounted {
    id: OrderId,
    by_product: HashMap<String, u32>,
}

#[test]
fn the_order_of_a_map_does_not_matter() {
    // Each map has another order.
    let counted = || {
        let by_product = (0..50).map(|number| (format!("p{number}"), number)).collect();
        OrderCounted { id: order_id(7), by_product }
    };
    given()
        .when_calling(async |tx| {
            tx.append(counted());
            Answer::<()>::Ok(())
        })
        .then_events([counted()])
        .then_conditions([]);
}

#[tokio::test]
async fn a_command_can_be_awaited_in_an_asynchronous_test() {
    let past = given().event(created(7, "ann"));
    past.when_async(&OrderCommands, cancel(7)).await.then_events([cancelled(7, "twice")]);
    let doubled = past.when_calling_async(async |_tx| Answer::<u8>::Ok(2)).await;
    doubled.then_reply(2);
}

#[test]
fn a_subscriber_gets_the_last_event_of_the_type() {
    let past = given().events(events![created(1, "ann"), created(2, "bob"), cancelled(1, "twice")]);
    let (event, delivery) = past.delivered::<OrderCreated>("confirm-by-mail");
    assert_eq!(event.customer_id, "bob");
    let meta = delivery.meta.as_ref().expect("recorded");
    assert_eq!((meta.position.offset, meta.version, delivery.attempt), (Offset(2), 1, 1));
    assert_eq!(delivery.idempotency_key(), "confirm-by-mail:1-0-2:0");
}
