//! A monolith with the modules orders and payments, and the two programs that it becomes.

use std::time::Duration;

use catga::Builder;
use catga::applications::{Export, Import};
use catga::prelude::*;

use crate::applications::wire::Plug;

/// What happens once for each order. The comments say by which kind of job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Stage {
    /// A step within orders.
    Opened,
    /// A send within orders.
    Reminded,
    /// A step from orders to payments.
    Paid,
    /// A send from orders to payments.
    Tipped,
    /// A compensation from orders to payments.
    Refunded,
    /// A step of a saga within payments.
    Booked,
    /// A send from payments to orders.
    Confirmed,
}

impl Stage {
    pub(super) fn all_of(order: u64) -> Vec<Self> {
        use Stage::{Booked, Confirmed, Opened, Paid, Refunded, Reminded, Tipped};
        let all = [Opened, Reminded, Paid, Tipped, Refunded, Booked, Confirmed];
        all.into_iter().filter(|it| *it != Refunded || fails(order)).collect()
    }
}

fn fails(order: u64) -> bool {
    order.is_multiple_of(3)
}

/// Up to 16 s, so that jobs of each kind are open at each moment.
fn delay(order: u64, stage: Stage) -> Duration {
    Duration::from_secs((order * 7 + stage as u64 * 5) % 17)
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.reached", stream = Order, key = order)]
pub(super) struct InOrders {
    pub(super) order: u64,
    pub(super) stage: Stage,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "payment.reached", stream = Payment, key = order)]
pub(super) struct InPayments {
    pub(super) order: u64,
    pub(super) stage: Stage,
}

#[derive(Clone, Default)]
pub(super) struct Order;

#[aggregate(name = "order")]
impl Order {
    fn reached(&mut self, _event: &InOrders) {}
}

#[derive(Clone, Default)]
pub(super) struct Payment;

#[aggregate(name = "payment")]
impl Payment {
    fn reached(&mut self, _event: &InPayments) {}
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.place")]
pub(super) struct Place(pub(super) u64);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.note")]
struct Note(u64, Stage);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.confirm")]
struct Confirm(u64);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "payment.pay")]
struct Pay(u64, Stage);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "payment.settle")]
struct Settle(u64);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "payment.book")]
struct Book(u64);

contract! { OrdersApi: Confirm }
contract! { PaymentsApi: Pay }

struct Orders;

#[service]
impl Orders {
    async fn place(&self, Place(order): Place, saga: &Saga) -> Answer<()> {
        saga.send(Note(order, Stage::Opened)).await?;
        saga.sleep(delay(order, Stage::Paid)).await;
        saga.send(Pay(order, Stage::Paid)).compensate(Pay(order, Stage::Refunded)).await?;
        saga.sleep(delay(order, Stage::Refunded)).await;
        if fails(order) { Err(Fault::invalid("it fails").into()) } else { Ok(()) }
    }

    async fn note(&self, Note(order, stage): Note, tx: &mut Tx) -> Answer<()> {
        tx.append(InOrders { order, stage });
        if stage == Stage::Opened {
            tx.send(Note(order, Stage::Reminded)).after(delay(order, Stage::Reminded));
            tx.send(Pay(order, Stage::Tipped)).after(delay(order, Stage::Tipped));
        }
        Ok(())
    }

    async fn confirm(&self, Confirm(order): Confirm, tx: &mut Tx) -> Answer<()> {
        tx.append(InOrders { order, stage: Stage::Confirmed });
        Ok(())
    }
}

struct Payments;

#[service]
impl Payments {
    async fn pay(&self, Pay(order, stage): Pay, tx: &mut Tx) -> Answer<()> {
        tx.append(InPayments { order, stage });
        if stage == Stage::Paid {
            tx.send(Settle(order)).after(delay(order, Stage::Opened));
        }
        Ok(())
    }

    async fn settle(&self, Settle(order): Settle, saga: &Saga) -> Answer<()> {
        saga.sleep(delay(order, Stage::Booked)).await;
        saga.send(Book(order)).await
    }

    async fn book(&self, Book(order): Book, tx: &mut Tx) -> Answer<()> {
        tx.append(InPayments { order, stage: Stage::Booked });
        tx.send(Confirm(order)).after(delay(order, Stage::Confirmed));
        Ok(())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Program {
    Monolith,
    Orders,
    Payments,
}

impl Program {
    pub(super) fn add_to(self, builder: Builder, plug: Plug) -> Builder {
        let export = |caller| Export::new().trusted_caller(caller).over(plug.clone());
        let import = |callee| Import::new(callee, plug.clone());
        match self {
            Self::Monolith => builder.service(|_| Orders).service(|_| Payments),
            Self::Orders => builder
                .service(|_| Orders)
                .export(export("payments").contract::<OrdersApi>().events::<(InOrders,)>())
                .import(import("payments").contract::<PaymentsApi>().events::<(InPayments,)>()),
            Self::Payments => builder
                .service(|_| Payments)
                .export(export("orders").contract::<PaymentsApi>().events::<(InPayments,)>())
                .import(import("orders").contract::<OrdersApi>().events::<(InOrders,)>()),
        }
    }
}
