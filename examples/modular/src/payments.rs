//! The module that takes and refunds payments. This file has its settings and its public messages, and `state` has
//! their handlers.

mod state;

use catga::prelude::*;
use catga::utoipa::{self, ToSchema};
use catga::{Layer, Module};

/// The section `[modules.payments]` of the configuration.
#[derive(Debug, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// Larger payments are declined.
    pub card_limit_cents: u32,
}

impl Default for Settings {
    fn default() -> Self {
        Self { card_limit_cents: 10_000 }
    }
}

/// Adds the module to a node.
pub fn module<E: Layer, H: Layer>(module: Module<E, H>, settings: Settings) -> Module<E, H> {
    module.service(|wiring| state::Payments::new(wiring, settings))
}

/// Takes a payment.
#[derive(Debug, Command, Serialize, Deserialize)]
#[command(name = "payments.charge", error = PaymentError)]
pub struct Charge {
    /// The id of the payment.
    pub payment: Uuid,
    /// The amount.
    pub cents: u32,
}

/// Refunds a payment.
#[derive(Debug, Command, Serialize, Deserialize)]
#[command(name = "payments.refund")]
pub struct Refund {
    /// The id of the payment.
    pub payment: Uuid,
}

/// Asks for the sum of all payments that were not refunded, in cents.
#[derive(Debug, Query, Serialize, Deserialize, ToSchema)]
#[query(name = "payments.revenue", reply = u64)]
pub struct GetRevenue {}

/// Why a payment was not taken.
#[derive(Debug, PartialEq, DomainError, Serialize, Deserialize, thiserror::Error)]
pub enum PaymentError {
    /// The amount is above the limit.
    #[error("the payment was declined")]
    #[rejection(code = "payments.declined")]
    Declined,
}
