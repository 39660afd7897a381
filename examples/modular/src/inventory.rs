//! The module that tracks the stock of each article. This file has its public messages, and `state` has their handlers.

mod state;

use catga::prelude::*;
use catga::utoipa::{self, ToSchema};
use catga::{Layer, Module};

/// Adds the module to a node.
pub fn module<E: Layer, H: Layer>(module: Module<E, H>) -> Module<E, H> {
    module.service(state::Inventory::new)
}

/// Adds to the stock of an article.
#[derive(Debug, Command, Serialize, Deserialize, ToSchema)]
#[command(name = "inventory.restock")]
pub struct Restock {
    /// The article.
    pub sku: String,
    /// How many to add.
    pub quantity: u32,
}

/// Takes from the stock of an article.
#[derive(Debug, Command, Serialize, Deserialize)]
#[command(name = "inventory.reserve", error = InventoryError)]
pub struct Reserve {
    /// The article.
    pub sku: String,
    /// How many to take.
    pub quantity: u32,
}

/// Asks how many of an article are in stock.
#[derive(Debug, Query, Serialize, Deserialize, ToSchema)]
#[query(name = "inventory.stock", reply = u64)]
pub struct GetStock {
    /// The article.
    pub sku: String,
}

/// Why nothing was reserved.
#[derive(Debug, PartialEq, DomainError, Serialize, Deserialize, thiserror::Error)]
pub enum InventoryError {
    /// The stock is less than the requested quantity.
    #[error("the article is out of stock")]
    #[rejection(code = "inventory.out-of-stock")]
    OutOfStock,
}
