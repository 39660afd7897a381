//! Tests the shop without a cluster. Time is virtual, so the two days to pay pass at once.

use std::time::Duration;

use catga::prelude::*;
use catga::status::SagaState;
use catga_testkit::{Wait, given};

use crate::order::{Cancelled, Created, Order, Paid, Status};
use crate::queries::{GetOrder, ListOrders, Queries};
use crate::sales::Sales;
use crate::shop::{OrderError, PayOrder, PlaceOrder, Shop};

fn created(order: u64) -> Created {
    Created { order, item: "cup".to_owned(), cents: 900 }
}

fn paid(order: u64) -> Paid {
    Paid { order, cents: 900 }
}

fn place(order: u64) -> PlaceOrder {
    PlaceOrder { order, item: "cup".to_owned(), cents: 900 }
}

#[test]
fn an_order_is_paid_once() {
    let shop = Shop::default();

    let unpaid_order = given().event(created(7));
    unpaid_order.when(&shop, PayOrder { order: 7 }).then_events([paid(7)]);

    let paid_order = unpaid_order.event(paid(7));
    paid_order.when(&shop, PayOrder { order: 7 }).then_rejected(OrderError::Closed(7));
}

#[test]
fn sales_leave_out_cancelled_orders() {
    let history = given()
        .events([created(1), created(2)])
        .events([paid(1), paid(2)])
        .event(Cancelled { order: 2, refund_cents: 900 });
    assert_eq!(history.projection::<Sales>(), Sales { orders: 1, cents: 900 });
}

/// `States` reads from a node, so this test starts one in memory.
#[test]
fn unpaid_orders_are_listed_newest_first() {
    catga_testkit::run(1, async |host| {
        let builder = Catga::builder().service(|wiring| Queries { orders: wiring.states() });
        let node = builder.host(host).start().await.expect("it starts");
        for order in 1..=4 {
            node.publish(created(order)).await.expect("it is recorded");
        }
        node.publish(paid(2)).await.expect("it is recorded");

        let unpaid = |after| {
            node.ask(ListOrders { status: Status::Unpaid, page: catga::Page { after, limit: 2 } })
        };
        let first_page = unpaid(None).await.expect("a page").map(|order| order.number);
        assert_eq!(first_page.items, [4, 3]);
        let last_page = unpaid(first_page.next).await.expect("a page").map(|order| order.number);
        assert_eq!(last_page.items, [1]);
        assert_eq!(last_page.next, None);

        let paid_order = node.ask(GetOrder { order: 2 }).await.expect("it exists");
        assert_eq!(paid_order.status, Status::Paid);
    });
}

#[test]
fn an_order_without_a_payment_is_cancelled() {
    given().when_saga(Shop::default, place(7)).then_each(|end| {
        assert_eq!(end.answer(), &Err(OrderError::Unpaid(7).into()));
        assert_eq!(end.state::<Order>(&7).map(|order| order.status), Some(Status::Cancelled));
    });
}

/// Runs the saga once for each fault and each of the two rejections. `then_each` checks the end of every run.
#[test]
fn an_item_stays_reserved_only_if_its_order_succeeds() {
    given()
        .when_saga(Shop::default, place(7))
        .publish_after(Duration::from_hours(1), paid(7))
        .with_rejection("reserve", OrderError::OutOfStock)
        .with_rejection("order.create", OrderError::Exists(7))
        .with_every_fault()
        .report_to("target/order.faults.json")
        .then_each(|end| {
            let reserved = end.service().warehouse.reservations().values().flatten().count();
            assert_eq!(reserved, usize::from(end.answer().is_ok()));
        });
}

#[test]
fn a_new_node_has_the_sample_order() {
    catga_testkit::run(1, async |host| {
        // Empty settings, so that neither a `catga.toml` nor a variable reaches this node.
        let no_variables: [(&str, &str); 0] = [];
        let config = Config::loader().text("").variables(no_variables).load().expect("it is valid");
        let builder = crate::services(Catga::builder()).config(&config);
        let node = builder.host(host).start().await.expect("it starts");
        let sample = node.saga::<PlaceOrder>("sample");
        let is_waiting = async || {
            let status = sample.status().await;
            status.is_ok_and(|status| status.summary.state == SagaState::Waiting)
        };
        Wait::secs(10).until_async("the sample order waits", is_waiting).await;

        let _router = crate::routes().into_router(node).expect("the routes are valid");
    });
}
