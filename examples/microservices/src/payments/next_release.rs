//! The next release of the payment service, in which `Charge` has version 2.
//!
//! A team would change the command in its contracts. Here both releases are in one program, so that the demo can
//! upgrade from one to the other.

use catga::prelude::*;
use catga::{Layer, Module, Past};

use super::{Books, take_payment};
use crate::contracts::payments::{PaymentError, Refund};

/// Adds the service to a node.
pub fn module<E: Layer, H: Layer>(module: Module<E, H>) -> Module<E, H> {
    module.service(|_| Charges).service(|wiring| Books { revenue: wiring.projection() })
}

contract! {
    /// The commands of this release.
    pub PaymentsApi: Charge, Refund
}

/// Takes a payment.
#[derive(Debug, Command, Serialize, Deserialize)]
#[command(name = "payments.charge", version = 2, error = PaymentError, past = ChargeV1)]
pub struct Charge {
    /// The number of the order.
    pub order: u64,
    /// The price of the goods.
    pub goods_cents: u32,
    /// The price of the delivery.
    pub shipping_cents: u32,
}

/// Version 1 of [`Charge`], which the order service still sends. Catga converts it with `From`, so the handler gets
/// only version 2.
#[derive(Past, Deserialize)]
#[past(name = "payments.charge", version = 1)]
struct ChargeV1 {
    order: u64,
    cents: u32,
}

impl From<ChargeV1> for Charge {
    fn from(past: ChargeV1) -> Self {
        Self { order: past.order, goods_cents: past.cents, shipping_cents: 0 }
    }
}

/// Handles version 2 of `Charge`.
struct Charges;

#[service]
impl Charges {
    async fn charge(&self, cmd: Charge, tx: &mut Tx) -> Answer<(), PaymentError> {
        let cents = cmd.goods_cents.saturating_add(cmd.shipping_cents);
        take_payment(cmd.order, cents, tx)
    }
}
