//! The module that places orders, by sending commands to the other modules. This file has its public messages, and
//! `state` has their handlers.

mod state;

use catga::prelude::*;
use catga::utoipa::{self, ToSchema};
use catga::{Layer, Module};

/// Adds the module to a node.
pub fn module<E: Layer, H: Layer>(module: Module<E, H>) -> Module<E, H> {
    module.service(state::Orders::new)
}

/// Reserves the articles and takes the payment, or does neither.
#[derive(Debug, Command, Serialize, Deserialize, ToSchema)]
#[command(name = "orders.place", reply = Receipt, error = OrderError)]
pub struct PlaceOrder {
    /// The article.
    pub sku: String,
    /// The number of pieces.
    pub quantity: u32,
    /// The total price.
    pub cents: u32,
}

/// The reply to an order.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Receipt {
    /// The id of the order.
    pub order: Uuid,
}

/// Asks how many orders were placed.
#[derive(Debug, Query, Serialize, Deserialize, ToSchema)]
#[query(name = "orders.count", reply = u64)]
pub struct CountOrders {}

/// Why an order was not placed.
#[derive(Debug, PartialEq, DomainError, Serialize, Deserialize, ToSchema, thiserror::Error)]
pub enum OrderError {
    /// The stock is less than the ordered quantity.
    #[error("the article is out of stock")]
    #[rejection(code = "orders.out-of-stock")]
    OutOfStock,
    /// The payment was not taken.
    #[error("the payment was declined")]
    #[rejection(code = "orders.declined")]
    Declined,
}
