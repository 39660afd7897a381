//! The commands of the shop and their handlers.
//!
//! The type of a handler's first argument says which command it handles. A handler with a `Tx` is one transaction,
//! which loads aggregates and records events. A handler with a `Saga` runs in steps: it may take days, and continues
//! after a crash.

use std::time::Duration;

use catga::prelude::*;
use catga::utoipa::{self, ToSchema};
use futures_util::future::{Either, select};

use crate::order::{Cancelled, Created, Order, Paid, Status};
use crate::warehouse::Warehouse;

/// How long an order waits for its payment before it is cancelled.
const TIME_TO_PAY: Duration = Duration::from_hours(48);

/// Reserves the item, creates the order and waits for its payment.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "order.place", error = OrderError, check = check_order)]
pub(crate) struct PlaceOrder {
    /// The number of the new order.
    pub(crate) order: u64,
    /// The warehouse has everything but a `unicorn`.
    pub(crate) item: String,
    pub(crate) cents: u32,
}

/// Validates the fields of the command before its handler runs.
fn check_order(cmd: &PlaceOrder, faults: &mut FieldFaults) {
    faults.require(!cmd.item.trim().is_empty(), "item", "must not be empty");
    faults.require(cmd.cents > 0, "cents", "must be at least 1");
}

/// Records the payment of an order.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "order.pay", error = OrderError)]
pub(crate) struct PayOrder {
    pub(crate) order: u64,
}

/// Creates the order. It is a step of the saga, and has no route.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.create", error = OrderError)]
struct CreateOrder {
    order: u64,
    item: String,
    cents: u32,
}

/// Cancels the order. It is the compensation of `CreateOrder`.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.cancel")]
struct CancelOrder {
    order: u64,
}

/// Releases the reserved item. It is the compensation of the step `reserve`.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "stock.release")]
struct Release {
    reservation: Uuid,
}

/// The reasons for which the shop rejects a command. An HTTP client gets the `code` and the message.
#[derive(DomainError, Debug, PartialEq, thiserror::Error, Serialize, Deserialize)]
pub(crate) enum OrderError {
    #[error("the item is out of stock")]
    #[rejection(code = "order.out-of-stock")]
    OutOfStock,
    #[error("order {0} exists already")]
    #[rejection(code = "order.exists")]
    Exists(u64),
    #[error("there is no order {0}")]
    #[rejection(code = "order.not-found", kind = NotFound)]
    NotFound(u64),
    #[error("order {0} is paid or cancelled already")]
    #[rejection(code = "order.closed")]
    Closed(u64),
    #[error("order {0} was not paid in time")]
    #[rejection(code = "order.unpaid")]
    Unpaid(u64),
}

/// The service that places, pays and cancels orders.
#[derive(Default)]
pub(crate) struct Shop {
    pub(crate) warehouse: Warehouse,
}

#[service]
impl Shop {
    /// The saga of an order. If it fails, the compensations of its steps run in reverse order.
    async fn place(&self, cmd: PlaceOrder, saga: &Saga) -> Answer<(), OrderError> {
        let PlaceOrder { order, item, cents } = cmd;

        // This id is the same in every attempt and on every node, so the warehouse can recognize a repeated call.
        let reservation = saga.id("reservation");
        saga.run("reserve", || self.warehouse.reserve(reservation, &item))
            .compensate(Release { reservation })
            .await?;
        saga.send(CreateOrder { order, item, cents }).compensate(CancelOrder { order }).await?;

        // Wait for the payment or for the timer, whichever comes first.
        let payment = saga.next::<Paid>(&order);
        let timer = saga.sleep(TIME_TO_PAY);
        match select(payment, timer).await {
            Either::Left((paid, _timer)) => {
                paid?;
                Ok(())
            }
            Either::Right(_) => Err(OrderError::Unpaid(order).into()),
        }
    }

    async fn create(&self, cmd: CreateOrder, tx: &mut Tx) -> Answer<(), OrderError> {
        let CreateOrder { order, item, cents } = cmd;
        if tx.load::<Order>(&order).await?.is_some() {
            return Err(OrderError::Exists(order).into());
        }
        tx.create(Created { order, item, cents })?;
        Ok(())
    }

    async fn pay(&self, cmd: PayOrder, tx: &mut Tx) -> Answer<(), OrderError> {
        let Some(mut order) = tx.load::<Order>(&cmd.order).await? else {
            return Err(OrderError::NotFound(cmd.order).into());
        };
        if order.status != Status::Unpaid {
            return Err(OrderError::Closed(cmd.order).into());
        }
        order.emit(Paid { order: cmd.order, cents: order.cents });
        Ok(())
    }

    /// A payment may arrive just after the saga's timer has ended, so this handler also cancels a paid order, with a
    /// refund.
    async fn cancel(&self, cmd: CancelOrder, tx: &mut Tx) -> Answer<()> {
        // A compensation must succeed if there is nothing to compensate.
        let Some(mut order) = tx.load::<Order>(&cmd.order).await? else { return Ok(()) };
        let refund_cents = match order.status {
            Status::Unpaid => 0,
            Status::Paid => order.cents,
            Status::Cancelled => return Ok(()),
        };
        order.emit(Cancelled { order: cmd.order, refund_cents });
        Ok(())
    }

    /// This handler has no `Tx`, so it may call an external system. It runs at least once.
    async fn release(&self, cmd: Release) -> Answer<()> {
        self.warehouse.release(cmd.reservation).await
    }
}
