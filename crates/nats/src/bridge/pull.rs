use std::time::Duration;

use async_nats::jetstream;
use async_nats::jetstream::consumer::{Info, PullConsumer, pull};
use catga_broker::{Binding, BrokerMessage, Unavailable};
use futures_util::StreamExt;
use tokio::time::timeout;

use crate::NatsConnection;

/// The messages of one pull request. The client asks for more when half of them are taken.
const BATCH: usize = 32;

/// The time without a message after which the server is asked about the consumer.
const IDLE: Duration = Duration::from_secs(2);

/// The messages of a pull consumer.
pub(super) struct PullMessages {
    consumer: PullConsumer,
    messages: pull::Stream,
    pub(super) connection: NatsConnection,
}

pub(super) enum PulledMessage {
    Message(Box<jetstream::Message>),
    /// No message came for a while, and the consumer has this state.
    Idle(Box<Info>),
}

impl PullMessages {
    pub(super) async fn start(
        connection: NatsConnection,
        consumer: PullConsumer,
    ) -> Result<Self, Unavailable> {
        let config = &consumer.cached_info().config;
        // Zero is no limit.
        let batch = usize::try_from(config.max_batch).ok().filter(|most| (1..BATCH).contains(most));
        let mut messages = consumer.stream().max_messages_per_batch(batch.unwrap_or(BATCH));
        if !config.max_expires.is_zero() {
            messages = messages.expires(config.max_expires);
        }
        let messages = messages.messages().await.map_err(Unavailable::new)?;
        Ok(Self { consumer, messages, connection })
    }

    /// Waits for a message, and polls the consumer's state when idle. The client reconnects silently, so only a
    /// request detects a lost server or consumer.
    pub(super) async fn next(&mut self) -> Result<PulledMessage, Unavailable> {
        match timeout(IDLE, self.messages.next()).await {
            Ok(Some(message)) => {
                Ok(PulledMessage::Message(message.map_err(Unavailable::new)?.into()))
            }
            Ok(None) => Err(Unavailable::new("the consumer has ended")),
            Err(_) => {
                let info = self.consumer.info().await.map_err(Unavailable::new)?;
                Ok(PulledMessage::Idle(info.clone().into()))
            }
        }
    }
}

pub(super) fn received(message: &async_nats::Message) -> BrokerMessage {
    let headers = message.headers.iter().flat_map(|headers| headers.iter());
    let headers =
        headers.filter_map(|(name, values)| Some((name.to_string(), values.last()?.to_string())));
    let mut received = Binding::NATS.message(headers);
    // An outbox has added the subject to `Nats-Msg-Id`.
    let id = received.id.as_deref().and_then(|id| id.strip_suffix(message.subject.as_str()));
    if let Some(id) = id.and_then(|id| id.strip_suffix('@')) {
        received.id = Some(id.to_owned());
    }
    (received.route, received.body) = (Some(message.subject.to_string()), message.payload.clone());
    received
}
