//! The handlers, which are the same for a single node and a cluster.

use catga::prelude::*;
use catga::tools::EventReaders;
use catga::{At, Builder, NodeHandle, StateError};

use crate::book::{self, OrderTable};
use crate::feed::Feed;
#[doc(hidden)]
pub use crate::in_memory::{Orders, OwnOrders};
use crate::messages::{
    CancelOrder, CancelOwnOrder, CreateOrder, CustomerOrders, GetCustomerOrders, GetOrder,
    GetOrderPage, GetOwnOrder, OrderError,
};
use crate::order::{Order, OrderCancelled, OrderCreated};

/// The id of the cluster.
pub const CLUSTER: &str = "order-cluster";

/// Adds all handlers. Those for callers are always among them, since the leader handles the commands of all members.
pub fn add(builder: Builder) -> Builder {
    builder
        .service(|_| OrderCommands)
        .service(|n| OrderQueries { node: n.node_handle(), table: n.deferred_table() })
}

/// Names everything that reads recorded events, for `order-cluster events check`.
pub fn readers() -> EventReaders {
    EventReaders::new()
        .aggregate::<Order>()
        .aggregate::<Feed>()
        .table::<OrderTable>()
        .service::<OrderCommands>()
}

/// Places and cancels orders.
#[derive(Debug)]
pub struct OrderCommands;

#[service]
impl OrderCommands {
    pub(crate) async fn create(&self, cmd: CreateOrder, tx: &mut Tx) -> Answer<Order, OrderError> {
        let order = tx.create(OrderCreated {
            order_id: tx.new_id(),
            product_id: cmd.product_id,
            quantity: cmd.quantity,
            customer_id: cmd.customer_id,
        })?;
        Ok(order.into_state())
    }

    pub(crate) async fn cancel(&self, cmd: CancelOrder, tx: &mut Tx) -> Answer<Order, OrderError> {
        let mut order =
            tx.load::<Order>(&cmd.order_id).await?.ok_or(OrderError::NotFound(cmd.order_id))?;
        order.ensure_open()?;
        order.emit(OrderCancelled { order_id: cmd.order_id, reason: cmd.reason });
        Ok(order.into_state())
    }

    /// The order of another customer is not found.
    pub(crate) async fn cancel_own(
        &self,
        cmd: CancelOwnOrder,
        tx: &mut Tx,
    ) -> Answer<Order, OrderError> {
        let order = tx.load::<Order>(&cmd.order_id).await?;
        let own = order.filter(|order| order.customer_id == cmd.customer_id);
        let mut order = own.ok_or(OrderError::NotFound(cmd.order_id))?;
        order.ensure_open()?;
        order.emit(OrderCancelled { order_id: cmd.order_id, reason: cmd.reason });
        Ok(order.into_state())
    }
}

/// Reads orders. Each answer has all that this node has applied, and so the commands that it has answered.
struct OrderQueries {
    node: NodeHandle,
    /// Deferred, so that no command waits for it, and many orders share a transaction.
    table: Table<OrderTable>,
}

#[service]
impl OrderQueries {
    /// One aggregate needs no view: the journal finds its events by its key.
    async fn get(&self, GetOrder { order_id }: GetOrder) -> Answer<Order, OrderError> {
        let node = self.node.get()?;
        match node.state::<Order>(&order_id).at(At::Position(node.position())).await {
            Ok(found) => Ok(found.state),
            Err(StateError::Fault(fault)) => Err(fault.into()),
            Err(_) => Err(OrderError::NotFound(order_id).into()),
        }
    }

    /// The order of another customer is not found.
    async fn get_own(&self, query: GetOwnOrder) -> Answer<Order, OrderError> {
        let order = self.get(GetOrder { order_id: query.order_id }).await?;
        let is_own = order.customer_id == query.customer_id;
        Ok(is_own.then_some(order).ok_or(OrderError::NotFound(query.order_id))?)
    }

    async fn of_customer(&self, query: GetCustomerOrders) -> Answer<CustomerOrders, OrderError> {
        self.page(GetOrderPage { customer_id: query.customer_id, limit: None, before: None }).await
    }

    async fn page(&self, query: GetOrderPage) -> Answer<CustomerOrders, OrderError> {
        book::of_customer(&self.table, query).await
    }
}
