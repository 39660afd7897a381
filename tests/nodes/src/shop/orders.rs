//! Orders, with some unusual commands. They are not those of the example, because data of
//! earlier releases, stored in `golden/`, has its events and answers.

use std::collections::HashMap;

use catga::Builder;
use catga::prelude::*;
use catga::read_models::ReadLevel;

/// An order's id.
#[derive(Id, Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct OrderId(Uuid);

/// Creates an order.
#[derive(Command, Clone, Debug, Serialize, Deserialize)]
#[command(name = "order.create", reply = Order, error = OrderError)]
pub struct CreateOrder {
    /// Product.
    pub product: String,
    /// Quantity.
    pub quantity: u32,
    /// Customer.
    pub customer: String,
}

impl CreateOrder {
    /// Orders one product for a customer.
    pub fn for_customer(customer: &str) -> Self {
        Self { product: "PROD-001".into(), quantity: 1, customer: customer.into() }
    }
}

/// Creates an order with a given id.
#[derive(Command, Clone, Debug, Serialize, Deserialize)]
#[command(name = "order.import", reply = (), error = OrderError)]
pub struct ImportOrder {
    /// Id of the order.
    pub id: OrderId,
}

/// Cancels an order.
#[derive(Command, Clone, Debug, Serialize, Deserialize)]
#[command(name = "order.cancel", reply = Order, error = OrderError)]
pub struct CancelOrder {
    /// Id of the order.
    pub id: OrderId,
}

/// Reads an order.
#[derive(Query, Clone, Debug, Serialize, Deserialize)]
#[query(name = "order.get", reply = Order, error = OrderError)]
pub struct GetOrder {
    /// Id of the order.
    pub id: OrderId,
}

/// Counts the orders of a customer.
#[derive(Query, Clone, Debug, Serialize, Deserialize)]
#[query(name = "order.count", reply = usize)]
pub struct CountOrders {
    /// Customer.
    pub customer: String,
}

/// Creates an order unless the customer already has one.
#[derive(Command, Clone, Debug, Serialize, Deserialize)]
#[command(name = "order.create-only", reply = Order, error = OrderError)]
pub struct CreateOnlyOrder {
    /// Customer.
    pub customer: String,
}

/// An order was created.
#[derive(Event, Clone, Debug, Serialize, Deserialize)]
#[event(name = "order.created", stream = Order, key = id, tag = customer)]
pub struct OrderCreated {
    /// Id of the order.
    pub id: OrderId,
    /// Customer.
    pub customer: String,
}

/// An order was cancelled.
#[derive(Event, Clone, Debug, Serialize, Deserialize)]
#[event(name = "order.cancelled", stream = Order, key = id)]
pub struct OrderCancelled {
    /// Id of the order.
    pub id: OrderId,
}

/// The state of an order.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Order {
    /// Id of the order.
    pub id: OrderId,
    /// Customer.
    pub customer: String,
    /// Whether it is cancelled.
    pub cancelled: bool,
}

#[aggregate(name = "order")]
impl Order {
    fn created(event: &OrderCreated) -> Self {
        Self { id: event.id, customer: event.customer.clone(), cancelled: false }
    }

    fn cancelled(&mut self, _event: &OrderCancelled) {
        self.cancelled = true;
    }
}

/// Rejections of order commands.
#[derive(
    DomainError, Clone, Debug, PartialEq, thiserror::Error, serde::Serialize, serde::Deserialize,
)]
pub enum OrderError {
    /// The order does not exist.
    #[error("no order {0}")]
    #[rejection(code = "order.not-found", kind = NotFound)]
    NotFound(OrderId),
    /// The order is already cancelled.
    #[error("order {0} is cancelled")]
    Cancelled(OrderId),
    /// The customer already has an order.
    #[error("the customer has an order")]
    HasOne,
}

/// The read model.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct OrderBook {
    orders: HashMap<OrderId, Order>,
    by_customer: HashMap<String, usize>,
}

#[projection(name = "orders", version = 1)]
impl OrderBook {
    fn created(&mut self, event: &OrderCreated) {
        *self.by_customer.entry(event.customer.clone()).or_default() += 1;
        self.orders.insert(event.id, Order::created(event));
    }

    fn cancelled(&mut self, event: &OrderCancelled) {
        if let Some(order) = self.orders.get_mut(&event.id) {
            order.cancelled = true;
        }
    }
}

impl OrderBook {
    /// Returns the number of orders of the customer.
    pub fn count(&self, customer: &str) -> usize {
        self.by_customer.get(customer).copied().unwrap_or_default()
    }
}

/// The service.
#[derive(Debug)]
pub struct Orders {
    /// Its read model.
    pub book: View<OrderBook>,
}

#[service]
impl Orders {
    async fn create(&self, cmd: CreateOrder, tx: &mut Tx) -> Answer<Order, OrderError> {
        Ok(tx.create(OrderCreated { id: tx.new_id(), customer: cmd.customer })?.into_state())
    }

    async fn import(&self, cmd: ImportOrder, tx: &mut Tx) -> Answer<(), OrderError> {
        tx.create(OrderCreated { id: cmd.id, customer: "imported".into() })?;
        Ok(())
    }

    async fn cancel(&self, cmd: CancelOrder, tx: &mut Tx) -> Answer<Order, OrderError> {
        let mut order = tx.load::<Order>(&cmd.id).await?.ok_or(OrderError::NotFound(cmd.id))?;
        // Let another cancellation load the same state.
        tokio::task::yield_now().await;
        if order.cancelled {
            return Err(OrderError::Cancelled(cmd.id).into());
        }
        order.emit(OrderCancelled { id: cmd.id });
        Ok(order.into_state())
    }

    async fn create_only(&self, cmd: CreateOnlyOrder, tx: &mut Tx) -> Answer<Order, OrderError> {
        tx.require(Tag::new("customer", &cmd.customer));
        if self.book.read(|book| book.count(&cmd.customer))? > 0 {
            return Err(OrderError::HasOne.into());
        }
        tokio::task::yield_now().await;
        Ok(tx.create(OrderCreated { id: tx.new_id(), customer: cmd.customer })?.into_state())
    }

    async fn get(&self, query: GetOrder) -> Answer<Order, OrderError> {
        self.book
            .with(|book| book.orders.get(&query.id).cloned().ok_or(OrderError::NotFound(query.id)))
    }

    async fn count(&self, query: CountOrders) -> Answer<usize> {
        Ok(self.book.read(|book| book.count(&query.customer))?)
    }
}

/// Returns a builder of a node with the order service.
pub fn shop() -> Builder {
    Catga::builder().service(|n| Orders { book: n.projection() })
}

/// Starts a node with the order service in memory.
pub async fn start() -> Node {
    shop().start().await.expect("an order service starts")
}

/// Creates an order through `node`.
///
/// # Panics
/// If the command fails.
pub async fn order(node: &Node, customer: &str) {
    let placed = node.send(CreateOrder::for_customer(customer)).await;
    placed.expect("an order is placed");
}

/// Counts the orders of `customer` with a linearizable read at `node`.
///
/// # Panics
/// If the query fails.
pub async fn count(node: &Node, customer: &str) -> usize {
    let count = CountOrders { customer: customer.to_owned() };
    node.ask(count).level(ReadLevel::Linearizable).await.expect("a node answers")
}
