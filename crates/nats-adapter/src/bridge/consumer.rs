use std::fmt;
use std::sync::Arc;

use async_nats::jetstream::consumer::{AckPolicy, PullConsumer};
use catga_broker::{Deliveries, Queue, Source, Unavailable};
use catga_host::BoxFuture;

use super::JetStream;
use super::pull::QueueReader;
use super::stored::StoredMessages;

/// A durable pull consumer that an inbox uses as a queue, from [`JetStream::consumer`].
///
/// The consumer needs explicit acknowledgements, and must have no `max_deliver`. A message without an id gets one from
/// its place in the stream.
///
/// After a crash, an inbox waits for the consumer's `ack_wait` to keep the order. If `ack_wait` exceeds a minute, the
/// inbox does not wait, so set `max_ack_pending` to 1.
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
            let stored = StoredMessages::new(context, &self.stream);
            QueueReader::open(connection, consumer, &stored).await
        })
    }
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
