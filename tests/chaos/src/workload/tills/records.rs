//! The events of the tills, and their folds: two aggregates, a projection and a table.

use std::collections::BTreeSet;

use catga::prelude::*;
use catga::utoipa::{self, ToSchema};

/// What happens once to an order. It is either shipped or cancelled.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Stage {
    Opened,
    Paid,
    Shipped,
    Cancelled,
    Rated,
}

/// The orders that have reached a stage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub(crate) struct Tally {
    pub(crate) orders: u32,
    /// The sum of their numbers, so that a doubled order cannot make up for a lost one.
    numbers: i64,
}

/// A tally for each [`Stage`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub(crate) struct Totals {
    pub(crate) stages: [Tally; 5],
}

impl Totals {
    pub(crate) fn add(&mut self, stage: Stage, order: u32) {
        let tally = &mut self.stages[stage as usize];
        tally.orders += 1;
        tally.numbers += i64::from(order);
    }

    pub(super) fn merge(&mut self, other: &Self) {
        for (own, other) in self.stages.iter_mut().zip(other.stages) {
            own.orders += other.orders;
            own.numbers += other.numbers;
        }
    }
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.opened", stream = Order, key = order)]
pub(super) struct Opened {
    pub(super) order: u32,
    pub(super) note: String,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.paid", stream = Order, key = order)]
pub(super) struct Paid {
    pub(super) order: u32,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.closed", stream = Order, key = order)]
pub(super) struct Closed {
    pub(super) order: u32,
}

/// A short stream, which ends.
#[derive(Clone, Default)]
pub(super) struct Order;

#[aggregate(name = "order", ended = "1s")]
impl Order {
    fn opened(&mut self, _event: &Opened) {}
    fn paid(&mut self, _event: &Paid) {}
    fn closed(&mut self, _event: &Closed) {}
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "till.counted", stream = Till, key = till)]
pub(super) struct Counted {
    pub(super) till: u32,
    pub(super) stage: Stage,
    pub(super) order: u32,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "till.carried", stream = Till, key = till)]
pub(super) struct Carried {
    pub(super) till: u32,
    pub(super) totals: Totals,
}

/// A long stream, which begins again.
#[derive(Clone, Default, PartialEq)]
pub(super) struct Till {
    pub(super) totals: Totals,
}

#[aggregate(name = "till", ended = "1s")]
impl Till {
    fn counted(&mut self, event: &Counted) {
        self.totals.add(event.stage, event.order);
    }

    fn carried(&mut self, event: &Carried) {
        self.totals = event.totals.clone();
    }
}

/// It ignores [`Carried`], which would correct a fold that has missed a forgotten event.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub(crate) struct Ledger {
    pub(crate) totals: Totals,
    pub(crate) open: BTreeSet<u32>,
}

#[projection(name = "ledger", version = 1)]
impl Ledger {
    fn opened(&mut self, event: &Opened) {
        self.open.insert(event.order);
    }

    fn closed(&mut self, event: &Closed) {
        self.open.remove(&event.order);
    }

    fn counted(&mut self, event: &Counted) {
        self.totals.add(event.stage, event.order);
    }
}

/// The [`Ledger`] in SQL that SQLite and PostgreSQL both accept.
pub(crate) struct LedgerTable;

#[table(
    name = "ledger-table",
    version = 1,
    schema = "create table open_orders (id bigint primary key);
              create table stages (stage bigint primary key, orders bigint, numbers bigint)"
)]
impl LedgerTable {
    fn opened(event: &Opened) -> Rows {
        rows!("insert into open_orders values ($1)", event.order)
    }

    fn closed(event: &Closed) -> Rows {
        rows!("delete from open_orders where id = $1", event.order)
    }

    fn counted(event: &Counted) -> Rows {
        rows!(
            "insert into stages values ($1, 1, $2) on conflict (stage)
             do update set orders = stages.orders + 1, numbers = stages.numbers + excluded.numbers",
            event.stage as u32,
            event.order
        )
    }
}

impl LedgerTable {
    pub(super) async fn read(table: &Table<Self>) -> Result<Ledger, Fault> {
        let mut totals = Totals::default();
        let stages: Vec<(usize, u32, i64)> =
            table.rows("select stage, orders, numbers from stages", ()).await?;
        for (stage, orders, numbers) in stages {
            totals.stages[stage] = Tally { orders, numbers };
        }
        let open: Vec<u32> = table.rows("select id from open_orders", ()).await?;
        Ok(Ledger { totals, open: open.into_iter().collect() })
    }
}
