//! Consumes a queue for an inbox, and acknowledges its messages.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use catga_broker::{Deliveries, Delivery, Unavailable};
use futures_util::stream::try_unfold;
use futures_util::{FutureExt, StreamExt};
use lapin::options::{BasicAckOptions, BasicConsumeOptions, BasicQosOptions, QueueDeclareOptions};
use lapin::types::{AMQPValue, FieldTable, ShortString};
use lapin::{Channel, Consumer};
use tokio::time::timeout;

use crate::options::Link;
use crate::properties::received;

/// Each lost connection counts against the `delivery-limit` of all messages that a consumer holds, so it holds one.
const PREFETCH: u16 = 1;

/// The time without a message after which the broker is asked whether some wait.
const IDLE: Duration = Duration::from_secs(5);

/// The header of each delivery from a stream, and the argument that only the consumer of a stream may have.
const STREAM_OFFSET: &str = "x-stream-offset";

pub(crate) struct QueueConsumer {
    link: Link,
    name: ShortString,
    consumer: Consumer,
    /// The channel for questions, whose refusal must not close that of the consumer. None after a refusal.
    questions: Option<Channel>,
    was_stream: Arc<AtomicBool>,
    /// True once the broker has shown that the queue is no stream.
    is_checked: bool,
}

impl QueueConsumer {
    pub(crate) async fn open(
        link: Link,
        name: ShortString,
        was_stream: Arc<AtomicBool>,
    ) -> Result<Deliveries, Unavailable> {
        let consumer = consume(&link.channel, &name, FieldTable::default()).await?;
        let questions = Some(link.connection.create_channel().await.map_err(Unavailable::new)?);
        let mut consumer = Self { link, name, consumer, questions, was_stream, is_checked: false };
        if consumer.was_stream.load(Ordering::Relaxed) {
            consumer.refuse_stream().await?;
        }
        Ok(try_unfold(consumer, Self::next).boxed())
    }

    async fn next(mut self) -> Result<Option<(Delivery, Self)>, Unavailable> {
        let mut had_waiting = false;
        let delivered = loop {
            if let Ok(delivered) = timeout(IDLE, self.consumer.next()).await {
                break delivered;
            }
            let waiting = self.waiting().await?;
            if waiting > 0 && had_waiting {
                self.refuse_stream().await?;
                return Err(Unavailable::new(format!(
                    "{waiting} messages wait, and none is delivered: check whether another consumer is the single \
                     active one"
                )));
            }
            had_waiting = waiting > 0;
        };
        let Some(delivered) = delivered.transpose().map_err(Unavailable::new)? else {
            return Ok(None);
        };
        // A message that was copied from a stream to a queue has the header too.
        if delivered
            .properties
            .headers()
            .as_ref()
            .is_some_and(|headers| headers.contains_key(STREAM_OFFSET))
        {
            self.refuse_stream().await?;
        }
        Ok(Some((delivery(delivered, self.consumer.clone()), self)))
    }

    /// The number of messages that no consumer holds; zero if the broker refuses the question.
    async fn waiting(&mut self) -> Result<u32, Unavailable> {
        let Some(channel) = &self.questions else { return Ok(0) };
        let passive = QueueDeclareOptions { passive: true, ..Default::default() };
        let queue = channel.queue_declare(self.name.clone(), passive, FieldTable::default());
        let queue = timeout(IDLE * 2, queue).await.map_err(|_| Unavailable::new("no answer"))?;
        if queue.is_err() {
            self.questions = None;
        }
        Ok(queue.map_or(0, |queue| queue.message_count()))
    }

    /// Fails for a stream, whose consumer gets only the messages that arrive while it is connected.
    ///
    /// AMQP does not tell the type of a queue, but other queues refuse an offset. The broker logs that as an error, so
    /// this is called only after a hint.
    async fn refuse_stream(&mut self) -> Result<(), Unavailable> {
        if std::mem::replace(&mut self.is_checked, true) {
            return Ok(());
        }
        let mut offset = FieldTable::default();
        offset.insert(STREAM_OFFSET.into(), AMQPValue::LongString("next".into()));
        let channel = self.link.connection.create_channel().await.map_err(Unavailable::new)?;
        let is_stream = consume(&channel, &self.name, offset).await.is_ok();
        self.was_stream.store(is_stream, Ordering::Relaxed);
        if is_stream {
            Err(Unavailable::new(
                "it is a stream, of which an inbox would miss messages: use a quorum queue or a classic queue",
            ))
        } else {
            Ok(())
        }
    }
}

async fn consume(
    channel: &Channel,
    queue: &ShortString,
    arguments: FieldTable,
) -> Result<Consumer, Unavailable> {
    channel.basic_qos(PREFETCH, BasicQosOptions::default()).await.map_err(Unavailable::new)?;
    let options = BasicConsumeOptions::default();
    let consumer = channel.basic_consume(queue.clone(), "".into(), options, arguments).await;
    consumer.map_err(Unavailable::new)
}

fn delivery(delivered: lapin::message::Delivery, mut consumer: Consumer) -> Delivery {
    let lapin::message::Delivery { properties, routing_key, data, acker, .. } = delivered;
    let acknowledge = Box::pin(async move {
        // After a timeout, RabbitMQ 4.3 cancels the consumer and ignores this. Nothing else can arrive meanwhile.
        let is_cancelled = consumer.next().now_or_never().is_some();
        if !acker.ack(BasicAckOptions::default()).await.map_err(Unavailable::new)? {
            return Err(Unavailable::new("the channel has closed"));
        }
        if is_cancelled {
            return Err(Unavailable::new(
                "the broker has cancelled the consumer: its queue is deleted, or `consumer_timeout` has passed",
            ));
        }
        Ok(())
    });
    Delivery { message: received(&properties, routing_key.as_str(), data), acknowledge }
}
