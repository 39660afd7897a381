use std::future::ready;
use std::sync::Arc;

use catga_host::BoxFuture;
use futures_util::StreamExt;
use futures_util::stream::try_unfold;

use super::{Connection, MemoryBroker};
use crate::{
    BrokerMessage, Deliveries, Delivery, Destination, Publisher, Queue, Source, Unavailable,
};

/// A queue of a [`MemoryBroker`]. Each consumer gets all messages that are not acknowledged.
#[derive(Clone, Debug)]
pub struct MemoryQueue {
    pub(super) broker: MemoryBroker,
    pub(super) name: Arc<str>,
}

impl MemoryQueue {
    /// Stores a message as another producer would, also while the broker is stopped.
    pub fn push(&self, message: BrokerMessage) {
        self.broker.push(&self.name, message);
    }

    /// The messages that are not acknowledged, oldest first.
    pub fn messages(&self) -> Vec<BrokerMessage> {
        self.broker.messages(&self.name)
    }
}

impl Destination for MemoryQueue {
    fn connect(&self) -> BoxFuture<'_, Result<Box<dyn Publisher>, Unavailable>> {
        Box::pin(ready(self.broker.connect(&self.name).map(|connection| Box::new(connection) as _)))
    }
}

impl Queue for MemoryQueue {
    fn consume(&self) -> BoxFuture<'_, Result<Deliveries, Unavailable>> {
        let next = |(connection, from): (Connection, usize)| async move {
            let (index, message, _) = connection.next(from).await?;
            let acknowledge = Box::pin(acknowledge(connection.clone(), index));
            Ok(Some((Delivery { message, acknowledge }, (connection, index + 1))))
        };
        let connection = self.broker.connect(&self.name);
        Box::pin(ready(connection.map(|connection| try_unfold((connection, 0), next).boxed())))
    }
}

async fn acknowledge(connection: Connection, index: usize) -> Result<(), Unavailable> {
    connection.check(&connection.broker.state())?;
    connection.broker.change(|state| {
        if let Some(stored) = state.stored.get_mut(&connection.name) {
            stored[index].is_acknowledged = true;
        }
    });
    Ok(())
}

impl From<MemoryQueue> for Source {
    fn from(queue: MemoryQueue) -> Self {
        Self::Queue(Arc::new(queue))
    }
}

catga_host::format_as!(Display for MemoryQueue, |queue| "{} in memory", queue.name);
