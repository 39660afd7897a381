//! The clients of the demo, and their record of the answers.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;

use anyhow::{Result, bail};
use catga::TraceContext;
use catga_cli::client::{Call, Client};
use microservices::orders::PlaceOrder;
use microservices::payments::CARD_LIMIT_CENTS;
use serde::Deserialize;

use super::{SKU, send};

/// The way in which an order ends. Any order may time out, and otherwise its input decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Case {
    Placed,
    OutOfStock,
    Declined,
    NumberTaken,
    TimedOut,
}

impl Case {
    /// The cases that each client goes through in turn.
    const MIX: [Self; 5] =
        [Self::Placed, Self::OutOfStock, Self::Placed, Self::Declined, Self::NumberTaken];

    /// Returns the name of the case in the report.
    pub(super) fn description(self) -> &'static str {
        match self {
            Self::Placed => "placed",
            Self::OutOfStock => "out of stock",
            Self::Declined => "declined: restocked",
            Self::NumberTaken => "number taken: refunded, restocked",
            Self::TimedOut => "timed out: withdrawn or compensated",
        }
    }
}

/// The sums of the orders of one case.
#[derive(Clone, Copy, Default)]
pub(super) struct Sum {
    pub(super) orders: u64,
    pub(super) pieces: u64,
    pub(super) cents: u64,
}

/// The record that all clients share. They run in one task, so a `RefCell` is enough.
#[derive(Default)]
pub(super) struct Ledger {
    /// The highest number that a client has taken for an order.
    last_order: u64,
    /// The number of an order that was placed. The case `NumberTaken` tries to use it again.
    taken: u64,
    /// The sums of the orders that have their answers, by the way in which they ended.
    pub(super) answered: BTreeMap<Case, Sum>,
    /// What the back office has charged without an order.
    pub(super) invoiced_cents: u64,
    /// Tells the clients to stop.
    pub(super) is_closed: bool,
}

impl Ledger {
    pub(super) fn sum_of(&self, case: Case) -> Sum {
        self.answered.get(&case).copied().unwrap_or_default()
    }
}

/// The body of an HTTP error.
#[derive(Default, Deserialize)]
struct Problem {
    code: String,
}

/// One client, which places one order at a time.
pub(super) struct Customer<'a> {
    shop: Client,
    ledger: &'a RefCell<Ledger>,
}

impl<'a> Customer<'a> {
    pub(super) fn new(shop: SocketAddr, ledger: &'a RefCell<Ledger>) -> Self {
        Self { shop: Client::new(vec![shop]), ledger }
    }

    /// Places orders until the ledger is closed. One order must have been placed before, so that a number is taken.
    pub(super) async fn run(mut self) -> Result<()> {
        let first_case = fastrand::usize(..Case::MIX.len());
        for case in Case::MIX.into_iter().cycle().skip(first_case) {
            if self.ledger.borrow().is_closed {
                break;
            }
            self.order(case, None).await?;
        }
        Ok(())
    }

    /// Places an order whose input should make it end as `case`, and records it in the ledger. Returns how it has
    /// ended: as `case`, or as `TimedOut`. Any other answer is an error.
    pub(super) async fn order(&mut self, case: Case, trace: Option<TraceContext>) -> Result<Case> {
        self.ledger.borrow_mut().last_order += 1;
        let Ledger { last_order: number, taken, .. } = *self.ledger.borrow();
        // The amounts are random, so that two errors are unlikely to cancel out in a sum.
        let quantity = fastrand::u32(1..100);
        let cents = fastrand::u32(1..=CARD_LIMIT_CENTS);
        let place = PlaceOrder {
            order: if case == Case::NumberTaken { taken } else { number },
            sku: if case == Case::OutOfStock { "teapot" } else { SKU }.to_owned(),
            quantity,
            cents: if case == Case::Declined { CARD_LIMIT_CENTS + cents } else { cents },
        };
        let mut call = Call::post("/orders", &place).keyed(format!("o-{number}"));
        if let Some(trace) = trace {
            call = call.header("traceparent", trace.to_traceparent());
        }

        let answer = send(&mut self.shop, &call).await?;
        // The code is empty unless the answer is an error.
        let Problem { code } = answer.json().unwrap_or_default();
        let ended = match (case, code.as_str()) {
            (Case::Placed, "") if answer.status.is_success() => case,
            (Case::OutOfStock, "orders.out-of-stock")
            | (Case::Declined, "orders.declined")
            | (Case::NumberTaken, "orders.number-taken") => case,
            (_, "orders.timed-out") => Case::TimedOut,
            _ => bail!("{place:?} must end as {case:?}, and has got {answer:?}"),
        };

        let mut ledger = self.ledger.borrow_mut();
        if ended == Case::Placed {
            ledger.taken = number;
        }
        let sum = ledger.answered.entry(ended).or_default();
        sum.orders += 1;
        sum.pieces += u64::from(quantity);
        sum.cents += u64::from(place.cents);
        Ok(ended)
    }
}
