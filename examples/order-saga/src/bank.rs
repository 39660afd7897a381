//! The bank, an external system that the shop calls over HTTP. It runs in a process of its own.
//!
//! It gives the guarantees that a saga needs from an external system: a repeated charge or refund takes effect once,
//! and a charge that arrives after its refund is rejected.
//!
//! | state of the payment | `Charge` | `Refund` |
//! |---|---|---|
//! | unknown | charged, unless the card has expired | refunded, with 0 cents |
//! | charged | no change | refunded, unless the refunds to its card are stopped |
//! | refunded | rejected | no change |

use catga::http::{Routes, get, post};
use catga::prelude::*;
use utoipa::ToSchema;

/// The card that the bank declines.
pub(crate) const EXPIRED_CARD: &str = "expired";

/// Charges a card, once per payment id.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "payment.charge", error = BankError)]
pub(crate) struct Charge {
    pub(crate) payment: Uuid,
    pub(crate) card: String,
    pub(crate) cents: u32,
}

/// Refunds a payment. If it was not charged yet, a later charge is rejected.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "payment.refund", error = RefundError)]
pub(crate) struct Refund {
    pub(crate) payment: Uuid,
}

/// Stops the refunds to a card, or allows them again.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "card.stop-refunds")]
pub(crate) struct StopRefunds {
    pub(crate) card: String,
    pub(crate) stopped: bool,
}

/// Returns the totals of all charges and refunds, in cents.
#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "bank.money", reply = Money)]
pub(crate) struct GetMoney {}

/// Why a charge was rejected.
#[derive(DomainError, Debug, thiserror::Error, Serialize, Deserialize)]
pub(crate) enum BankError {
    #[error("the card has expired, or the payment was refunded")]
    #[rejection(code = "payment.declined")]
    Declined,
}

/// Why a refund was rejected.
#[derive(DomainError, Debug, thiserror::Error, Serialize, Deserialize)]
pub(crate) enum RefundError {
    #[error("the bank has stopped the refunds to this card")]
    #[rejection(code = "refund.stopped")]
    Stopped,
}

/// The refunds to a card were stopped, or allowed again.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "card.refunds-switched", stream = Card, key = card)]
struct RefundsSwitched {
    card: String,
    stopped: bool,
}

/// The state of one card.
#[derive(Clone, Default, Serialize)]
struct Card {
    are_refunds_stopped: bool,
}

#[aggregate(name = "card")]
impl Card {
    fn switched(&mut self, event: &RefundsSwitched) {
        self.are_refunds_stopped = event.stopped;
    }
}

/// A card was charged.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "payment.charged", stream = Payment, key = payment)]
struct Charged {
    payment: Uuid,
    #[serde(default)]
    card: Option<String>,
    cents: u32,
}

/// A payment was refunded. `cents` is 0 if the payment was never charged.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "payment.refunded", stream = Payment, key = payment)]
struct Refunded {
    payment: Uuid,
    cents: u32,
}

/// The state of one payment.
#[derive(Clone, Default, Serialize)]
struct Payment {
    card: Option<String>,
    cents: u32,
    is_refunded: bool,
}

#[aggregate(name = "payment")]
impl Payment {
    fn charged(&mut self, event: &Charged) {
        self.card.clone_from(&event.card);
        self.cents = event.cents;
    }

    fn refunded(&mut self, _event: &Refunded) {
        self.is_refunded = true;
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub(crate) struct Money {
    pub(crate) charged: u64,
    pub(crate) refunded: u64,
}

#[projection(name = "money", version = 1)]
impl Money {
    fn charged(&mut self, event: &Charged) {
        self.charged += u64::from(event.cents);
    }

    fn refunded(&mut self, event: &Refunded) {
        self.refunded += u64::from(event.cents);
    }
}

/// The service with the handlers of the bank.
pub(crate) struct Bank {
    pub(crate) money: View<Money>,
}

#[service]
impl Bank {
    async fn charge(&self, cmd: Charge, tx: &mut Tx) -> Answer<(), BankError> {
        let Charge { payment, card, cents } = cmd;
        let stream = tx.open::<Payment>(&payment).await?;
        if card == EXPIRED_CARD || stream.state().is_some_and(|payment| payment.is_refunded) {
            return Err(BankError::Declined.into());
        }

        // If the payment exists, this request repeats an earlier one, and succeeds without a second charge.
        if stream.state().is_none() {
            stream.emit(Charged { payment, card: Some(card), cents })?;
        }
        Ok(())
    }

    async fn refund(&self, cmd: Refund, tx: &mut Tx) -> Answer<(), RefundError> {
        let payment = cmd.payment;
        let stream = tx.open::<Payment>(&payment).await?;
        let Payment { card, cents, is_refunded } = stream.state().cloned().unwrap_or_default();
        if is_refunded {
            return Ok(());
        }
        if let Some(card) = card
            && tx.load::<Card>(&card).await?.is_some_and(|card| card.are_refunds_stopped)
        {
            return Err(RefundError::Stopped.into());
        }

        // A payment that was never charged gets this event too, so that a late charge is rejected.
        stream.emit(Refunded { payment, cents })?;
        Ok(())
    }

    async fn stop_refunds(&self, cmd: StopRefunds, tx: &mut Tx) -> Answer<()> {
        tx.append(RefundsSwitched { card: cmd.card, stopped: cmd.stopped });
        Ok(())
    }

    async fn money(&self, _query: GetMoney) -> Answer<Money> {
        Ok(self.money.read(Money::clone)?)
    }
}

pub(crate) fn routes() -> Routes {
    Routes::new("Bank")
        .version(env!("CARGO_PKG_VERSION"))
        .route("/charges", post::<Charge>())
        .route("/refunds", post::<Refund>())
        .route("/refund-stops", post::<StopRefunds>())
        .route("/money", get::<GetMoney>())
        .history::<Payment>()
        .history::<Card>()
}
