//! The events of an order, the aggregate `Order` that they add up to, and the projection of the sales.

use std::collections::BTreeMap;

use catga::prelude::*;
use utoipa::ToSchema;

/// What is ordered.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Item {
    pub(crate) sku: String,
    pub(crate) pieces: u32,
    /// The price of all pieces.
    pub(crate) cents: u32,
}

impl Item {
    /// Combines the items of a basket into one item, with a SKU such as `cup+plate`.
    pub(crate) fn total(items: &[Self]) -> Self {
        Self {
            sku: items.iter().map(|item| &*item.sku).collect::<Vec<_>>().join("+"),
            pieces: items.iter().map(|item| item.pieces).sum(),
            cents: items.iter().map(|item| item.cents).sum(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Status {
    Unpaid,
    Paid,
    Cancelled,
}

/// An order was created, after its stock was reserved. An order by card is already paid.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.created", stream = Order, key = order)]
pub(crate) struct Created {
    pub(crate) order: u64,
    pub(crate) item: Item,
    pub(crate) status: Status,
}

/// An order on account was paid.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.paid", stream = Order, key = order)]
pub(crate) struct Paid {
    pub(crate) order: u64,
}

/// An order on account was cancelled before it was paid.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.cancelled", stream = Order, key = order)]
pub(crate) struct Cancelled {
    pub(crate) order: u64,
    /// The reason from `CallOffOrder`, or `None` if the saga has cancelled the order.
    #[serde(default)]
    pub(crate) reason: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Order {
    pub(crate) order: u64,
    pub(crate) item: Item,
    pub(crate) status: Status,
    /// Why it was called off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) reason: Option<String>,
}

#[aggregate(name = "order")]
impl Order {
    fn created(event: &Created) -> Self {
        Self { order: event.order, item: event.item.clone(), status: event.status, reason: None }
    }

    fn paid(&mut self, _event: &Paid) {
        self.status = Status::Paid;
    }

    fn cancelled(&mut self, event: &Cancelled) {
        self.status = Status::Cancelled;
        self.reason.clone_from(&event.reason);
    }
}

/// The projection of the sales. It is in memory, so it keeps single orders only while they can still be cancelled.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct OrderBook {
    /// The sums of the paid orders, which cannot be cancelled.
    paid: Sales,
    /// The item of each unpaid order, by the number of the order.
    unpaid: BTreeMap<u64, Item>,
}

#[projection(name = "orders", version = 2)]
impl OrderBook {
    fn created(&mut self, event: &Created) {
        match event.status {
            Status::Unpaid => {
                self.unpaid.insert(event.order, event.item.clone());
            }
            Status::Paid => self.paid = self.paid.with(&event.item),
            Status::Cancelled => {}
        }
    }

    fn paid(&mut self, event: &Paid) {
        if let Some(item) = self.unpaid.remove(&event.order) {
            self.paid = self.paid.with(&item);
        }
    }

    fn cancelled(&mut self, event: &Cancelled) {
        self.unpaid.remove(&event.order);
    }
}

impl OrderBook {
    /// Returns the sums of all orders that are not cancelled, whether paid or unpaid.
    pub(crate) fn sales(&self) -> Sales {
        self.unpaid.values().fold(self.paid, Sales::with)
    }
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, ToSchema)]
pub(crate) struct Sales {
    pub(crate) orders: u64,
    pub(crate) pieces: u64,
    pub(crate) cents: u64,
}

impl Sales {
    /// Returns these sums with one more order, for `item`.
    pub(crate) fn with(self, item: &Item) -> Self {
        Self {
            orders: self.orders + 1,
            pieces: self.pieces + u64::from(item.pieces),
            cents: self.cents + u64::from(item.cents),
        }
    }
}
