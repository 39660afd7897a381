//! The private part of the module `payments`: its events, its aggregate, its projection and its handlers.

use catga::Wiring;
use catga::prelude::*;

use super::{Charge, GetRevenue, PaymentError, Refund, Settings};

/// A payment was taken.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "payments.charged", stream = Payment, key = payment)]
struct Charged {
    payment: Uuid,
    cents: u32,
}

/// A payment was paid back.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "payments.refunded", stream = Payment, key = payment)]
struct Refunded {
    payment: Uuid,
    cents: u32,
}

/// The state of one payment.
#[derive(Clone)]
struct Payment {
    /// What was charged and not yet refunded.
    refundable_cents: u32,
}

#[aggregate(name = "payments.payment")]
impl Payment {
    fn charged(event: &Charged) -> Self {
        Self { refundable_cents: event.cents }
    }

    fn refunded(&mut self, event: &Refunded) {
        self.refundable_cents -= event.cents;
    }
}

/// The sum of all payments that were not refunded, in cents.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Revenue(u64);

#[projection(name = "payments.revenue", version = 1)]
impl Revenue {
    fn charged(&mut self, event: &Charged) {
        self.0 += u64::from(event.cents);
    }

    fn refunded(&mut self, event: &Refunded) {
        self.0 -= u64::from(event.cents);
    }
}

/// The service of the module.
pub(super) struct Payments {
    revenue: View<Revenue>,
    settings: Settings,
}

impl Payments {
    pub(super) fn new(wiring: &mut Wiring, settings: Settings) -> Self {
        Self { revenue: wiring.projection(), settings }
    }
}

#[service]
impl Payments {
    async fn charge(&self, cmd: Charge, tx: &mut Tx) -> Answer<(), PaymentError> {
        if cmd.cents > self.settings.card_limit_cents {
            return Err(PaymentError::Declined.into());
        }
        tx.create(Charged { payment: cmd.payment, cents: cmd.cents })?;
        Ok(())
    }

    /// A compensation must succeed if there is nothing to compensate, so an unknown or refunded payment is no error.
    async fn refund(&self, cmd: Refund, tx: &mut Tx) -> Answer<()> {
        let stream = tx.open::<Payment>(&cmd.payment).await?;
        if let Some(mut payment) = stream.into_loaded()
            && payment.refundable_cents > 0
        {
            let cents = payment.refundable_cents;
            payment.emit(Refunded { payment: cmd.payment, cents });
        }
        Ok(())
    }

    async fn revenue(&self, _query: GetRevenue) -> Answer<u64> {
        Ok(self.revenue.read(|revenue| revenue.0)?)
    }
}
