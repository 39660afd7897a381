//! The handlers of the order service's commands and queries. They are the same for a single node and for a cluster.

use catga::history::{At, StateError};
use catga::prelude::*;
use catga::tools::EventReaders;
use catga::{Builder, NodeHandle};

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

/// Adds all handlers to a node.
///
/// A node without authentication also gets the handlers for authenticated callers. It may become the leader, which
/// handles the commands of all members.
pub fn add(builder: Builder) -> Builder {
    builder.service(|_| OrderCommands).service(|wiring| OrderQueries {
        node: wiring.node_handle(),
        table: wiring.deferred_table(),
    })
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
        let Some(mut order) = tx.load::<Order>(&cmd.order_id).await? else {
            return Err(OrderError::NotFound(cmd.order_id).into());
        };
        order.ensure_open()?;
        order.emit(OrderCancelled { order_id: cmd.order_id, reason: cmd.reason });
        Ok(order.into_state())
    }

    /// Rejects the order of another customer as not found, so that a caller cannot learn which orders exist.
    pub(crate) async fn cancel_own(
        &self,
        cmd: CancelOwnOrder,
        tx: &mut Tx,
    ) -> Answer<Order, OrderError> {
        let order = tx.load::<Order>(&cmd.order_id).await?;
        let own_order = order.filter(|order| order.customer_id == cmd.customer_id);
        let mut order = own_order.ok_or(OrderError::NotFound(cmd.order_id))?;
        order.ensure_open()?;
        order.emit(OrderCancelled { order_id: cmd.order_id, reason: cmd.reason });
        Ok(order.into_state())
    }
}

/// Answers the queries. Each answer includes all events that this node has applied, so a client sees every command that
/// this node has answered.
struct OrderQueries {
    /// Reads single orders from the journal.
    node: NodeHandle,
    /// A deferred table: no command waits until its rows are written, and many orders share one SQL transaction.
    table: Table<OrderTable>,
}

#[service]
impl OrderQueries {
    /// Reading one aggregate needs no view, because the journal finds the events of a stream by its key.
    async fn get(&self, query: GetOrder) -> Answer<Order, OrderError> {
        let order_id = query.order_id;
        let node = self.node.get()?;
        match node.state::<Order>(&order_id).at(At::Position(node.position())).await {
            Ok(found) => Ok(found.state),
            Err(StateError::Fault(fault)) => Err(fault.into()),
            Err(_) => Err(OrderError::NotFound(order_id).into()),
        }
    }

    /// Rejects the order of another customer as not found.
    async fn get_own(&self, query: GetOwnOrder) -> Answer<Order, OrderError> {
        let order = self.get(GetOrder { order_id: query.order_id }).await?;
        if order.customer_id != query.customer_id {
            return Err(OrderError::NotFound(query.order_id).into());
        }
        Ok(order)
    }

    async fn of_customer(&self, query: GetCustomerOrders) -> Answer<CustomerOrders, OrderError> {
        self.page(GetOrderPage { customer_id: query.customer_id, limit: None, before: None }).await
    }

    async fn page(&self, query: GetOrderPage) -> Answer<CustomerOrders, OrderError> {
        book::of_customer(&self.table, query).await
    }
}
