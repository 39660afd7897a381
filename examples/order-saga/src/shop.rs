//! The shop: a saga for orders by card, a saga for orders on account, and the handlers of their steps and
//! compensations.
//!
//! - [`messages`] has the commands, the queries and the rejections.
//! - [`order`] has the events of an order, its aggregate, and the projection of the sales.
//! - [`partner`] is the HTTP client for the bank and the warehouse.
//! - [`basket`] has a third saga, whose steps run in parallel.
//! - [`mail`] has the subscribers that write to customers.

pub(crate) mod basket;
pub(crate) mod mail;
pub(crate) mod messages;
pub(crate) mod order;
pub(crate) mod partner;

use std::time::Duration;

use catga::history::{At, StateError};
use catga::http::{Routes, get, post};
use catga::prelude::*;
use catga::{Loaded, NodeHandle};
use futures_util::future::{Either, select};

use self::messages::{
    CallOffOrder, CancelOrder, CreateOrder, GetOrder, GetSales, PayOrder, PlaceBasket,
    PlaceOnAccount, PlaceOrder, ShopError,
};
use self::order::{Cancelled, Created, Item, Order, OrderBook, Paid, Sales, Status};
use self::partner::Partner;
use crate::bank::{Charge, Refund, RefundError};
use crate::warehouse::{Release, Reserve};

/// The header in which a gateway names the user whom it has authenticated.
pub(crate) const CALLER: &str = "x-user";

/// The service that places, pays, cancels and reads orders.
pub(crate) struct Shop {
    pub(crate) bank: Partner,
    pub(crate) warehouse: Partner,
    /// Reads single orders from the journal.
    pub(crate) node: NodeHandle,
    pub(crate) book: View<OrderBook>,
}

#[service]
impl Shop {
    /// The saga of an order by card. If a step is rejected, the compensations run in reverse order.
    async fn place(&self, cmd: PlaceOrder, saga: &Saga) -> Answer<Order, ShopError> {
        let PlaceOrder { order, card, item } = cmd;

        // This id is the same in every attempt and on every node, so the bank can recognize a repeated charge.
        let payment = saga.id("payment");
        let charge = Charge { payment, card, cents: item.cents };
        saga.run("charge", || self.bank.post("/charges", &charge))
            .compensate(Refund { payment })
            .await?;
        self.reserve(&item, saga).await?;
        saga.send(CreateOrder { order, item, status: Status::Paid }).await
    }

    /// The saga of an order on account. It waits until the order is paid, or until its term ends.
    async fn on_account(&self, cmd: PlaceOnAccount, saga: &Saga) -> Answer<Order, ShopError> {
        let PlaceOnAccount { order, item, term_seconds } = cmd;
        self.reserve(&item, saga).await?;
        let create = CreateOrder { order, item, status: Status::Unpaid };
        let created = saga.send(create).compensate(CancelOrder { order }).await?;

        // Wait for the payment or for the end of the term, whichever comes first.
        let term = saga.sleep(Duration::from_secs(term_seconds));
        let payment = saga.next::<Paid>(&order);
        match select(payment, term).await {
            Either::Left((paid, _)) => {
                paid?;
            }
            // A payment may arrive just after the timer. The handler of `CancelOrder` decides in its transaction: if
            // the order is paid by then, the handler rejects the command, and the saga succeeds.
            Either::Right(_) => match saga.send(CancelOrder { order }).await {
                Ok(()) => return Err(ShopError::Unpaid(order).into()),
                Err(Failure::Domain(ShopError::AlreadyPaid(_))) => {}
                Err(failure) => return Err(failure),
            },
        }
        Ok(Order { status: Status::Paid, ..created })
    }

    /// The compensation of the step `charge`. If the bank rejects it, the saga is stuck until an operator retries it.
    async fn refund(&self, cmd: Refund) -> Answer<(), RefundError> {
        let rejection_of = |code: &str| (code == "refund.stopped").then_some(RefundError::Stopped);
        self.bank.call("/refunds", &cmd, rejection_of).await
    }

