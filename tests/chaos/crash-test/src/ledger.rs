use std::net::SocketAddr;

use bytes::Bytes;

use catga::Uuid;
use catga_cli::client::Call;

use crate::harness::{Order, order_call};

/// All acknowledged orders: one answer for each idempotency key.
#[derive(Debug, Default)]
pub struct Ledger {
    /// The orders of each client.
    pub clients: Vec<ClientRecord>,
}

/// The acknowledged orders of one client. No other client orders for its customer.
#[derive(Debug)]
pub struct ClientRecord {
    /// The customer id.
    pub customer: String,
    /// The orders, in the order of their acknowledgement.
    pub orders: Vec<AcknowledgedOrder>,
}

/// An order that was acknowledged.
#[derive(Debug)]
pub struct AcknowledgedOrder {
    /// The idempotency key, which is also the id of the product.
    pub key: String,
    /// The quantity.
    pub quantity: u32,
    /// The number of kills before the acknowledgement.
    pub kills: usize,
    /// The answer to the order.
    pub created: Acknowledgement,
    /// The answer to its cancellation, if it was cancelled.
    pub cancelled: Option<Acknowledgement>,
}

/// A successful answer to a command.
#[derive(Clone, Debug)]
pub struct Acknowledgement {
    /// The body as received.
    pub body: Bytes,
    /// The node that answered.
    pub node: SocketAddr,
    /// The order in the body.
    pub order: Order,
}

impl AcknowledgedOrder {
    /// Returns the id of the order.
    pub fn id(&self) -> Uuid {
        self.created.order.order_id
    }

    /// Returns the state that was acknowledged last.
    pub fn expected(&self) -> &Order {
        &self.cancelled.as_ref().unwrap_or(&self.created).order
    }

    /// Returns the request that placed the order.
    pub fn create_call(&self, customer: &str) -> Call {
        order_call(&self.key, self.quantity, customer)
    }

    /// Returns the request that cancels the order.
    pub fn cancel_call(&self) -> Call {
        let body = serde_json::json!({ "reason": format!("{} was not wanted", self.key) });
        let path = format!("/orders/{}/cancel", self.id());
        Call::post(path, &body).keyed(format!("{}-cancel", self.key))
    }
}

impl Ledger {
    /// Returns the number of acknowledged orders.
    pub fn orders(&self) -> usize {
        self.clients.iter().map(|client| client.orders.len()).sum()
    }
}
