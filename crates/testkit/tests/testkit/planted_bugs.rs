//! A checkout whose saga can have one bug on purpose.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use catga::prelude::*;

pub(crate) const HOUR: Duration = Duration::from_hours(1);

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Bug {
    NoRelease,
    NoIdempotencyKey,
    IgnoresRejection,
    NotDeterministic,
    AcceptsLateCharge,
    RefundsTwice,
    RejectsUnknownRefund,
}

#[derive(Clone, Debug, PartialEq, DomainError, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum CheckoutError {
    #[error("declined")]
    #[rejection(code = "declined")]
    Declined,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "place", error = CheckoutError)]
pub(crate) struct Place {}

/// Waits for a delivery, and places an order as its child. Replies with the pieces that the view has.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "backorder", reply = i64, error = CheckoutError)]
pub(crate) struct Backorder {}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "move", error = CheckoutError)]
pub(crate) struct Move {
    pub(crate) pieces: i64,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "refund", error = CheckoutError)]
pub(crate) struct Refund {
    payment: Uuid,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "moved", stream = Stock, key = sku)]
pub(crate) struct Moved {
    sku: String,
    pub(crate) pieces: i64,
}

pub(crate) fn moved(pieces: i64) -> Moved {
    Moved { sku: "cup".into(), pieces }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Stock(pub(crate) i64);

#[aggregate(name = "stock")]
impl Stock {
    fn moved(&mut self, event: &Moved) {
        self.0 += event.pieces;
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Pieces(pub(crate) i64);

#[projection(name = "pieces", version = 1)]
impl Pieces {
    fn moved(&mut self, event: &Moved) {
        self.0 += event.pieces;
    }
}

#[derive(Default)]
struct Bank {
    charged: BTreeMap<Uuid, i64>,
    refunded: BTreeSet<Uuid>,
    held: i64,
}

#[derive(Default)]
pub(crate) struct Checkout {
    bug: Option<Bug>,
    bank: Mutex<Bank>,
    clock: AtomicU64,
}

impl Checkout {
    pub(crate) fn with(bug: Bug) -> Self {
        Self { bug: Some(bug), ..Self::default() }
    }

    pub(crate) fn held(&self) -> i64 {
        self.bank.lock().expect("not poisoned").held
    }

    fn has(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    async fn charge(&self, payment: Uuid) -> Answer<(), CheckoutError> {
        tokio::time::sleep(Duration::from_millis(20)).await;
        let mut bank = self.bank.lock().expect("not poisoned");
        if bank.refunded.contains(&payment) && !self.has(Bug::AcceptsLateCharge) {
            return Err(CheckoutError::Declined.into());
        }
        if bank.charged.insert(payment, 500).is_none() || self.has(Bug::NoIdempotencyKey) {
            bank.held += 500;
        }
        Ok(())
    }
}

#[service]
impl Checkout {
    async fn place(&self, _cmd: Place, saga: &Saga) -> Answer<(), CheckoutError> {
        let reserve = saga.send(Move { pieces: -2 });
        match self.has(Bug::NoRelease) {
            true => reserve.await?,
            false => reserve.compensate(Move { pieces: 2 }).await?,
        }
        let payment = saga.id("payment");
        let charge = saga.run("charge", || self.charge(payment)).within(HOUR);
        let charged = charge.compensate(Refund { payment }).await;
        if self.has(Bug::NotDeterministic) {
            let now = self.clock.fetch_add(1, Ordering::Relaxed);
            saga.run(&("label", now), || async { Answer::<(), CheckoutError>::Ok(()) }).await?;
        }
        if self.has(Bug::IgnoresRejection) { Ok(()) } else { charged }
    }

    async fn shift(&self, cmd: Move, tx: &mut Tx) -> Answer<(), CheckoutError> {
        tx.append(moved(cmd.pieces));
        Ok(())
    }

    async fn refund(&self, cmd: Refund) -> Answer<(), CheckoutError> {
        let mut bank = self.bank.lock().expect("not poisoned");
        let charged = bank.charged.get(&cmd.payment).copied();
        if charged.is_none() && self.has(Bug::RejectsUnknownRefund) {
            return Err(CheckoutError::Declined.into());
        }
        if bank.refunded.insert(cmd.payment) || self.has(Bug::RefundsTwice) {
            bank.held -= charged.unwrap_or_default();
        }
        Ok(())
    }
}

pub(crate) struct Backorders(pub(crate) View<Pieces>);

#[service]
impl Backorders {
    async fn backorder(&self, _cmd: Backorder, saga: &Saga) -> Answer<i64, CheckoutError> {
        saga.next::<Moved>("cup").await?;
        let count = || async { Answer::<_, CheckoutError>::Ok(self.0.read(|pieces| pieces.0)?) };
        let pieces = saga.run("count", count).await?;
        saga.send(Place {}).compensate(Move { pieces: 2 }).await?;
        Ok(pieces)
    }
}
