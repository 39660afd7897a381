//! Orders and probes, declared so that their routes have each kind of parameter, schema and response.

use std::sync::Arc;

use catga::prelude::*;
use catga::{Builder, FaultCode, Limits};
use catga_http::{Routes, delete, get, post, put};
use tokio::sync::Notify;
use utoipa::ToSchema;

use crate::app::{TestApp, TestResponse};

/// Places an order.
#[derive(Command, Debug, Serialize, Deserialize, ToSchema)]
#[command(name = "order.create", reply = Order, error = OrderError, check = check_order)]
#[serde(rename_all = "camelCase")]
pub(crate) struct CreateOrder {
    pub(crate) customer_id: String,
    pub(crate) items: Vec<Item>,
}

fn check_order(order: &CreateOrder, faults: &mut FieldFaults) {
    faults.require(!order.items.is_empty(), "items", "must not be empty");
    for (index, item) in order.items.iter().enumerate() {
        faults.require(
            item.quantity > 0,
            &format!("items[{index}].quantity"),
            "must be at least 1",
        );
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Item {
    pub(crate) product_id: String,
    pub(crate) quantity: u32,
}

#[derive(Command, Debug, Serialize, Deserialize, ToSchema)]
#[command(name = "order.cancel", reply = Order, error = OrderError)]
#[serde(rename_all = "camelCase")]
pub(crate) struct CancelOrder {
    pub(crate) order_id: Uuid,
    pub(crate) reason: String,
}

/// Replies nothing.
#[derive(Command, Debug, Serialize, Deserialize, ToSchema)]
#[command(name = "order.touch")]
#[serde(rename_all = "camelCase")]
pub(crate) struct TouchOrder {
    pub(crate) order_id: String,
}

#[derive(Query, Debug, Serialize, Deserialize, ToSchema)]
#[query(name = "order.get", reply = Order, error = OrderError)]
#[serde(rename_all = "camelCase")]
pub(crate) struct GetOrder {
    pub(crate) order_id: Uuid,
}

/// Replies with itself.
#[derive(Query, Clone, Debug, Serialize, Deserialize, ToSchema)]
#[query(name = "order.search", reply = Search)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Search {
    pub(crate) customer_id: String,
    pub(crate) limit: Option<u32>,
    #[serde(default)]
    pub(crate) newest_first: bool,
}

/// Replies with the context of the call.
#[derive(Command, Debug, Serialize, Deserialize, ToSchema)]
#[command(name = "probe.echo", reply = Echoed)]
pub(crate) struct Echo {}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Echoed {
    pub(crate) key: Option<String>,
    pub(crate) correlation: Option<String>,
    pub(crate) trace: Option<String>,
    pub(crate) deadline_ms: Option<u64>,
}

/// Fails with the named error.
#[derive(Command, Debug, Serialize, Deserialize, ToSchema)]
#[command(name = "probe.fail", reply = String, error = OrderError)]
pub(crate) struct Fail {
    pub(crate) how: String,
}

/// Replies when the test opens the gate.
#[derive(Command, Debug, Serialize, Deserialize, ToSchema)]
#[command(name = "probe.wait", reply = String)]
pub(crate) struct Wait {}

#[derive(Event, Debug, Serialize, Deserialize)]
#[event(name = "order.created", stream = Order, key = order_id)]
pub(crate) struct OrderCreated {
    pub(crate) order_id: Uuid,
    pub(crate) customer_id: String,
}

#[derive(Event, Debug, Serialize, Deserialize)]
#[event(name = "order.cancelled", stream = Order, key = order_id)]
pub(crate) struct OrderCancelled {
    pub(crate) order_id: Uuid,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Order {
    pub(crate) order_id: Uuid,
    pub(crate) customer_id: String,
    pub(crate) cancelled: bool,
}

#[aggregate(name = "order")]
impl Order {
    fn created(event: &OrderCreated) -> Self {
        let customer_id = event.customer_id.clone();
        Self { order_id: event.order_id, customer_id, cancelled: false }
    }

    fn cancelled(&mut self, _event: &OrderCancelled) {
        self.cancelled = true;
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Book(std::collections::HashMap<Uuid, Order>);

#[projection(name = "book", version = 1)]
impl Book {
    fn created(&mut self, event: &OrderCreated) {
        self.0.insert(event.order_id, Order::created(event));
    }

    fn cancelled(&mut self, event: &OrderCancelled) {
        if let Some(order) = self.0.get_mut(&event.order_id) {
            order.cancelled = true;
        }
    }
}

#[derive(DomainError, Clone, Debug, PartialEq, thiserror::Error, Serialize, Deserialize)]
pub(crate) enum OrderError {
    #[error("there is no such order")]
    #[rejection(code = "order.not-found", kind = NotFound)]
    NotFound,
    #[error("the order is cancelled already")]
    #[rejection(code = "order.cancelled")]
    Cancelled,
    #[error("it makes no sense")]
    #[rejection(kind = Invalid)]
    Nonsense,
    #[error("it is not yours")]
    #[rejection(kind = Forbidden)]
    NotYours,
    #[error("the bank is away")]
    #[rejection(kind = Unavailable, transient)]
    BankAway,
}

pub(crate) struct Orders {
    book: View<Book>,
    gate: Arc<Gate>,
}

/// Holds a call until the test releases it.
#[derive(Debug, Default)]
pub(crate) struct Gate {
    pub(crate) entered: Notify,
    pub(crate) released: Notify,
}

#[service]
impl Orders {
    async fn create(&self, cmd: CreateOrder, tx: &mut Tx) -> Answer<Order, OrderError> {
        if cmd.customer_id == "in-doubt" {
            return Err(Fault::new(FaultCode::InDoubt, "the outcome is unknown").into());
        }
        let created = OrderCreated { order_id: tx.new_id(), customer_id: cmd.customer_id };
        let order = Order::created(&created);
        tx.create(created)?;
        Ok(order)
    }

    async fn cancel(&self, cmd: CancelOrder, tx: &mut Tx) -> Answer<Order, OrderError> {
        let mut order = tx.load::<Order>(&cmd.order_id).await?.ok_or(OrderError::NotFound)?;
        if order.cancelled {
            return Err(OrderError::Cancelled.into());
        }
        order.emit(OrderCancelled { order_id: cmd.order_id });
        Ok(order.into_state())
    }

    async fn touch(&self, _cmd: TouchOrder) -> Answer<()> {
        Ok(())
    }

    async fn get(&self, query: GetOrder) -> Answer<Order, OrderError> {
        self.book.with(|book| book.0.get(&query.order_id).cloned().ok_or(OrderError::NotFound))
    }

    async fn search(&self, query: Search) -> Answer<Search> {
        Ok(query)
    }

    async fn echo(&self, _cmd: Echo, tx: &mut Tx) -> Answer<Echoed> {
        let context = tx.context();
        Ok(Echoed {
            key: context.key.as_deref().map(ToOwned::to_owned),
            correlation: context.correlation.as_deref().map(ToOwned::to_owned),
            trace: context.trace.map(|trace| trace.to_traceparent()),
            deadline_ms: context.deadline.map(|deadline| deadline.as_millis() as u64),
        })
    }

    async fn fail(&self, cmd: Fail) -> Answer<String, OrderError> {
        let how = cmd.how.as_str();
        if let Some(code) = FaultCode::ALL.iter().find(|code| code.as_str() == how) {
            return Err(Fault::new(*code, "the secret is 4711").into());
        }
        match how {
            "panic" => panic!("the secret is 4711"),
            "no-order" => Err(OrderError::NotFound.into()),
            "cancelled" => Err(OrderError::Cancelled.into()),
            "nonsense" => Err(OrderError::Nonsense.into()),
            "not-yours" => Err(OrderError::NotYours.into()),
            "bank-away" => Err(OrderError::BankAway.into()),
            _ => Ok(how.to_owned()),
        }
    }

    async fn wait(&self, _cmd: Wait) -> Answer<String> {
        self.gate.entered.notify_one();
        self.gate.released.notified().await;
        Ok("released".to_owned())
    }
}

pub(crate) fn routes() -> Routes {
    Routes::new("Shop")
        .version("1.2.3")
        .route(
            "/orders",
            post::<CreateOrder>().created(|order| format!("/orders/{}", order.order_id)),
        )
        .route("/orders/{orderId}", get::<GetOrder>())
        .route("/orders/{orderId}", delete::<TouchOrder>())
        .route("/orders/{orderId}/cancel", post::<CancelOrder>().summary("Gives an order up"))
        .route("/customers/{customerId}/orders", get::<Search>().operation("FindOrders"))
        .route("/probe/echo", post::<Echo>())
        .route("/probe/fail/{how}", put::<Fail>().created(|how| panic!("no location for {how}")))
        .route("/probe/wait", post::<Wait>())
        .route("/operators/echo", post::<Echo>().operation("EchoForOperators").for_operators())
}

pub(crate) async fn node(limits: Limits) -> (Node, Arc<Gate>) {
    let gate = Arc::new(Gate::default());
    let builder = builder(limits, gate.clone());
    (builder.start().await.expect("the service is valid"), gate)
}

/// Builds a node with the service, in memory by default.
pub(crate) fn builder(limits: Limits, gate: Arc<Gate>) -> Builder {
    Catga::builder().limits(limits).service(move |n| Orders { book: n.projection(), gate })
}

pub(crate) async fn start() -> TestApp {
    start_with(Limits::default()).await
}

pub(crate) async fn start_with(limits: Limits) -> TestApp {
    TestApp::new(node(limits).await.0, routes())
}

impl TestApp {
    pub(crate) async fn order(&self, headers: &[(&str, &str)], customer: &str) -> TestResponse {
        let body =
            format!(r#"{{"customerId":"{customer}","items":[{{"productId":"P","quantity":1}}]}}"#);
        self.send("POST /orders", headers, &body).await
    }
}
