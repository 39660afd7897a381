//! The shop: two sagas, and the commands of their steps and compensations.

pub(crate) mod basket;
pub(crate) mod mail;
pub(crate) mod messages;
pub(crate) mod order;
pub(crate) mod partner;

use std::time::Duration;

use catga::http::{Routes, get, post};
use catga::prelude::*;
use catga::{At, Loaded, NodeHandle, StateError};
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

pub(crate) struct Shop {
    pub(crate) bank: Partner,
    pub(crate) warehouse: Partner,
    pub(crate) node: NodeHandle,
    pub(crate) book: View<OrderBook>,
}

#[service]
impl Shop {
    /// A rejection of any step compensates the steps so far, in reverse order.
    async fn place(&self, cmd: PlaceOrder, saga: &Saga) -> Answer<Order, ShopError> {
        let PlaceOrder { order, card, item } = cmd;
        let payment = saga.id("payment"); // the same in every attempt, on every node
        let charge = Charge { payment, card, cents: item.cents };
        saga.run("charge", || self.bank.post("/charges", &charge))
            .compensate(Refund { payment })
            .await?;
        self.reserve(&item, saga).await?;
        saga.send(CreateOrder { order, item, status: Status::Paid }).await
    }

    async fn on_account(&self, cmd: PlaceOnAccount, saga: &Saga) -> Answer<Order, ShopError> {
        let PlaceOnAccount { order, item, term_seconds } = cmd;
        self.reserve(&item, saga).await?;
        let create = CreateOrder { order, item, status: Status::Unpaid };
        let created = saga.send(create).compensate(CancelOrder { order }).await?;
        let term = saga.sleep(Duration::from_secs(term_seconds));
        match select(saga.next::<Paid>(&order), term).await {
            Either::Left((paid, _)) => paid.map(drop)?,
            // A payment may arrive just after the timer. The transaction decides which one counts.
            Either::Right(_) => match saga.send(CancelOrder { order }).await {
                Ok(()) => return Err(ShopError::Unpaid(order).into()),
                Err(Failure::Domain(ShopError::AlreadyPaid(_))) => {}
                Err(failure) => return Err(failure),
            },
        }
        Ok(Order { status: Status::Paid, ..created })
    }

    async fn refund(&self, cmd: Refund) -> Answer<(), RefundError> {
        let stopped = |code: &str| (code == "refund.stopped").then_some(RefundError::Stopped);
        self.bank.call("/refunds", &cmd, stopped).await
    }

    async fn release(&self, cmd: Release) -> Answer<()> {
        self.warehouse.call("/releases", &cmd, |_| None).await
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
        cancel(tx, Cancelled { order: cmd.order, reason: None }).await
    }

    async fn call_off(&self, cmd: CallOffOrder, tx: &mut Tx) -> Answer<(), ShopError> {
        cancel(tx, Cancelled { order: cmd.order, reason: Some(cmd.reason) }).await
    }

    async fn get(&self, query: GetOrder) -> Answer<Order, ShopError> {
        match self.node.get()?.state::<Order>(&query.order).at(At::Latest).await {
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
    /// A step of both sagas.
    async fn reserve(&self, item: &Item, saga: &Saga) -> Answer<(), ShopError> {
        let reservation = saga.id("reservation");
        let reserve = Reserve { reservation, sku: item.sku.clone(), pieces: item.pieces };
        saga.run("reserve", || self.warehouse.post("/reservations", &reserve))
            .compensate(Release { reservation })
            .await
    }
}

async fn cancel(tx: &mut Tx, event: Cancelled) -> Answer<(), ShopError> {
    let mut order = load(tx, event.order).await?;
    match order.status {
        Status::Unpaid => order.emit(event),
        Status::Paid => return Err(ShopError::AlreadyPaid(event.order).into()),
        Status::Cancelled => {}
    }
    Ok(())
}

async fn load(tx: &mut Tx, order: u64) -> Answer<Loaded<Order>, ShopError> {
    Ok(tx.load(&order).await?.ok_or(ShopError::NotFound(order))?)
}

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
