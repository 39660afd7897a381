//! Starts the shop. The command line chooses between three nodes on this machine, one node of a cluster, and a command
//! for operators.
//!
//! - `shop` has the commands, their handlers, and the saga that places an order. Begin there.
//! - `order` has the events of an order and its aggregate.
//! - `queries` reads one order, and lists orders by their status.
//! - `sales` has a projection that sums up the orders, and the query that reads it.
//! - `mail` has a subscriber that tells customers about their orders.
//! - `warehouse` stands in for an external system.

mod mail;
mod order;
mod queries;
mod sales;
mod shop;
#[cfg(test)]
mod tests;
mod warehouse;

use std::process::ExitCode;
use std::time::Duration;

use catga::http::{Routes, get, post};
use catga::prelude::*;
use catga::{Builder, FaultCode, SingletonResult};
use catga_fleet::Launcher;

use crate::mail::Mail;
use crate::order::Order;
use crate::queries::{GetOrder, ListOrders, Queries};
use crate::sales::{GetSales, Reports};
use crate::shop::{PayOrder, PlaceOrder, Shop};

const NAME: &str = env!("CARGO_PKG_NAME");

/// mimalloc is faster than the system's allocator. Debug builds leave it out, because it is slower when not optimized.
#[cfg(not(debug_assertions))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

// Otherwise cargo warns of an unused dependency.
#[cfg(debug_assertions)]
use mimalloc as _;

fn main() -> ExitCode {
    // The arguments are the name of the program and the id of its cluster.
    Launcher::parse(NAME, NAME).services(services).routes(routes).run()
}

/// Adds the services to a node. A service is a type whose methods handle commands, queries or events.
fn services(builder: Builder) -> Builder {
    builder
        .service(|_| Shop::default())
        .service(|wiring| Queries { orders: wiring.states() })
        .service(|wiring| Reports { sales: wiring.projection() })
        .service(|_| Mail)
        .singleton("sample-order", |node, _lease| place_sample_order(node))
}

/// Maps HTTP paths to commands and queries. `history` lets operators read the events of each order.
fn routes() -> Routes {
    Routes::new(NAME)
        .version(env!("CARGO_PKG_VERSION"))
        .route("/orders", post::<PlaceOrder>())
        .route("/orders", get::<ListOrders>())
        .route("/orders/{order}", get::<GetOrder>())
        .route("/orders/{order}/payment", post::<PayOrder>())
        .route("/sales", get::<GetSales>())
        .history::<Order>()
}

/// Places one order, so that the dashboard has a saga to show. Delete this function when you have real orders.
///
/// It runs as a singleton, which is a task that runs on one node at a time. Each run sends the same idempotency key, so
/// the saga begins only once.
async fn place_sample_order(node: Node) -> SingletonResult {
    let order = PlaceOrder { order: 1, item: "teapot".to_owned(), cents: 2900 };
    let answer = node.send(order).key("sample").deadline(Duration::from_secs(1)).await;

    // The saga waits for its payment, so the call usually ends with `SagaRunning`: the saga has begun. After any other
    // temporary fault, return an error, so that the node starts the singleton again.
    if let Err(Failure::Fault(fault)) = answer
        && fault.is_retryable()
        && fault.code() != FaultCode::SagaRunning
    {
        return Err(fault.into());
    }

    // The node would start a singleton that returns again, so wait for ever.
    std::future::pending().await
}
