//! The events of an account, and the aggregate `Account`, which is the state that these events add up to.

use std::collections::BTreeSet;

use catga::prelude::*;
use catga::{Past, Personal};
use utoipa::ToSchema;

/// An account was opened.
#[derive(Event, Clone, Debug, Serialize, Deserialize)]
#[event(name = "account.opened", stream = Account, key = account)]
pub struct Opened {
    /// The number of the account.
    pub account: u32,
    /// The number of the customer.
    pub customer: u32,
    /// The name of the customer, which can be erased.
    pub owner: Personal<String>,
}

/// Money was paid in.
#[derive(Event, Clone, Debug, Serialize, Deserialize)]
#[event(name = "account.deposited", version = 2, stream = Account, key = account, past = DepositedEuros)]
pub struct Deposited {
    /// The number of the account.
    pub account: u32,
    /// The amount.
    pub cents: i64,
}

/// Version 1 of [`Deposited`], from a release that accepted only whole euros.
///
/// Recorded events never change. Catga reads an event of version 1 as this type, and converts it with `From`.
#[derive(Past, Debug, Deserialize)]
#[past(name = "account.deposited", version = 1)]
pub struct DepositedEuros {
    account: u32,
    euros: i64,
}

impl From<DepositedEuros> for Deposited {
    fn from(past: DepositedEuros) -> Self {
        Self { account: past.account, cents: past.euros * 100 }
    }
}

/// Money went to another account.
#[derive(Event, Clone, Debug, Serialize, Deserialize)]
#[event(name = "account.sent", stream = Account, key = account)]
pub struct Sent {
    /// The number of the account.
    pub account: u32,
    /// The receiving account.
    pub to: u32,
    /// The amount.
    pub cents: i64,
}

/// Money came from another account.
#[derive(Event, Clone, Debug, Serialize, Deserialize)]
#[event(name = "account.received", stream = Account, key = account)]
pub struct Received {
    /// The number of the account.
    pub account: u32,
    /// The paying account.
    pub from: u32,
    /// The amount.
    pub cents: i64,
}

/// The interest of a month was paid.
#[derive(Event, Clone, Debug, Serialize, Deserialize)]
#[event(name = "account.interest-paid", stream = Account, key = account)]
pub struct InterestPaid {
    /// The number of the account.
    pub account: u32,
    /// The month, such as `2026-11`.
    pub month: String,
    /// The amount.
    pub cents: i64,
}

/// The account was closed. This event ends its stream, and is the only one that is kept for ever.
#[derive(Event, Clone, Debug, Serialize, Deserialize)]
#[event(name = "account.closed", stream = Account, key = account)]
pub struct Closed {
    /// The number of the account.
    pub account: u32,
}

/// The state of an account.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Account {
    /// Its number.
    pub account: u32,
    /// The number of the customer.
    pub customer: u32,
    /// The name of the customer; null once it is erased.
    #[schema(value_type = Option<String>)]
    pub owner: Personal<String>,
    /// The balance.
    pub cents: i64,
    /// The months whose interest was paid. Sends run in any order, so storing only the last month is not enough.
    pub interest_months: BTreeSet<String>,
}

// Ten years after an account is closed, its events are removed, except `Closed`. With `snapshots`, loading an old
// account does not need to apply all of its events.
#[aggregate(name = "account", ended = "3653d", snapshots)]
impl Account {
    fn opened(event: &Opened) -> Self {
        Self {
            account: event.account,
            customer: event.customer,
            owner: event.owner.clone(),
            cents: 0,
            interest_months: BTreeSet::new(),
        }
    }

    fn deposited(&mut self, event: &Deposited) {
        self.cents += event.cents;
    }

    fn sent(&mut self, event: &Sent) {
        self.cents -= event.cents;
    }

    fn received(&mut self, event: &Received) {
        self.cents += event.cents;
    }

    fn interest_paid(&mut self, event: &InterestPaid) {
        self.cents += event.cents;
        self.interest_months.insert(event.month.clone());
    }

    fn closed(&mut self, _event: &Closed) {}
}
