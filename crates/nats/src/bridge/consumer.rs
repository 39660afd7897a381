use std::fmt;
use std::sync::Arc;

use async_nats::jetstream::consumer::{AckPolicy, PullConsumer};
use catga_broker::{Deliveries, Delivery, Queue, Source, Unavailable};
use catga_host::BoxFuture;
use futures_util::StreamExt;
use futures_util::stream::try_unfold;

use super::JetStream;
use super::pull::{PullMessages, PulledMessage, received};

/// A durable pull consumer that an inbox uses as a queue, from [`JetStream::consumer`].
#[derive(Clone, Debug)]
pub struct JetStreamConsumer {
    servers: JetStream,
    stream: String,
    name: String,
}

impl JetStreamConsumer {
    pub(super) fn new(servers: JetStream, stream: &str, name: &str) -> Self {
        Self { servers, stream: stream.trim().to_owned(), name: name.trim().to_owned() }
    }
}

impl Queue for JetStreamConsumer {
    fn check(&self) -> Result<(), String> {
        self.servers.check(&[&self.stream, &self.name])
    }

    fn consume(&self) -> BoxFuture<'_, Result<Deliveries, Unavailable>> {
        Box::pin(async {
            let (connection, context) = self.servers.connect().await?;
            let consumer = context.get_consumer_from_stream(&self.name, &self.stream).await;
            let consumer: PullConsumer = consumer.map_err(Unavailable::new)?;
            let config = &consumer.cached_info().config;
            // Otherwise the server would drop messages that wait during an outage of the journal.
            if config.ack_policy != AckPolicy::Explicit || config.max_deliver > 0 {
                return Err(Unavailable::new(
                    "it could lose messages: set its `ack_policy` to `explicit` and its `max_deliver` to -1",
                ));
            }
            Ok(try_unfold(PullMessages::start(connection, consumer).await?, next_delivery).boxed())
        })
    }
}

async fn next_delivery(
    mut pull: PullMessages,
) -> Result<Option<(Delivery, PullMessages)>, Unavailable> {
    let delivered = loop {
        if let PulledMessage::Message(message) = pull.next().await? {
            break message;
        }
    };
    let mut message = received(&delivered);
    if message.id.is_none() {
        // The id includes the time, since a recreated stream repeats its sequence numbers.
        let info = delivered.info().map_err(Unavailable::new)?;
        let stored_at = info.published.unix_timestamp_nanos();
        message.id = Some(format!("{}-{}-{stored_at}", info.stream, info.stream_sequence));
    }
    let connection = pull.connection.clone();
    let acknowledge = Box::pin(async move {
        let _stays_open = connection;
        delivered.double_ack().await.map_err(Unavailable::new)
    });
    Ok(Some((Delivery { message, acknowledge }, pull)))
}

impl From<JetStreamConsumer> for Source {
    fn from(consumer: JetStreamConsumer) -> Self {
        Self::Queue(Arc::new(consumer))
    }
}

impl fmt::Display for JetStreamConsumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "consumer {} of stream {} at {}", self.name, self.stream, self.servers.0)
    }
}
