//! The clients of the demo, and their record of the answers.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use anyhow::Result;
use catga_cli::client::{Call, Client};
use tokio::sync::RwLock;

use super::SKU;
use super::requests::expect;
use crate::bank::EXPIRED_CARD;
use crate::shop::messages::{PayOrder, PlaceOnAccount, PlaceOrder};
use crate::shop::order::{Item, Sales};

/// The way in which an order must end. Its input decides that, regardless of kills.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Case {
    Placed,
    Declined,
    OutOfStock,
    NumberTaken,
    PaidInTime,
    NeverPaid,
}

impl Case {
    /// The cases of a client that pays by card. Half of its orders succeed.
    pub(super) const BY_CARD: &[Self] = &[
        Self::Placed,
        Self::Declined,
        Self::Placed,
        Self::OutOfStock,
        Self::Placed,
        Self::NumberTaken,
    ];

    /// Returns the name of the case in the report.
    pub(super) fn description(self) -> &'static str {
        match self {
            Self::Placed => "paid by card",
            Self::Declined => "card declined",
            Self::OutOfStock => "out of stock: refunded",
            Self::NumberTaken => "number taken: released, refunded",
            Self::PaidInTime => "on account, paid",
            Self::NeverPaid => "on account, unpaid: released",
        }
    }

    /// Returns the code with which the shop must reject the order, or `None` if the order must succeed.
    fn rejection(self) -> Option<&'static str> {
        match self {
            Self::Placed | Self::PaidInTime => None,
            Self::Declined => Some("order.declined"),
            Self::OutOfStock => Some("order.out-of-stock"),
            Self::NumberTaken => Some("order.exists"),
            Self::NeverPaid => Some("order.unpaid"),
        }
    }
}

/// The record that all clients share. They run in one task, so a `RefCell` is enough.
#[derive(Default)]
pub(super) struct Ledger {
    /// The highest number that a client has taken for an order.
    last_order: u64,
    /// The orders by card that have no answer yet.
    pub(super) running: BTreeSet<u64>,
    /// The sums of the orders that have their answers, by case.
    pub(super) answered: BTreeMap<Case, Sales>,
    /// Tells the clients to stop.
    pub(super) is_closed: bool,
}

/// One client, which places one order at a time.
pub(super) struct Customer<'a> {
    shop: Client,
    /// A second connection, to pay while the first one waits for the saga.
    payments: Client,
    ledger: &'a RefCell<Ledger>,
}

impl<'a> Customer<'a> {
    pub(super) fn new(mut nodes: Vec<SocketAddr>, ledger: &'a RefCell<Ledger>) -> Self {
        // This spreads the clients over the nodes.
        fastrand::shuffle(&mut nodes);
        Self { shop: Client::new(nodes.clone()), payments: Client::new(nodes), ledger }
    }

    /// Places an order for each of `cases` in a loop, until the ledger is closed. Orders wait while `door` is locked.
    pub(super) async fn run(mut self, cases: &[Case], door: &RwLock<()>) -> Result<()> {
        let mut cases = cases.to_vec();
        while !self.ledger.borrow().is_closed {
            fastrand::shuffle(&mut cases);
            for case in &cases {
                // Try first without waiting: `read` may yield even if the lock is free, and a kill at that moment would
                // find no order of this client under way.
                if door.try_read().is_err() {
                    drop(door.read().await);
                }
                self.order(*case).await?;
            }
        }
        Ok(())
    }

    /// Places one order, checks that it ends as `case`, and records it in the ledger.
    pub(super) async fn order(&mut self, case: Case) -> Result<()> {
        self.ledger.borrow_mut().last_order += 1;
        let order = self.ledger.borrow().last_order;
        let sku = if case == Case::OutOfStock { "teapot" } else { SKU }.to_owned();
        // The amounts are random, so that two errors are unlikely to cancel out in a sum.
        let item = Item { sku, pieces: fastrand::u32(1..100), cents: fastrand::u32(1..100_000) };

        match case {
            Case::PaidInTime | Case::NeverPaid => {
                self.on_account(case, order, item.clone()).await?
            }
            _ => self.by_card(case, order, item.clone()).await?,
        }

        let mut ledger = self.ledger.borrow_mut();
        let sales = ledger.answered.entry(case).or_default();
        *sales = sales.with(&item);
        Ok(())
    }

    async fn by_card(&mut self, case: Case, order: u64, item: Item) -> Result<()> {
        let card = if case == Case::Declined { EXPIRED_CARD } else { "visa" }.to_owned();
        let number = if case == Case::NumberTaken { 1 } else { order };
        let place = PlaceOrder { order: number, card, item };
        // With the same idempotency key, a repeated request joins the saga of the first.
        let place = Call::post("/orders", &place).keyed(format!("o-{order}"));

        self.ledger.borrow_mut().running.insert(order);
        expect(&mut self.shop, &place, case.rejection()).await?;
        self.ledger.borrow_mut().running.remove(&order);
        Ok(())
    }

    async fn on_account(&mut self, case: Case, order: u64, item: Item) -> Result<()> {
        let pays = case == Case::PaidInTime;
        let term_seconds = if pays { 3600 } else { 1 };
        let place = PlaceOnAccount { order, item, term_seconds };
        let place = Call::post("/orders-on-account", &place).keyed(format!("o-{order}"));

        let payment = async {
            if pays {
                // `expect` repeats this request until the saga has created the order.
                expect(&mut self.payments, &Call::get(format!("/orders/{order}")), None).await?;
                let pay = Call::post("/payments", &PayOrder { order }).keyed(format!("p-{order}"));
                expect(&mut self.payments, &pay, None).await?;
            }
            Ok(())
        };
        tokio::try_join!(expect(&mut self.shop, &place, case.rejection()), payment).map(drop)
    }
}
