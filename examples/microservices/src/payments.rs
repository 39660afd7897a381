//! The payment service, which takes and refunds payments. No handler looks for duplicates, because each step of a saga
//! takes effect once.
//!
//! [`next_release`] is a later version of this service, to which the demo upgrades.

pub mod next_release;

use catga::http::get;
use catga::prelude::*;
use catga::{Layer, Module, Routes};
use utoipa::ToSchema;

use crate::contracts::payments::{Charge, Charged, PaymentError, Refund, Refunded};

/// Larger payments are declined.
pub const CARD_LIMIT_CENTS: u32 = 50_000;

/// Adds the service to a node.
pub fn module<E: Layer, H: Layer>(module: Module<E, H>) -> Module<E, H> {
    module.service(|_| Charges).service(|wiring| Books { revenue: wiring.projection() })
}

/// Adds the routes of the service.
pub fn routes(routes: Routes) -> Routes {
    routes.route("/revenue", get::<GetRevenue>())
}

/// Asks for the sums of all payments and refunds.
#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "payments.revenue", reply = Revenue)]
struct GetRevenue {}

/// The sums of all payments and refunds, in cents.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Revenue {
    /// The sum of the payments.
    pub charged: u64,
    /// The sum of the refunds.
    pub refunded: u64,
}

#[projection(name = "payments.revenue", version = 1)]
impl Revenue {
    fn charged(&mut self, event: &Charged) {
        self.charged += u64::from(event.cents);
    }

    fn refunded(&mut self, event: &Refunded) {
        self.refunded += u64::from(event.cents);
    }
}

/// Handles `Charge`. It is apart from [`Books`] because the next release replaces only this handler.
struct Charges;

#[service]
impl Charges {
    async fn charge(&self, cmd: Charge, tx: &mut Tx) -> Answer<(), PaymentError> {
        take_payment(cmd.order, cmd.cents, tx)
    }
}

/// Records a payment, unless it is above the limit. Both releases use this function.
fn take_payment(order: u64, cents: u32, tx: &mut Tx) -> Answer<(), PaymentError> {
    if cents > CARD_LIMIT_CENTS {
        return Err(PaymentError::Declined.into());
    }
    tx.append(Charged { order, cents });
    Ok(())
}

/// The handlers that are the same in both releases.
struct Books {
    revenue: View<Revenue>,
}

#[service]
impl Books {
    async fn refund(&self, cmd: Refund, tx: &mut Tx) -> Answer<()> {
        tx.append(Refunded { order: cmd.order, cents: cmd.cents });
        Ok(())
    }

    async fn revenue(&self, _query: GetRevenue) -> Answer<Revenue> {
        Ok(self.revenue.read(|revenue| *revenue)?)
    }
}
