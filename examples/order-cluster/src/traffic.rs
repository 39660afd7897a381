//! Simulates customers for `--traffic`, so that the dashboard has something to show.
//!
//! They run as a singleton: if their node is killed, another node continues with them.

use std::time::Duration;

use catga::prelude::*;
use catga::{Builder, SingletonResult};
use order_cluster::messages::{CancelOrder, CreateOrder, GetOrder, GetOrderPage};

const CUSTOMERS: [&str; 5] = ["ann", "bo", "chen", "dora", "emeka"];

/// Adds the singleton to a node.
pub(crate) fn add(builder: Builder) -> Builder {
    builder.singleton("traffic", |node, _lease| run(node))
}

async fn run(node: Node) -> SingletonResult {
    loop {
        tokio::time::sleep(Duration::from_millis(fastrand::u64(50..450))).await;
        let customer = CUSTOMERS[fastrand::usize(..CUSTOMERS.len())];
        visit(&node, customer).await;
    }
}

/// Places an order and reads it. Sometimes it also cancels the order, or lists the customer's orders.
///
/// Errors are ignored, since the dashboard should show rejections and faults too.
async fn visit(node: &Node, customer: &str) {
    let create = CreateOrder {
        product_id: format!("PROD-{:03}", fastrand::u8(1..=20)),
        // One order in 40 has the invalid quantity 0.
        quantity: fastrand::u32(0..40).div_ceil(8),
        customer_id: customer.to_owned(),
    };
    let Ok(order) = node.send(create).principal(customer).await else { return };
    let order_id = order.order_id;
    let _ = node.ask(GetOrder { order_id }).await;

    // Most orders are not cancelled. If both the customer and the support cancel one, the second is rejected.
    let cancellers = match fastrand::u8(..20) {
        0 => &[customer, "support"][..],
        1 | 2 => &[customer],
        3 => &["support"],
        _ => &[],
    };
    for caller in cancellers {
        let cancel = CancelOrder { order_id, reason: "ordered twice".to_owned() };
        let _ = node.send(cancel).principal(*caller).await;
    }

    if fastrand::u8(..10) == 0 {
        let page = GetOrderPage { customer_id: customer.to_owned(), limit: Some(20), before: None };
        let _ = node.ask(page).await;
    }
}
