//! The new release of the shop: it adds a channel to orders and
//! notes, and has another schema of cancellations. Its sagas have another input and other steps. It reads all data of
//! the old release, and is started by the launcher.

#[path = "../unchanged.rs"]
mod unchanged;

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Duration;

use catga::Past;
use catga::http::{Routes, get, post};
use catga::prelude::*;
use catga_fleet::Launcher;
use utoipa::ToSchema;

use self::unchanged::{GetOrder, LendOrder, OrderError, OrderId};

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "order.create", reply = Order, error = OrderError)]
#[serde(rename_all = "camelCase")]
struct CreateOrder {
    product_id: String,
    quantity: u32,
    customer_id: String,
    /// Omitted if missing, so that a retried command of an old client has the same payload under
    /// its key.
    #[serde(skip_serializing_if = "Option::is_none")]
    channel: Option<String>,
}

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "order.cancel", reply = Order, error = OrderError)]
#[serde(rename_all = "camelCase")]
struct CancelOrder {
    order_id: OrderId,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
}

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "order.note", reply = Order, error = OrderError)]
#[serde(rename_all = "camelCase")]
struct NoteOrder {
    order_id: OrderId,
    note: String,
}

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(
    name = "order.hold",
    version = 2,
    past = HoldOrderV1,
    reply = Order,
    error = OrderError,
    retired_error = ["order.not-found"]
)]
struct HoldOrder {
    pieces: u32,
    behind: Option<OrderId>,
}

#[derive(Past, Deserialize)]
#[past(name = "order.hold", version = 1)]
struct HoldOrderV1 {
    quantity: u32,
    behind: Option<OrderId>,
}

impl From<HoldOrderV1> for HoldOrder {
    fn from(past: HoldOrderV1) -> Self {
        Self { pieces: past.quantity, behind: past.behind }
    }
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.created", stream = Order, key = order_id, tag = customer_id)]
struct OrderCreated {
    order_id: OrderId,
    product_id: String,
    quantity: u32,
    customer_id: String,
    /// Missing in events of the old release.
    #[serde(default)]
    channel: Option<String>,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.cancelled", version = 2, stream = Order, key = order, past = OrderCancelledV1)]
struct OrderCancelled {
    order: OrderId,
    reason: Option<String>,
}

#[derive(Past, Deserialize)]
#[past(name = "order.cancelled", version = 1)]
struct OrderCancelledV1 {
    order_id: OrderId,
}

impl From<OrderCancelledV1> for OrderCancelled {
    fn from(past: OrderCancelledV1) -> Self {
        Self { order: past.order_id, reason: None }
    }
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.noted", stream = Order, key = order_id)]
struct OrderNoted {
    order_id: OrderId,
    note: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct Order {
    order_id: OrderId,
    product_id: String,
    quantity: u32,
    is_cancelled: bool,
    channel: Option<String>,
    reason: Option<String>,
    /// Missing in recorded answers of the old release.
    #[serde(default)]
    notes: Vec<String>,
}

#[aggregate(name = "order")]
impl Order {
    fn created(event: &OrderCreated, _meta: &EventMeta) -> Self {
        let (product_id, quantity) = (event.product_id.clone(), event.quantity);
        Self {
            order_id: event.order_id,
            product_id,
            quantity,
            is_cancelled: false,
            channel: event.channel.clone(),
            reason: None,
            notes: Vec::new(),
        }
    }

    fn cancelled(&mut self, event: &OrderCancelled) {
        self.is_cancelled = true;
        self.reason.clone_from(&event.reason);
    }

