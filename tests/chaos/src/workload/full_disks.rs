//! Fills the disk of the leader, which has its table too, unless that is in PostgreSQL.

use std::time::Duration;

use anyhow::{Error, Result};

use super::customers::Customers;
use crate::nodes::Nodes;

/// Keeps the disk full for `lasts`, and then until a new order has completed: the other two nodes must serve.
pub(super) async fn inject(
    leader: usize,
    lasts: Duration,
    nodes: &mut Nodes,
    customers: &mut Customers,
) -> Result<()> {
    nodes.disk(leader)?.fill(0).map_err(Error::msg)?;
    tokio::time::sleep(lasts).await;
    customers.wait_for_new_order(nodes).await?;
    nodes.disk(leader)?.free().map_err(Error::msg)
}
