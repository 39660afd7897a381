//! The commands that other services may send to the payment service, and the events that they may read from it.

use catga::prelude::*;

contract! {
    /// The commands of the payment service.
    pub PaymentsApi: Charge, Refund
}

/// The events that other services may read.
pub type PaymentEvents = (Charged, Refunded);

/// Takes a payment.
#[derive(Debug, Command, Serialize, Deserialize)]
#[command(name = "payments.charge", error = PaymentError)]
pub struct Charge {
    /// The number of the order.
    pub order: u64,
    /// The amount.
    pub cents: u32,
}

/// Pays an amount back.
#[derive(Debug, Command, Serialize, Deserialize)]
#[command(name = "payments.refund")]
pub struct Refund {
    /// The number of the order.
    pub order: u64,
    /// The amount.
    pub cents: u32,
}

/// Why a payment was not taken.
#[derive(Debug, PartialEq, DomainError, Serialize, Deserialize, thiserror::Error)]
pub enum PaymentError {
    /// The amount is above the limit.
    #[error("the payment was declined")]
    #[rejection(code = "payments.declined")]
    Declined,
}

/// A payment was taken.
#[derive(Debug, Event, Serialize, Deserialize)]
#[event(name = "payments.charged", stream = Account, key = order)]
pub struct Charged {
    /// The number of the order.
    pub order: u64,
    /// The amount.
    pub cents: u32,
}

/// An amount was paid back.
#[derive(Debug, Event, Serialize, Deserialize)]
#[event(name = "payments.refunded", stream = Account, key = order)]
pub struct Refunded {
    /// The number of the order.
    pub order: u64,
    /// The amount.
    pub cents: u32,
}

/// The aggregate of the payments for one order. It is public because the events name it as their stream, and it needs
/// no fields.
#[derive(Clone, Debug, Default)]
pub struct Account;

#[aggregate(name = "payments.account")]
impl Account {
    fn charged(&mut self, _event: &Charged) {}

    fn refunded(&mut self, _event: &Refunded) {}
}
