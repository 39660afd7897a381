use catga::config::{ConfigError, Loader};
use catga::http::{get, post};
use catga::prelude::*;
use catga::{Builder, Routes};

use crate::{inventory, orders, payments};

/// The sources of the configuration, with the sections of the modules.
pub fn settings() -> Loader {
    Config::loader().section::<payments::Settings>("modules.payments")
}

/// The node with all modules.
///
/// # Errors
/// When `config` does not come from [`settings`].
pub fn builder(config: &Config) -> Result<Builder, ConfigError> {
    let settings = config.section("modules.payments")?;
    Ok(Catga::builder()
        .config(config)
        .module("inventory", inventory::module)
        .module("payments", |m| payments::module(m, settings))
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
