use std::fmt;
use std::sync::Arc;

use catga_broker::{Deliveries, Delivery, Destination, Publisher, Queue, Source, Unavailable};
use catga_host::BoxFuture;
use futures_util::StreamExt;
use lapin::options::{BasicAckOptions, BasicConsumeOptions, BasicQosOptions, QueueDeclareOptions};
use lapin::types::FieldTable;

use crate::RabbitMq;
use crate::properties::received;
use crate::publisher::ChannelPublisher;

/// The most messages that a consumer holds without acknowledging them.
const PREFETCH: u16 = 32;

/// A queue, from [`RabbitMq::queue`].
#[derive(Clone, Debug)]
pub struct RabbitQueue {
    pub(crate) server: RabbitMq,
    pub(crate) name: String,
}

impl Queue for RabbitQueue {
    fn check(&self) -> Result<(), String> {
        self.server.check(&self.name)
    }

    fn consume(&self) -> BoxFuture<'_, Result<Deliveries, Unavailable>> {
        Box::pin(async {
            let (link, name) = self.server.connect(&self.name).await?;
            let prefetch = link.channel.basic_qos(PREFETCH, BasicQosOptions::default()).await;
            prefetch.map_err(Unavailable::new)?;
            let (options, arguments) = (BasicConsumeOptions::default(), FieldTable::default());
            let consumer = link.channel.basic_consume(name, "".into(), options, arguments).await;
            let deliveries = consumer.map_err(Unavailable::new)?.map(move |delivered| {
                let _stays_open = &link;
                delivered.map(delivery).map_err(Unavailable::new)
            });
            Ok(deliveries.boxed())
        })
    }
}

fn delivery(delivered: lapin::message::Delivery) -> Delivery {
    let lapin::message::Delivery { properties, routing_key, data, acker, .. } = delivered;
    let acknowledge = Box::pin(async move {
        match acker.ack(BasicAckOptions::default()).await.map_err(Unavailable::new)? {
            true => Ok(()),
            false => Err(Unavailable::new("the channel has closed")),
        }
    });
    Delivery { message: received(&properties, routing_key.as_str(), data), acknowledge }
}

/// Publishes through the default exchange.
impl Destination for RabbitQueue {
    fn check(&self) -> Result<(), String> {
        self.server.check(&self.name)
    }

    fn connect(&self) -> BoxFuture<'_, Result<Box<dyn Publisher>, Unavailable>> {
        Box::pin(async {
            let (link, name) = self.server.connect(&self.name).await?;
            let passive = QueueDeclareOptions { passive: true, ..Default::default() };
            let exists =
                link.channel.queue_declare(name.clone(), passive, FieldTable::default()).await;
            exists.map_err(Unavailable::new)?;
            ChannelPublisher::open(link, "".into(), Some(name)).await
        })
    }
}

impl From<RabbitQueue> for Source {
    fn from(queue: RabbitQueue) -> Self {
        Self::Queue(Arc::new(queue))
    }
}

impl fmt::Display for RabbitQueue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "queue {} at {}", self.name, self.server)
    }
}
