use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use catga_broker::{Deliveries, Destination, Publisher, Queue, Source, Unavailable};
use catga_host::BoxFuture;
use lapin::options::QueueDeclareOptions;
use lapin::types::FieldTable;

use crate::RabbitMq;
use crate::consumer::QueueConsumer;
use crate::publisher::ChannelPublisher;

/// A queue, from [`RabbitMq::queue`].
#[derive(Clone, Debug)]
pub struct RabbitQueue {
    pub(crate) server: RabbitMq,
    pub(crate) name: String,
    /// True if the last consumer found a stream under this name.
    pub(crate) was_stream: Arc<AtomicBool>,
}

impl Queue for RabbitQueue {
    fn check(&self) -> Result<(), String> {
        self.server.check(&self.name)
    }

    fn consume(&self) -> BoxFuture<'_, Result<Deliveries, Unavailable>> {
        Box::pin(async {
            let (link, name) = self.server.connect(&self.name).await?;
            QueueConsumer::open(link, name, self.was_stream.clone()).await
        })
    }
}

/// Publishes through the default exchange.
impl Destination for RabbitQueue {
    fn check(&self) -> Result<(), String> {
        self.server.check(&self.name)
    }

    fn connect(&self) -> BoxFuture<'_, Result<Box<dyn Publisher>, Unavailable>> {
        Box::pin(async {
            self.server.alarm.check()?;
            let (link, name) = self.server.connect(&self.name).await?;
            let passive = QueueDeclareOptions { passive: true, ..Default::default() };
            let exists =
                link.channel.queue_declare(name.clone(), passive, FieldTable::default()).await;
            exists.map_err(Unavailable::new)?;
            ChannelPublisher::open(link, self.server.alarm.clone(), "".into(), Some(name)).await
        })
    }
}

impl From<RabbitQueue> for Source {
    fn from(queue: RabbitQueue) -> Self {
        Self::Queue(Arc::new(queue))
    }
}

catga_host::format_as!(Display for RabbitQueue, |queue| "queue {} at {}", queue.name, queue.server);
