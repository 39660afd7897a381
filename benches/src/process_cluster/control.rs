//! Requests of the parent to a node: one line of JSON in each direction.

use serde::{Deserialize, Serialize};

use crate::orders::OrderId;

/// A request to a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum ControlRequest {
    /// Returns the name of the leader, if known.
    Leader,
    /// Runs clients in this process and returns their results.
    Load(Load),
    /// Acquires a lease and keeps it. Returns its token just after a renewal.
    HoldLease,
    /// Acquires that lease and drops it. Returns its token.
    TakeLease,
    /// Checks the acknowledged orders and returns an [`Audit`].
    Audit {
        /// Number of acknowledged orders by customer.
        acknowledged: Vec<(String, u64)>,
        /// Ids of the acknowledged orders.
        orders: Vec<OrderId>,
    },
}

/// Clients in the process of a node.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Load {
    pub(crate) work: Workload,
    pub(crate) clients: usize,
    pub(crate) ms: u64,
}

/// Operation of the clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Workload {
    /// Creates an order.
    Write,
    /// Creates an order with a handler that computes first.
    Compute,
    /// Creates an order with a handler that waits first.
    Wait,
    /// Runs a saga of external steps.
    Saga,
    /// Reads an order locally.
    ReadLocal,
    /// Reads an order linearizably.
    ReadLinearizable,
}

/// Differences between a node and the acknowledged orders.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Audit {
    /// Lost acknowledged orders.
    pub(crate) lost: u64,
    /// Additional orders.
    pub(crate) doubled: u64,
}
