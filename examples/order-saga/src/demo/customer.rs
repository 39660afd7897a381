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

/// The expected outcome of an order, regardless of kills.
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
    pub(super) const BY_CARD: &[Self] = &[
        Self::Placed,
        Self::Declined,
        Self::Placed,
        Self::OutOfStock,
        Self::Placed,
        Self::NumberTaken,
    ];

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

#[derive(Default)]
pub(super) struct Ledger {
    last_order: u64,
    /// The orders by card that have no answer yet.
    pub(super) running: BTreeSet<u64>,
    pub(super) answered: BTreeMap<Case, Sales>,
    /// Tells the clients to stop.
    pub(super) is_closed: bool,
}

pub(super) struct Customer<'a> {
    shop: Client,
    /// A second connection, to pay while the first one waits for the saga.
    payments: Client,
    ledger: &'a RefCell<Ledger>,
}

impl<'a> Customer<'a> {
    pub(super) fn new(mut nodes: Vec<SocketAddr>, ledger: &'a RefCell<Ledger>) -> Self {
        fastrand::shuffle(&mut nodes);
        Self { shop: Client::new(nodes.clone()), payments: Client::new(nodes), ledger }
    }

    /// Places an order for each of `cases` in a loop, until the ledger is closed. Orders wait while `door` is locked.
    pub(super) async fn run(mut self, cases: &[Case], door: &RwLock<()>) -> Result<()> {
        let mut cases = cases.to_vec();
        while !self.ledger.borrow().is_closed {
            fastrand::shuffle(&mut cases);
            for case in &cases {
                // `read` may yield even if the lock is free, and a kill would then miss this client's order.
                if door.try_read().is_err() {
                    drop(door.read().await);
                }
                self.order(*case).await?;
            }
        }
        Ok(())
    }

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
        let place =
            PlaceOrder { order: if case == Case::NumberTaken { 1 } else { order }, card, item };
        // Under its key, a repeated request joins the saga.
        let place = Call::post("/orders", &place).keyed(format!("o-{order}"));
        self.ledger.borrow_mut().running.insert(order);
        expect(&mut self.shop, &place, case.rejection()).await?;
        self.ledger.borrow_mut().running.remove(&order);
        Ok(())
    }

    async fn on_account(&mut self, case: Case, order: u64, item: Item) -> Result<()> {
        let pays = case == Case::PaidInTime;
        let place = PlaceOnAccount { order, item, term_seconds: if pays { 3600 } else { 1 } };
        let place = Call::post("/orders-on-account", &place).keyed(format!("o-{order}"));
        let payment = async {
            if pays {
                expect(&mut self.payments, &Call::get(format!("/orders/{order}")), None).await?;
                let pay = Call::post("/payments", &PayOrder { order }).keyed(format!("p-{order}"));
                expect(&mut self.payments, &pay, None).await?;
            }
            Ok(())
        };
        tokio::try_join!(expect(&mut self.shop, &place, case.rejection()), payment).map(drop)
    }
}
