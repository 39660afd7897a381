//! The saga that fulfils an order: it reserves the stock, and then charges the customer.
//!
//! Each step and each compensation is one SQL transaction in the shop's tables. Catga may run either more than once, as
//! after a crash. The SQL functions `catga.once` and `catga.undo` make sure that only one run changes the rows.

use std::time::Duration;

use catga::prelude::*;
use sqlx::PgPool;

/// The time limit of the step `reserve`. It is short because the demo waits for it. An outage that lasts longer cancels
/// the orders that are in this step.
const RESERVE_WITHIN: Duration = Duration::from_secs(5);

// In each of these statements, `$1` is the id of the order.

/// Takes the order's quantity from the stock. It matches no row if the stock is too low.
const RESERVE: &str = "update shop.products set stock = stock - quantity from shop.orders
    where id = $1 and name = product and stock >= quantity";
/// Reverses [`RESERVE`].
const RELEASE: &str = "update shop.products set stock = stock + quantity from shop.orders
    where id = $1 and name = product";
/// Marks the order as paid, and takes its price from the account. It matches no row if the balance is too low.
const CHARGE: &str =
    "with paid as (update shop.orders set state = 'paid' where id = $1 returning *)
    update shop.accounts a set cents = a.cents - paid.cents from paid
    where a.customer = paid.customer and a.cents >= paid.cents";
/// Returns the price of the order to the account.
const REFUND: &str = "update shop.accounts a set cents = a.cents + o.cents from shop.orders o
    where id = $1 and a.customer = o.customer";

/// Reserves the stock of an order, and charges its customer.
#[derive(Debug, PartialEq, Eq, Command, Serialize, Deserialize)]
#[command(name = "order.fulfil", error = OrderError)]
pub struct Fulfil {
    /// The id of the order's row in `shop.orders`.
    pub order: i64,
}

/// The compensation of the step `reserve`.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "stock.release")]
struct Release {
    /// The id that the step has passed to `catga.once`.
    step: Uuid,
    order: i64,
}

/// The compensation of the step `charge`.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "account.refund")]
struct Refund {
    /// The id that the step has passed to `catga.once`.
    step: Uuid,
    order: i64,
}

/// Marks the order as cancelled.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.cancel")]
struct Cancel {
    order: i64,
}

/// Why an order is cancelled.
#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
pub enum OrderError {
    /// The stock is too low.
    #[error("the product is sold out")]
    #[rejection(code = "order.sold-out")]
    SoldOut,
    /// The balance is too low.
    #[error("the customer cannot pay")]
    #[rejection(code = "order.unpaid")]
    Unpaid,
}

/// The service with the saga and its compensations.
#[derive(Debug)]
pub struct Shop {
    /// The connections of the steps. The axum handlers have another pool, so that they never wait behind a backlog of
    /// steps.
    pub pool: PgPool,
}

#[service]
impl Shop {
    async fn fulfil(&self, cmd: Fulfil, saga: &Saga) -> Answer<(), OrderError> {
        let order = cmd.order;
        // Compensations run in reverse order. So if the saga fails, this one runs last, after the stock and the money
        // are back.
        saga.compensate(Cancel { order });

        // The id is the same in every attempt, so `catga.once` can recognize a repeated step.
        let step = saga.id("reserve");
        saga.run("reserve", || self.once(step, RESERVE, order, OrderError::SoldOut))
            .within(RESERVE_WITHIN)
            .compensate(Release { step, order })
            .await?;

        let step = saga.id("charge");
        saga.run("charge", || self.once(step, CHARGE, order, OrderError::Unpaid))
            .compensate(Refund { step, order })
            .await
    }

    async fn release(&self, cmd: Release) -> Answer<()> {
        Ok(self.undo(cmd.step, RELEASE, cmd.order).await.map_err(Fault::from_error)?)
    }

    async fn refund(&self, cmd: Refund) -> Answer<()> {
        Ok(self.undo(cmd.step, REFUND, cmd.order).await.map_err(Fault::from_error)?)
    }

    /// Running this update twice changes nothing more, so it needs no `catga.once`.
    async fn cancel(&self, cmd: Cancel) -> Answer<()> {
        let cancel = sqlx::query("update shop.orders set state = 'cancelled' where id = $1");
        cancel.bind(cmd.order).execute(&self.pool).await.map_err(Fault::from_error)?;
        Ok(())
    }
}

impl Shop {
    /// Runs `update` for the step with the id `step`, unless an earlier attempt of that step has committed.
    ///
    /// If `update` matches no row, the step fails with `rejection`. An error of the database is a fault, which the saga
    /// retries.
    async fn once(
        &self,
        step: Uuid,
        update: &'static str,
        order: i64,
        rejection: OrderError,
    ) -> Answer<(), OrderError> {
        let mut db = self.pool.begin().await.map_err(Fault::from_error)?;
        let is_first: bool = sqlx::query_scalar("select catga.once($1)")
            .bind(step.to_string())
            .fetch_one(&mut *db)
            .await
            .map_err(Fault::from_error)?;
        if is_first {
            let updated = sqlx::query(update)
                .bind(order)
                .execute(&mut *db)
                .await
                .map_err(Fault::from_error)?;
            if updated.rows_affected() == 0 {
                // Returning without a commit rolls back `catga.once` too, so the compensation changes nothing.
                return Err(rejection.into());
            }
        }
        Ok(db.commit().await.map_err(Fault::from_error)?)
    }

    /// Runs `update` if the step with the id `step` has committed, and is not yet compensated.
    async fn undo(&self, step: Uuid, update: &'static str, order: i64) -> sqlx::Result<()> {
        let mut db = self.pool.begin().await?;
        let was_done: bool = sqlx::query_scalar("select catga.undo($1)")
            .bind(step.to_string())
            .fetch_one(&mut *db)
            .await?;
        if was_done {
            sqlx::query(update).bind(order).execute(&mut *db).await?;
        }
        // Commit even without an update. That stops a slow attempt of the step from changing the rows later.
        db.commit().await
    }
}
