//! The old release of the shop.

#[path = "../unchanged.rs"]
mod unchanged;

use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;

use catga::http::{Routes, Server, get, post};
use catga::prelude::*;
use catga::{Cluster, InCluster};
use utoipa::ToSchema;

use self::unchanged::{GetOrder, LendOrder, OrderError, OrderId};

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "order.create", reply = Order, error = OrderError)]
#[serde(rename_all = "camelCase")]
struct CreateOrder {
    product_id: String,
    quantity: u32,
    customer_id: String,
}

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "order.cancel", reply = Order, error = OrderError)]
#[serde(rename_all = "camelCase")]
struct CancelOrder {
    order_id: OrderId,
}

/// A saga that creates an order, waits, and cancels it.
#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "order.hold", reply = Order, error = OrderError)]
struct HoldOrder {
    /// It waits 100 ms for each piece.
    quantity: u32,
    /// It then waits until this order is cancelled.
    behind: Option<OrderId>,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.created", stream = Order, key = order_id, tag = customer_id)]
struct OrderCreated {
    order_id: OrderId,
    product_id: String,
    quantity: u32,
    customer_id: String,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.cancelled", stream = Order, key = order_id)]
struct OrderCancelled {
    order_id: OrderId,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct Order {
    order_id: OrderId,
    product_id: String,
    quantity: u32,
    is_cancelled: bool,
}

#[aggregate(name = "order")]
impl Order {
    fn created(event: &OrderCreated, _meta: &EventMeta) -> Self {
        let (product_id, quantity) = (event.product_id.clone(), event.quantity);
        Self { order_id: event.order_id, product_id, quantity, is_cancelled: false }
    }

    fn cancelled(&mut self, _event: &OrderCancelled) {
        self.is_cancelled = true;
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Book(BTreeMap<OrderId, Order>);

#[projection(name = "orders", version = 1)]
impl Book {
    fn created(&mut self, event: &OrderCreated, meta: &EventMeta) {
        self.0.insert(event.order_id, Order::created(event, meta));
    }

    fn cancelled(&mut self, event: &OrderCancelled) {
        if let Some(order) = self.0.get_mut(&event.order_id) {
            order.cancelled(event);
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
        })?;
        Ok(order.into_state())
    }

    async fn cancel(&self, cmd: CancelOrder, tx: &mut Tx) -> Answer<Order, OrderError> {
        let order = tx.load::<Order>(&cmd.order_id).await?;
        let mut order = order.ok_or(OrderError::NotFound(cmd.order_id))?;
        order.emit(OrderCancelled { order_id: cmd.order_id });
        Ok(order.into_state())
    }

    async fn hold(&self, cmd: HoldOrder, saga: &Saga) -> Answer<Order, OrderError> {
        let create = CreateOrder {
            product_id: "held".into(),
            quantity: cmd.quantity,
            customer_id: "ann".into(),
        };
        let order_id = saga.send(create).await?.order_id;
        saga.sleep(Duration::from_millis(100) * cmd.quantity).await;
        if let Some(other) = cmd.behind {
            saga.next::<OrderCancelled>(&other).await?;
        }
        saga.send(CancelOrder { order_id }).await
    }

    async fn lend(&self, cmd: LendOrder, saga: &Saga) -> Answer<Order, OrderError> {
        let create = |product: &str| CreateOrder {
            product_id: product.into(),
            quantity: cmd.quantity,
            customer_id: "ann".into(),
        };
        // Without this, the sagas of the new release would pause after a downgrade, until an operator skips the step.
        saga.removed("gift");
        let order_id = saga.send(create("lent")).named("lend").await?.order_id;
        saga.send(create("leaflet")).named("leaflet").await?;
        saga.next::<OrderCancelled>(&cmd.behind).await?;
        saga.send(CancelOrder { order_id }).await
    }

    async fn get(&self, query: GetOrder) -> Answer<Order, OrderError> {
        let id = query.order_id;
        self.book.with(|book| book.0.get(&id).cloned().ok_or(OrderError::NotFound(id)))
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    catga_cli::run_operator_command().await;
    catga_fleet::end_with_parent()?;
    let builder = Catga::builder().service(|n| Shop { book: n.projection() });
    let cluster = Cluster::from_env()?
        .election_timeout(Duration::from_millis(150))
        .heartbeat_interval(Duration::from_millis(50));
    let node = builder.cluster(cluster).start().await?;
    let routes = Routes::new("Shop, old release")
        .route("/orders", post::<CreateOrder>().created(|it| format!("/orders/{}", it.order_id)))
        .route("/loans", post::<LendOrder>())
        .route("/holds", post::<HoldOrder>())
        .route("/orders/{orderId}", get::<GetOrder>())
        .route("/orders/{orderId}/cancel", post::<CancelOrder>());
    Server::new(node, routes).run().await?;
    Ok(())
}
