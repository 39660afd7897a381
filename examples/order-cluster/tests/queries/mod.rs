//! The queries of a whole node.

use catga::prelude::*;
use order_cluster::messages::{
    CancelOrder, CreateOrder, CustomerOrders, GetOrder, GetOrderPage, OrderError,
};
use order_cluster::order::Order;
use order_cluster::service::{self, Orders};

async fn place(node: &Node, customer: &str, product_id: String) -> Order {
    let create = CreateOrder { product_id, quantity: u32::MAX, customer_id: customer.into() };
    node.send(create).await.expect("placed")
}

async fn cancel(node: &Node, order: &Order) -> Order {
    let cancel = CancelOrder { order_id: order.order_id, reason: "twice".into() };
    node.send(cancel).await.expect("cancelled")
}

async fn orders_of_ann(node: &Node) -> Vec<Order> {
    let all = GetOrderPage { customer_id: "ann".into(), limit: None, before: None };
    node.ask(all).await.expect("orders").orders
}

/// Pages at both ends, and around the shortcut at number 256.
async fn pages(node: &Node) -> Vec<Answer<CustomerOrders, OrderError>> {
    let mut pages = Vec::new();
    for customer in ["ann", "ann\0e", "Ann"] {
        for before in [0, 1, 2, 255, 256, 257, 270, u64::MAX].map(Some).into_iter().chain([None]) {
            for limit in [None, Some(1), Some(3)] {
                let page = GetOrderPage { customer_id: customer.into(), limit, before };
                pages.push(node.ask(page).await);
            }
        }
    }
    pages
}

#[test]
fn the_table_gives_the_pages_of_the_projection_on_its_data() {
    catga_testkit::run(1, async |host| {
        let builder = || Catga::builder().host(host.clone());
        let former = builder().service(|n| Orders { book: n.projection() });
        let node = former.data_dir("/data").start().await.expect("starts");
        for number in 0..300 {
            let customer = if number % 10 == 0 { "ann\0e" } else { "ann" };
            let order = place(&node, customer, format!("{number:04}")).await;
            if number % 7 == 0 {
                cancel(&node, &order).await;
            }
        }
        let expected = pages(&node).await;
        node.shutdown().await;
        drop(node);

        let node = service::add(builder()).data_dir("/data").start().await.expect("starts");
        assert_eq!(pages(&node).await, expected);
        assert_eq!(node.health().degraded, Vec::<String>::new());
    });
}

#[test]
fn a_local_query_shows_the_command_before_it() {
    catga_testkit::run(1, async |host| {
        let node = service::add(Catga::builder().host(host)).start().await.expect("starts");
        let placed = place(&node, "ann", "tea".into()).await;
        assert_eq!(orders_of_ann(&node).await, std::slice::from_ref(&placed));
        let cancelled = cancel(&node, &placed).await;
        assert_eq!(node.ask(GetOrder { order_id: placed.order_id }).await, Ok(cancelled.clone()));
        assert_eq!(orders_of_ann(&node).await, [cancelled]);
        let order_id = super::id();
        let missing = node.ask(GetOrder { order_id }).await;
        assert_eq!(missing, Err(OrderError::NotFound(order_id).into()));
    });
}

#[test]
fn a_page_may_be_larger_than_one_result_of_the_table() {
    catga_testkit::run(1, async |host| {
        let node = service::add(Catga::builder().host(host)).start().await.expect("starts");
        let mut placed = Vec::new();
        for _ in 0..18 {
            placed.push(place(&node, "ann", "p".repeat(1_000_000)).await);
        }
        assert!(orders_of_ann(&node).await == placed, "the page has other orders");
    });
}
