//! The queries of a whole node.

use std::time::Duration;

use catga::prelude::*;
use order_cluster::messages::{CancelOrder, CreateOrder, CustomerOrders, GetOrder, GetOrderPage};
use order_cluster::order::{Order, OrderError, Status};
use order_cluster::service;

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

/// Works out a page from all `orders`, which are in the order of their creation.
fn page_of_model(orders: &[Order], query: &GetOrderPage) -> Answer<CustomerOrders, OrderError> {
    let customer_id = query.customer_id.clone();
    let of_customer = orders.iter().filter(|order| order.customer_id == customer_id);
    let mut ranked: Vec<(u64, &Order)> = (0..).zip(of_customer).collect();
    if ranked.is_empty() {
        return Err(OrderError::NoCustomer(customer_id).into());
    }

    ranked.retain(|(rank, _)| query.before.is_none_or(|before| *rank < before));
    while query.limit.is_some_and(|limit| ranked.len() > limit as usize) {
        ranked.remove(0);
    }
    let next = ranked.first().map(|(rank, _)| *rank).filter(|rank| *rank > 0);
    let orders = ranked.into_iter().map(|(_, order)| order.clone()).collect();
    Ok(CustomerOrders { customer_id, orders, next })
}

/// Compares pages at both ends of each customer's list with those of the model.
async fn check_pages(node: &Node, orders: &[Order]) {
    for customer in ["ann", "ann\0e", "Ann", "an"] {
        let count = orders.iter().filter(|order| order.customer_id == customer).count() as u64;
        let ranks = [0, 1, 2, 3, 4, count.saturating_sub(1), count, count + 1, u64::MAX];
        for before in ranks.map(Some).into_iter().chain([None]) {
            for limit in [None, Some(1), Some(3), Some(u32::MAX)] {
                let query = GetOrderPage { customer_id: customer.into(), limit, before };
                let expected = page_of_model(orders, &query);
                let case = format!("{query:?}");
                assert_eq!(node.ask(query).await, expected, "{case}");
            }
        }
    }
}

/// Places 100 orders, and cancels some of all `orders`. The ids of the customers differ only in case, or after a zero byte.
async fn trade(node: &Node, orders: &mut Vec<Order>, product_bytes: usize) {
    for number in 0..100 {
        let customer = match number % 10 {
            0 => "ann\0e",
            5 => "Ann",
            _ => "ann",
        };
        orders.push(place(node, customer, "p".repeat(product_bytes)).await);
    }
    for order in orders.iter_mut().filter(|order| order.status == Status::Created).step_by(7) {
        *order = cancel(node, order).await;
    }
}

/// Compares the pages with the model before and after a restart, and after further orders.
fn check_pages_across_a_restart(product_bytes: usize, is_index_saved: bool) {
    catga_testkit::run(1, async |host| {
        let start = || service::add(Catga::builder().host(host.clone())).data_dir("/data").start();
        let mut orders = Vec::new();
        let node = start().await.expect("starts");
        trade(&node, &mut orders, product_bytes).await;
        check_pages(&node, &orders).await;
        host.advance(Duration::from_secs(60)).await;
        assert_eq!(node.projections()[0].checkpointed.is_some(), is_index_saved);
        node.shutdown().await;
        drop(node);

        let node = start().await.expect("starts again");
        check_pages(&node, &orders).await;
        trade(&node, &mut orders, 4).await;
        check_pages(&node, &orders).await;
        assert_eq!(node.health().degraded, Vec::<String>::new());
    });
}

#[test]
fn pages_by_rank_equal_those_of_a_model() {
    check_pages_across_a_restart(4, false);
}

/// The orders have more than the 4 MiB after which a node saves an index.
#[test]
fn pages_of_a_saved_index_equal_those_of_a_model() {
    check_pages_across_a_restart(50_000, true);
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

/// `List::page` would end after 16 MiB, and then `next` would skip the rest.
#[test]
fn a_page_of_large_orders_is_complete() {
    catga_testkit::run(1, async |host| {
        let node = service::add(Catga::builder().host(host)).start().await.expect("starts");
        let mut placed = Vec::new();
        for _ in 0..18 {
            placed.push(place(&node, "ann", "p".repeat(1_000_000)).await);
        }
        assert!(orders_of_ann(&node).await == placed, "the page has other orders");
    });
}
