//! The service of a soak. Its orders are much lighter than those of the tills, so that millions take minutes.
//!
//! Each order ends one [`Ticket`], as shipped or as cancelled. A lost order changes the [`Sales`], and a doubled one
//! fails, since its ticket has ended.

use std::hint::black_box;
use std::time::Duration;

use catga::NodeHandle;
use catga::aggregates::StreamName;
use catga::http::{Routes, get, post};
use catga::prelude::*;
use catga::utoipa::{self, ToSchema};

use super::heap::GetHeapBytes;
use super::{Load, Soak};
use crate::workload::tills::records::{Stage, Totals};
use crate::workload::tills::{OrderError, is_cancelled};

/// An order that is one transaction. Answers with the number of the order.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "kiosk.sell", reply = u32, error = OrderError)]
pub(crate) struct Sell {
    pub(crate) order: u32,
}

/// An order that is a saga. Answers with the number of the order, unless it [is cancelled](is_cancelled).
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "kiosk.book", reply = u32, error = OrderError)]
pub(crate) struct Book {
    pub(crate) order: u32,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "kiosk.refund")]
struct Refund {
    order: u32,
}

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "kiosk.sales", reply = Totals)]
struct GetSales {}

/// Asks whether the ticket of an order, and its saga if it has one, have lost their first events.
#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "kiosk.is-forgotten", reply = bool, level = Local)]
struct IsForgotten {
    order: u32,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "ticket.issued", stream = Ticket, key = order)]
struct Issued {
    order: u32,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "ticket.closed", stream = Ticket, key = order)]
struct Closed {
    order: u32,
    stage: Stage,
}

#[derive(Clone, Default)]
struct Ticket;

#[aggregate(name = "ticket", ended = "1s")]
impl Ticket {
    fn issued(&mut self, _event: &Issued) {}
    fn closed(&mut self, _event: &Closed) {}
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Sales {
    totals: Totals,
}

#[projection(name = "sales", version = 1)]
impl Sales {
    fn issued(&mut self, event: &Issued) {
        self.totals.add(Stage::Opened, event.order);
    }

    fn closed(&mut self, event: &Closed) {
        self.totals.add(event.stage, event.order);
    }
}

pub(crate) struct Kiosk {
    pub(crate) node: NodeHandle,
    pub(crate) sales: View<Sales>,
    pub(crate) soak: Soak,
}

#[service]
impl Kiosk {
    async fn book(&self, Book { order }: Book, saga: &Saga) -> Answer<u32, OrderError> {
        let charge = || async { Answer::<(), OrderError>::Ok(()) };
        saga.run("charge", charge).compensate(Refund { order }).await?;
        saga.sleep(Duration::from_millis(1)).await;
        if is_cancelled(order) {
            return Err(OrderError::Cancelled.into());
        }
        saga.send(Sell { order }).await
    }

    async fn sell(&self, Sell { order }: Sell, tx: &mut Tx) -> Answer<u32, OrderError> {
        self.close_ticket(tx, order, Stage::Shipped).await?;
        Ok(order)
    }

    async fn refund(&self, Refund { order }: Refund, tx: &mut Tx) -> Answer<()> {
        Ok(self.close_ticket(tx, order, Stage::Cancelled).await?)
    }

    async fn sales(&self, _query: GetSales) -> Answer<Totals> {
        Ok(self.sales.read(|sales| sales.totals.clone())?)
    }

    async fn is_forgotten(&self, IsForgotten { order }: IsForgotten) -> Answer<bool> {
        let ticket = StreamName::of::<Ticket>(&order);
        let saga =
            StreamName::new(catga_vocabulary::saga::CATEGORY, &("kiosk.book", &*key_of(order)));
        if self.soak.load == Load::Sagas && !self.has_lost_its_start(saga).await? {
            return Ok(false);
        }
        Ok(self.has_lost_its_start(ticket).await?)
    }
}

impl Kiosk {
    async fn close_ticket(&self, tx: &mut Tx, order: u32, stage: Stage) -> Result<(), Fault> {
        // The planted leak. Without `black_box`, the compiler may remove an allocation that nothing reads.
        black_box(vec![1_u8; self.soak.leak_bytes].leak());
        tx.open::<Ticket>(&order).await?.emit(Issued { order })?.end(Closed { order, stage });
        Ok(())
    }

    async fn has_lost_its_start(&self, stream: StreamName) -> Result<bool, Fault> {
        // The bisection asks for the very streams that the leader forgets meanwhile.
        let events = self.node.get()?.events().even_if_incomplete();
        let page = events.stream_named(stream).page(1).await?;
        Ok(page.events.first().is_some_and(|event| event.meta.version > 1))
    }
}

/// The idempotency key of an order.
pub(crate) fn key_of(order: u32) -> String {
    format!("order-{order}")
}

pub(crate) fn routes() -> Routes {
    Routes::new("Soak")
        .route("/sales", post::<Sell>())
        .route("/bookings", post::<Book>())
        .route("/totals", get::<GetSales>())
        .route("/forgotten/{order}", get::<IsForgotten>())
        .route("/heap", get::<GetHeapBytes>())
}