    /// The compensation of the step `reserve`. The warehouse never rejects it.
    async fn release(&self, cmd: Release) -> Answer<()> {
        self.warehouse.call("/releases", &cmd, |_code| None).await
    }

    async fn create(&self, cmd: CreateOrder, tx: &mut Tx) -> Answer<Order, ShopError> {
        let CreateOrder { order, item, status } = cmd;
        let stream = tx.open::<Order>(&order).await?;
        if stream.state().is_some() {
            return Err(ShopError::Exists(order).into());
        }
        Ok(stream.emit(Created { order, item, status })?.into_state())
    }

    async fn pay(&self, cmd: PayOrder, tx: &mut Tx) -> Answer<Order, ShopError> {
        let mut order = load(tx, cmd.order).await?;
        match order.status {
            Status::Unpaid => order.emit(Paid { order: cmd.order }),
            Status::Paid => return Err(ShopError::AlreadyPaid(cmd.order).into()),
            Status::Cancelled => return Err(ShopError::Unpaid(cmd.order).into()),
        }
        Ok(order.into_state())
    }

    async fn cancel(&self, cmd: CancelOrder, tx: &mut Tx) -> Answer<(), ShopError> {
        cancel_unless_paid(tx, Cancelled { order: cmd.order, reason: None }).await
    }

    async fn call_off(&self, cmd: CallOffOrder, tx: &mut Tx) -> Answer<(), ShopError> {
        cancel_unless_paid(tx, Cancelled { order: cmd.order, reason: Some(cmd.reason) }).await
    }

    /// Reading one aggregate needs no view, because the journal finds the events of a stream by its key.
    async fn get(&self, query: GetOrder) -> Answer<Order, ShopError> {
        let node = self.node.get()?;
        match node.state::<Order>(&query.order).at(At::Latest).await {
            Ok(found) => Ok(found.state),
            Err(StateError::Fault(fault)) => Err(fault.into()),
            Err(_) => Err(ShopError::NotFound(query.order).into()),
        }
    }

    async fn sales(&self, _query: GetSales) -> Answer<Sales> {
        Ok(self.book.read(OrderBook::sales)?)
    }
}

impl Shop {
    /// Reserves the stock for `item`, as a step of either saga.
    async fn reserve(&self, item: &Item, saga: &Saga) -> Answer<(), ShopError> {
        let reservation = saga.id("reservation");
        let reserve = Reserve { reservation, sku: item.sku.clone(), pieces: item.pieces };
        saga.run("reserve", || self.warehouse.post("/reservations", &reserve))
            .compensate(Release { reservation })
            .await
    }
}

/// Records `event` if the order is unpaid. An order that is already cancelled is no error, since a saga sends
/// `CancelOrder` both at the end of the term and as a compensation.
async fn cancel_unless_paid(tx: &mut Tx, event: Cancelled) -> Answer<(), ShopError> {
    let mut order = load(tx, event.order).await?;
    match order.status {
        Status::Unpaid => order.emit(event),
        Status::Paid => return Err(ShopError::AlreadyPaid(event.order).into()),
        Status::Cancelled => {}
    }
    Ok(())
}

/// Loads an order, and rejects the command if there is none.
async fn load(tx: &mut Tx, order: u64) -> Answer<Loaded<Order>, ShopError> {
    Ok(tx.load(&order).await?.ok_or(ShopError::NotFound(order))?)
}

/// Maps HTTP paths to the shop's messages. The caller of a request is the user in the header [`CALLER`].
pub(crate) fn routes() -> Routes {
    let location = |order: &Order| format!("/orders/{}", order.order);
    Routes::new("Shop")
        .version(env!("CARGO_PKG_VERSION"))
        .route("/orders", post::<PlaceOrder>().created(location))
        .route("/orders-on-account", post::<PlaceOnAccount>().created(location))
        .route("/baskets", post::<PlaceBasket>().created(location))
        .route("/orders/{order}", get::<GetOrder>())
        .route("/payments", post::<PayOrder>())
        .route("/cancellations", post::<CallOffOrder>())
        .route("/sales", get::<GetSales>())
        .principal(|headers| Some(headers.get(CALLER)?.to_str().ok()?.to_owned()))
        .history::<Order>()
}
