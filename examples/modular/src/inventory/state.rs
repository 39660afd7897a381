use std::collections::BTreeMap;

use catga::Wiring;
use catga::prelude::*;

use super::{GetStock, InventoryError, Reserve, Restock};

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

pub(super) struct Inventory {
    levels: View<Levels>,
}

impl Inventory {
    pub(super) fn new(node: &mut Wiring) -> Self {
        Self { levels: node.projection() }
    }
}

#[service]
impl Inventory {
    async fn restock(&self, cmd: Restock, tx: &mut Tx) -> Answer<()> {
        tx.append(StockChanged { sku: cmd.sku, change: cmd.quantity.into() });
        Ok(())
    }

    async fn reserve(&self, cmd: Reserve, tx: &mut Tx) -> Answer<(), InventoryError> {
        let stock = tx.open::<Stock>(&cmd.sku).await?;
        if stock.state().is_none_or(|stock| stock.0 < u64::from(cmd.quantity)) {
            return Err(InventoryError::OutOfStock.into());
        }
        stock.emit(StockChanged { sku: cmd.sku, change: -i64::from(cmd.quantity) })?;
        Ok(())
    }

    async fn stock(&self, query: GetStock) -> Answer<u64> {
        Ok(self.levels.read(|levels| levels.0.get(&query.sku).copied().unwrap_or(0))?)
    }
}
