//! Puts the three modules together: their configuration, the node that runs them, and its HTTP routes.

use catga::config::{ConfigError, Loader};
use catga::http::{get, post};
use catga::prelude::*;
use catga::{Builder, Routes};

use crate::{inventory, orders, payments};

/// Returns the loader of the configuration, which also knows the sections of the modules.
pub fn settings() -> Loader {
    Config::loader().section::<payments::Settings>("modules.payments")
}

/// Returns the builder of a node with all modules.
///
/// # Errors
/// When `config` does not come from [`settings`].
pub fn builder(config: &Config) -> Result<Builder, ConfigError> {
    let payment_settings = config.section("modules.payments")?;
    Ok(Catga::builder()
        .config(config)
        .module("inventory", inventory::module)
        .module("payments", |module| payments::module(module, payment_settings))
        .module("orders", orders::module))
}

/// Routes the messages that clients may send. All other messages are internal to the modules.
pub fn routes() -> Routes {
    Routes::new("Shop")
        .version(env!("CARGO_PKG_VERSION"))
        .route("/stock/{sku}", post::<inventory::Restock>())
        .route("/stock/{sku}", get::<inventory::GetStock>())
        .route("/orders", post::<orders::PlaceOrder>())
        .route("/orders/count", get::<orders::CountOrders>())
        .route("/revenue", get::<payments::GetRevenue>())
}
