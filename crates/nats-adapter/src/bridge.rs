//! Implements the ports of bridges on JetStream: messages go to streams, and come from streams and consumers.

mod consumer;
mod pull;
mod reader;
mod stored;
mod stream;
mod subject;

use async_nats::jetstream::{self, Context};
use catga_broker::Unavailable;

pub use self::consumer::JetStreamConsumer;
pub use self::stream::JetStreamStream;
pub use self::subject::JetStreamSubject;
use crate::{NatsConnection, NatsOptions};

/// NATS JetStream, for outboxes and inboxes. Catga creates neither their streams nor durable consumers.
///
/// An event goes to `PREFIX.NAME.KEY`, such as `shop.order.placed.7`, with the key percent-encoded. Attributes have the
/// prefix `ce-`. `Nats-Msg-Id` is `ID@SUBJECT`, so the stream drops repetitions within its duplicate window.
///
/// Allow the user of an inbox to publish to `$JS.API.CONSUMER.DELETE.STREAM.*` and `$JS.API.STREAM.MSG.GET.STREAM`.
/// Without the latter, the inbox may not notice lost messages, and cannot take headers that are not UTF-8.
///
/// ```
/// use catga_nats_adapter::{JetStream, NatsOptions};
///
/// let nats = JetStream::new(NatsOptions::new("tls://nats:4222").user("shop", "secret"));
/// let events = nats.subject("events");
/// let commands = nats.stream("COMMANDS");
/// ```
#[derive(Clone, Debug)]
pub struct JetStream(NatsOptions);

impl JetStream {
    /// Takes a URL, several URLs separated by commas, or `NatsOptions`.
    pub fn new(options: impl Into<NatsOptions>) -> Self {
        Self(options.into())
    }

    /// For an outbox: the subjects `PREFIX.ROUTE.KEY`, which a stream must capture.
    pub fn subject(&self, prefix: &str) -> JetStreamSubject {
        JetStreamSubject::new(self.clone(), prefix)
    }

    /// For an inbox: a stream that is read in order. The journal stores the sequence number.
    pub fn stream(&self, stream: &str) -> JetStreamStream {
        JetStreamStream::new(self.clone(), stream)
    }

    /// For an inbox: a durable pull consumer of a stream, as a queue.
    pub fn consumer(&self, stream: &str, consumer: &str) -> JetStreamConsumer {
        JetStreamConsumer::new(self.clone(), stream, consumer)
    }

    /// Checks the options, and the names of a stream and a consumer.
    fn check(&self, names: &[&str]) -> Result<(), String> {
        self.0.servers.as_ref().map_err(Clone::clone)?;
        let is_reserved = |c: char| c.is_whitespace() || c.is_control() || ".*>/\\".contains(c);
        match names.iter().find(|name| name.is_empty() || name.contains(is_reserved)) {
            None => Ok(()),
            Some(name) => Err(format!(
                "{name:?} is not a valid name of a stream or consumer: it must not contain blanks, `.`, `*`, `>` or slashes"
            )),
        }
    }

    /// Connects. The context works only until the connection is dropped.
    async fn connect(&self) -> Result<(NatsConnection, Context), Unavailable> {
        let connection = self.0.connect().await.map_err(Unavailable::new)?;
        let context = jetstream::new(connection.client().clone());
        Ok((connection, context))
    }
}
