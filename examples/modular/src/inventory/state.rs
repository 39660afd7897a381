//! The private part of the module `inventory`: its event, its aggregate, its projection and its handlers.

use std::collections::BTreeMap;

use catga::Wiring;
use catga::prelude::*;

use super::{GetStock, InventoryError, Reserve, Restock};

/// The stock of an article has changed.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "inventory.changed", stream = Stock, key = sku)]
struct StockChanged {
    sku: String,
    /// Positive if pieces were added, and negative if pieces were reserved.
    change: i64,
}

/// The stock of one article. The handler of `Reserve` decides on this aggregate.
#[derive(Clone, Default)]
struct Stock {
    quantity: u64,
}

#[aggregate(name = "inventory.stock")]
impl Stock {
    fn changed(&mut self, event: &StockChanged) {
        self.quantity = self.quantity.saturating_add_signed(event.change);
    }
}

/// The quantity in stock of each article, by its SKU. The query `GetStock` reads this projection.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Levels(BTreeMap<String, u64>);

#[projection(name = "inventory.levels", version = 1)]
impl Levels {
    fn changed(&mut self, event: &StockChanged) {
        let level = self.0.entry(event.sku.clone()).or_default();
        *level = level.saturating_add_signed(event.change);
    }
}

/// The service of the module.
pub(super) struct Inventory {
    levels: View<Levels>,
}

impl Inventory {
    pub(super) fn new(wiring: &mut Wiring) -> Self {
        Self { levels: wiring.projection() }
    }
}

#[service]
impl Inventory {
    async fn restock(&self, cmd: Restock, tx: &mut Tx) -> Answer<()> {
        // Adding needs no decision, so the event is appended without loading the aggregate.
        tx.append(StockChanged { sku: cmd.sku, change: cmd.quantity.into() });
        Ok(())
    }

    async fn reserve(&self, cmd: Reserve, tx: &mut Tx) -> Answer<(), InventoryError> {
        let stock = tx.open::<Stock>(&cmd.sku).await?;
        if stock.state().is_none_or(|stock| stock.quantity < u64::from(cmd.quantity)) {
            return Err(InventoryError::OutOfStock.into());
        }
        stock.emit(StockChanged { sku: cmd.sku, change: -i64::from(cmd.quantity) })?;
        Ok(())
    }

    async fn stock(&self, query: GetStock) -> Answer<u64> {
        Ok(self.levels.read(|levels| levels.0.get(&query.sku).copied().unwrap_or(0))?)
    }
}
