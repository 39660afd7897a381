use catga::prelude::*;
use tokio::sync::Semaphore;

use crate::orders::{CreateOrder, Order, OrderError, WaitOrder, slow};

/// The size of the pool.
pub(super) const CONNECTIONS: usize = 16;

/// Records orders. It has no projection, whose growth would hide that of the backlog.
pub(super) struct PooledOrders(Semaphore);

impl PooledOrders {
    pub(super) fn new() -> Self {
        Self(Semaphore::new(CONNECTIONS))
    }
}

#[service]
impl PooledOrders {
    async fn wait(&self, cmd: WaitOrder, tx: &mut Tx) -> Answer<Order> {
        let _connection = self.0.acquire().await;
        tokio::time::sleep(slow::WAIT).await;
        Ok(slow::create(cmd.order, tx)?)
    }

    async fn create(&self, cmd: CreateOrder, tx: &mut Tx) -> Answer<Order, OrderError> {
        Ok(slow::create(cmd, tx)?)
    }
}