    fn noted(&mut self, event: &OrderNoted) {
        self.notes.push(event.note.clone());
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Book(BTreeMap<OrderId, Order>);

// The state has new fields, so each node rebuilds the projection from the history.
#[projection(name = "orders", version = 2)]
impl Book {
    fn created(&mut self, event: &OrderCreated, meta: &EventMeta) {
        self.0.insert(event.order_id, Order::created(event, meta));
    }

    fn cancelled(&mut self, event: &OrderCancelled) {
        if let Some(order) = self.0.get_mut(&event.order) {
            order.cancelled(event);
        }
    }

    fn noted(&mut self, event: &OrderNoted) {
        if let Some(order) = self.0.get_mut(&event.order_id) {
            order.noted(event);
        }
    }
}

struct Shop {
    book: View<Book>,
}

#[service]
impl Shop {
    async fn create(&self, cmd: CreateOrder, tx: &mut Tx) -> Answer<Order, OrderError> {
        let order = tx.create(OrderCreated {
            order_id: tx.new_id(),
            product_id: cmd.product_id,
            quantity: cmd.quantity,
            customer_id: cmd.customer_id,
            channel: cmd.channel,
        })?;
        Ok(order.into_state())
    }

    async fn cancel(&self, cmd: CancelOrder, tx: &mut Tx) -> Answer<Order, OrderError> {
        let order = tx.load::<Order>(&cmd.order_id).await?;
        let mut order = order.ok_or(OrderError::NotFound(cmd.order_id))?;
        order.emit(OrderCancelled { order: cmd.order_id, reason: cmd.reason });
        Ok(order.into_state())
    }

    async fn note(&self, cmd: NoteOrder, tx: &mut Tx) -> Answer<Order, OrderError> {
        let order = tx.load::<Order>(&cmd.order_id).await?;
        let mut order = order.ok_or(OrderError::NotFound(cmd.order_id))?;
        order.emit(OrderNoted { order_id: cmd.order_id, note: cmd.note });
        Ok(order.into_state())
    }

    async fn hold(&self, cmd: HoldOrder, saga: &Saga) -> Answer<Order, OrderError> {
        let create = CreateOrder {
            product_id: "held".into(),
            quantity: cmd.pieces,
            customer_id: "ann".into(),
            channel: None,
        };
        let order_id = saga.send(create).await?.order_id;
        saga.send(NoteOrder { order_id, note: "held".into() }).added().await?;
        saga.sleep(Duration::from_millis(100) * cmd.pieces).await;
        if let Some(other) = cmd.behind {
            saga.next::<OrderCancelled>(&other).await?;
        }
        saga.send(CancelOrder { order_id, reason: None }).await
    }

    async fn lend(&self, cmd: LendOrder, saga: &Saga) -> Answer<Order, OrderError> {
        let create = |product: &str| CreateOrder {
            product_id: product.into(),
            quantity: cmd.quantity,
            customer_id: "ann".into(),
            channel: None,
        };
        saga.send(create("gift")).named("gift").added().await?;
        let order_id = saga.send(create("lent")).named("lend").await?.order_id;
        saga.removed("leaflet");
        saga.next::<OrderCancelled>(&cmd.behind).await?;
        saga.send(CancelOrder { order_id, reason: None }).await
    }

    async fn get(&self, query: GetOrder) -> Answer<Order, OrderError> {
        let id = query.order_id;
        self.book.with(|book| book.0.get(&id).cloned().ok_or(OrderError::NotFound(id)))
    }
}

fn main() -> ExitCode {
    let millis = Duration::from_millis;
    Launcher::parse("shop-new", "catga")
        .services(|builder| builder.service(|n| Shop { book: n.projection() }))
        .routes(routes)
        .cluster(move |cluster| {
            cluster.election_timeout(millis(150)).heartbeat_interval(millis(50))
        })
        .run()
}

fn routes() -> Routes {
    Routes::new("Shop, new release")
        .route("/orders", post::<CreateOrder>().created(|it| format!("/orders/{}", it.order_id)))
        .route("/loans", post::<LendOrder>())
        .route("/holds", post::<HoldOrder>())
        .route("/orders/{orderId}", get::<GetOrder>())
        .route("/orders/{orderId}/cancel", post::<CancelOrder>())
        .route("/orders/{orderId}/notes", post::<NoteOrder>())
}
