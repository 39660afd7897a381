//! Unit tests of the handlers: given past events, when a message is handled, then new events.

mod history;
mod queries;

use catga::Uuid;
use catga_testkit::{Golden, given};
use order_cluster::messages::{CancelOrder, CreateOrder};
use order_cluster::order::{Order, OrderCancelled, OrderCreated, OrderError, OrderId, Status};
use order_cluster::service::OrderCommands;

fn id() -> OrderId {
    Uuid::from_u128(7).into()
}

fn created() -> OrderCreated {
    OrderCreated {
        order_id: id(),
        product_id: "PROD-001".into(),
        quantity: 2,
        customer_id: "ann".into(),
    }
}

fn cancelled() -> OrderCancelled {
    OrderCancelled { order_id: id(), reason: "ordered twice".into() }
}

fn cancel() -> CancelOrder {
    CancelOrder { order_id: id(), reason: "ordered twice".into() }
}

#[test]
fn an_order_is_created_with_an_id_of_its_own() {
    let past = given();
    let new = CreateOrder { product_id: "PROD-001".into(), quantity: 2, customer_id: "ann".into() };
    let expected = OrderCreated { order_id: past.new_id(0), ..created() };
    past.when(&OrderCommands, new).then_events([expected]);
}

#[test]
fn a_concurrent_cancellation_of_the_same_order_conflicts() {
    let past = given().event(created());
    past.when(&OrderCommands, cancel())
        .then_events([cancelled()])
        .then_conflicts_with([cancelled()]);
}

#[test]
fn cancelling_a_missing_or_cancelled_order_is_rejected() {
    let nothing = given();
    nothing.when(&OrderCommands, cancel()).then_rejected(OrderError::NotFound(id()));
    let past = given().event(created()).event(cancelled());
    past.when(&OrderCommands, cancel()).then_rejected(OrderError::AlreadyCancelled(id()));
}

#[test]
fn the_aggregate_reflects_the_events() {
    let past = given().event(created()).event(cancelled());
    let order = past.state::<Order>(&id()).expect("the order exists");
    assert_eq!((order.status, order.quantity), (Status::Cancelled, 2));
}

#[test]
fn events_of_former_releases_can_be_read() {
    Golden::in_dir("tests/events")
        .sample(created())
        .sample(cancelled())
        .aggregate::<Order>()
        .check();
}
