//! Customers for a first look at the dashboard. They are a singleton, so they move on when their node is killed.

use std::time::Duration;

use catga::prelude::*;
use catga::{Builder, SingletonResult};
use order_cluster::messages::{CancelOrder, CreateOrder, GetOrder, GetOrderPage};

const CUSTOMERS: [&str; 5] = ["ann", "bo", "chen", "dora", "emeka"];

pub(crate) fn add(builder: Builder) -> Builder {
    builder.singleton("traffic", |node, _lease| run(node))
}

async fn run(node: Node) -> SingletonResult {
    loop {
        tokio::time::sleep(Duration::from_millis(fastrand::u64(50..450))).await;
        visit(&node, CUSTOMERS[fastrand::usize(..CUSTOMERS.len())]).await;
    }
}

/// Places an order and looks at it. The answers are ignored: rejections and faults belong to the picture.
async fn visit(node: &Node, customer: &str) {
    let create = CreateOrder {
        product_id: format!("PROD-{:03}", fastrand::u8(1..=20)),
        // A quantity of 0 is invalid.
        quantity: fastrand::u32(0..40).div_ceil(8),
        customer_id: customer.to_owned(),
    };
    let Ok(order) = node.send(create).principal(customer).await else { return };
    let order_id = order.order_id;
    let _ = node.ask(GetOrder { order_id }).await;
    // The second cancellation of an order is rejected.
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
