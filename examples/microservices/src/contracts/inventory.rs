//! The commands that other services may send to the inventory, and its rejection.

use catga::prelude::*;
use utoipa::ToSchema;

contract! {
    /// The commands of the inventory.
    pub InventoryApi: Reserve, Restock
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

/// Adds to the stock of an article.
#[derive(Debug, Command, Serialize, Deserialize, ToSchema)]
#[command(name = "inventory.restock")]
pub struct Restock {
    /// The article.
    pub sku: String,
    /// How many to add.
    pub quantity: u32,
}

/// Why nothing was reserved.
#[derive(Debug, PartialEq, DomainError, Serialize, Deserialize, thiserror::Error)]
pub enum InventoryError {
    /// The stock is less than the requested quantity.
    #[error("the article is out of stock")]
    #[rejection(code = "inventory.out-of-stock")]
    OutOfStock,
}
