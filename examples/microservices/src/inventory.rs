//! Tracks the stock of each article.

use std::collections::BTreeMap;

use catga::http::{get, post};
use catga::prelude::*;
use catga::{Layer, Module, Routes};
use utoipa::ToSchema;

use crate::contracts::inventory::{InventoryError, Reserve, Restock};

/// Adds the service to a node.
pub fn module<E: Layer, H: Layer>(module: Module<E, H>) -> Module<E, H> {
    module.service(|node| Inventory { levels: node.projection() })
}

/// Adds the routes of the service.
pub fn routes(routes: Routes) -> Routes {
    routes.route("/stock/{sku}", post::<Restock>()).route("/stock/{sku}", get::<GetStock>())
}

/// Asks how many of an article are in stock.
#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "inventory.stock", reply = u64)]
struct GetStock {
    sku: String,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "inventory.changed", stream = Stock, key = sku)]
struct StockChanged {
    sku: String,
    change: i64,
}

#[derive(Clone, Default)]
struct Stock(u64);

#[aggregate(name = "inventory.stock")]
impl Stock {
    fn changed(&mut self, event: &StockChanged) {
        self.0 = self.0.saturating_add_signed(event.change);
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Levels(BTreeMap<String, u64>);

#[projection(name = "inventory.levels", version = 1)]
impl Levels {
    fn changed(&mut self, event: &StockChanged) {
        let level = self.0.entry(event.sku.clone()).or_default();
        *level = level.saturating_add_signed(event.change);
    }
}

struct Inventory {
    levels: View<Levels>,
}

#[service]
impl Inventory {
    async fn reserve(&self, cmd: Reserve, tx: &mut Tx) -> Answer<(), InventoryError> {
        let stock = tx.open::<Stock>(&cmd.sku).await?;
        if stock.state().is_none_or(|stock| stock.0 < u64::from(cmd.quantity)) {
            return Err(InventoryError::OutOfStock.into());
        }
        stock.emit(StockChanged { sku: cmd.sku, change: -i64::from(cmd.quantity) })?;
        Ok(())
    }

    async fn restock(&self, cmd: Restock, tx: &mut Tx) -> Answer<()> {
        tx.append(StockChanged { sku: cmd.sku, change: cmd.quantity.into() });
        Ok(())
    }

    async fn stock(&self, query: GetStock) -> Answer<u64> {
        Ok(self.levels.read(|levels| levels.0.get(&query.sku).copied().unwrap_or(0))?)
    }
}
