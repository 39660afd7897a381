//! Owns the service of the nodes. An order is a saga with an external step, a wait, a timer, a child and compensations.
//!
//! No handler checks whether it has run before. Each one counts its [`Stage`] in a till, so a step that is lost or
//! doubled changes the [`Totals`].

pub(super) mod records;

use std::fs::OpenOptions;
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use catga::http::{Routes, get, post};
use catga::prelude::*;
use catga::utoipa::{self, ToSchema};

use self::records::{
    Carried, Closed, Counted, Ledger, LedgerTable, Opened, Order, Paid, Stage, Till, Totals,
};

/// The number of long streams, for which the commands compete.
const TILLS: u32 = 8;
/// A till begins again after about this many events.
const TILL_EVENTS: u64 = 32;

/// Returns true if the order is rejected after its payment, and compensated.
pub(super) fn is_cancelled(order: u32) -> bool {
    order % 3 == 1
}

/// Answers with the number of the order.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "order.place", reply = u32, error = OrderError)]
pub(super) struct Place {
    pub(super) order: u32,
    /// Takes space until it is forgotten.
    pub(super) note: String,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.open", error = OrderError)]
struct Open {
    order: u32,
    note: String,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.ship", error = OrderError)]
struct Ship {
    order: u32,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.close", error = OrderError)]
struct Close {
    order: u32,
    stage: Stage,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "payment.refund")]
struct Refund {
    order: u32,
    payment: Uuid,
}

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "order.rate")]
pub(super) struct Rate {
    pub(super) order: u32,
}

/// Adds up the aggregates.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "tills.sum", reply = Totals)]
pub(super) struct SumTills {}

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "tills.ledgers", reply = Ledgers)]
struct GetLedgers {}

/// The same fold, by the projection and by the table.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(super) struct Ledgers {
    pub(super) view: Ledger,
    pub(super) table: Ledger,
}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum OrderError {
    #[error("the order was cancelled")]
    #[rejection(code = "order.cancelled")]
    Cancelled,
    #[error("the order was never opened")]
    #[rejection(code = "order.missing")]
    Missing,
}

pub(super) struct Tills {
    /// The external system: a file to which all nodes append `charge` or `refund`, the order and the payment.
    pub(super) bank: PathBuf,
    pub(super) view: View<Ledger>,
    pub(super) table: Table<LedgerTable>,
}

#[service]
impl Tills {
    async fn place(&self, Place { order, note }: Place, saga: &Saga) -> Answer<u32, OrderError> {
        let payment = saga.id("payment");
        let charge =
            || async { Answer::<(), OrderError>::Ok(self.book("charge", order, payment)?) };
        saga.run("charge", charge).compensate(Refund { order, payment }).await?;
        let cancel = Close { order, stage: Stage::Cancelled };
        saga.send(Open { order, note }).compensate(cancel).await?;
        saga.next::<Paid>(&order).await?;
        if is_cancelled(order) {
            return Err(OrderError::Cancelled.into());
        }
        saga.send(Ship { order }).await?;
        Ok(order)
    }

    async fn ship(&self, Ship { order }: Ship, saga: &Saga) -> Answer<(), OrderError> {
        saga.sleep(Duration::from_millis(50)).await;
        saga.send(Close { order, stage: Stage::Shipped }).await
    }

    async fn open(&self, Open { order, note }: Open, tx: &mut Tx) -> Answer<(), OrderError> {
        tx.append(Opened { order, note });
        Ok(count(tx, Stage::Opened, order).await?)
    }

    #[subscriber(name = "payments", each = "cluster", from = "start")]
    async fn pay(&self, event: &Opened, tx: &mut Tx) -> Result<(), Fault> {
        tx.append(Paid { order: event.order });
        count(tx, Stage::Paid, event.order).await
    }

    async fn close(&self, Close { order, stage }: Close, tx: &mut Tx) -> Answer<(), OrderError> {
        tx.load::<Order>(&order).await?.ok_or(OrderError::Missing)?.end(Closed { order });
        Ok(count(tx, stage, order).await?)
    }

    async fn refund(&self, cmd: Refund) -> Answer<()> {
        Ok(self.book("refund", cmd.order, cmd.payment)?)
    }

    async fn rate(&self, cmd: Rate, tx: &mut Tx) -> Answer<()> {
        Ok(count(tx, Stage::Rated, cmd.order).await?)
    }

    async fn sum_tills(&self, _cmd: SumTills, tx: &mut Tx) -> Answer<Totals> {
        let mut sum = Totals::default();
        for till in 0..TILLS {
            if let Some(till) = tx.load::<Till>(&till).await? {
                sum.merge(&till.totals);
            }
        }
        Ok(sum)
    }

    async fn ledgers(&self, _query: GetLedgers) -> Answer<Ledgers> {
        let view = self.view.read(Ledger::clone)?;
        Ok(Ledgers { view, table: LedgerTable::read(&self.table).await? })
    }
}

impl Tills {
    fn book(&self, what: &str, order: u32, payment: Uuid) -> Result<(), Fault> {
        let line = format!("{what} {order} {payment}\n");
        let bank = OpenOptions::new().create(true).append(true).open(&self.bank);
        let booked = bank.and_then(|mut bank| bank.write_all(line.as_bytes()));
        booked.map_err(|error| Fault::internal(error.to_string()))
    }
}

async fn count(tx: &mut Tx, stage: Stage, order: u32) -> Result<(), Fault> {
    let till = order % TILLS;
    let mut loaded = tx.open::<Till>(&till).await?.emit(Counted { till, stage, order })?;
    if loaded.version().is_multiple_of(TILL_EVENTS) {
        loaded.begin_again(Carried { till, totals: loaded.totals.clone() });
    }
    Ok(())
}

pub(super) fn routes() -> Routes {
    Routes::new("Workload")
        .route("/orders", post::<Place>())
        .route("/ratings", post::<Rate>())
        .route("/sums", post::<SumTills>())
        .route("/ledgers", get::<GetLedgers>())
}
