use std::sync::Arc;

use catga_broker::{BrokerMessage, PublishError, Publisher, Unavailable};
use catga_host::BoxFuture;
use lapin::options::{BasicPublishOptions, ConfirmSelectOptions};
use lapin::types::ShortString;

use crate::alarm::Alarm;
use crate::options::Link;
use crate::properties::{properties, short};

/// Without this, RabbitMQ silently confirms an unroutable message.
const MANDATORY: BasicPublishOptions = BasicPublishOptions { mandatory: true, immediate: false };

type Results = Vec<Result<(), PublishError>>;

/// Publishes with [confirms](https://www.rabbitmq.com/docs/confirms#publisher-confirms).
pub(crate) struct ChannelPublisher {
    link: Arc<Link>,
    alarm: Arc<Alarm>,
    exchange: ShortString,
    /// The routing key of all messages, for the default exchange.
    queue: Option<ShortString>,
}

impl ChannelPublisher {
    pub(crate) async fn open(
        link: Link,
        alarm: Arc<Alarm>,
        exchange: ShortString,
        queue: Option<ShortString>,
    ) -> Result<Box<dyn Publisher>, Unavailable> {
        let confirms = link.channel.confirm_select(ConfirmSelectOptions::default()).await;
        confirms.map_err(Unavailable::new)?;
        Ok(Box::new(Self { link: Arc::new(link), alarm, exchange, queue }))
    }

    /// Publishes `messages`, and records their failures in `results`.
    async fn publish_all(
        &self,
        messages: &[BrokerMessage],
        results: &mut Results,
    ) -> lapin::Result<()> {
        let mut confirms = Vec::new();
        let mut sent = Ok(());
        let frame_max = self.link.connection.configuration().frame_max();
        for (index, message) in messages.iter().enumerate() {
            let route = message.route.as_deref().unwrap_or_default();
            let route = self.queue.clone().map_or_else(|| short("its routing key", route), Ok);
            let (route, properties) =
                match route.and_then(|route| Ok((route, properties(message, frame_max)?))) {
                    Ok(encoded) => encoded,
                    Err(why) => {
                        results[index] = Err(PublishError::Rejected(why));
                        continue;
                    }
                };
            let channel = &self.link.channel;
            let exchange = self.exchange.clone();
            match channel.basic_publish(exchange, route, MANDATORY, &message.body, properties).await
            {
                Ok(confirm) => confirms.push((index, confirm)),
                Err(error) => {
                    // Await the earlier confirms first: they carry the reason why the channel closed.
                    sent = Err(error);
                    break;
                }
            }
        }
        for (index, confirm) in confirms {
            let confirmation = confirm.await?;
            if !confirmation.is_ack() {
                let full = Unavailable::new("a queue has not accepted a message; it may be full");
                results[index] = Err(full.into());
            }
            // The client attaches a returned message to the next confirmation, which may belong to another message.
            let Some(returned) = confirmation.take_message() else { continue };
            let id = returned.delivery.properties.message_id().as_ref().map(ShortString::as_str);
            let error = match self.queue {
                Some(_) => Unavailable::new("the queue does not exist").into(),
                None => PublishError::Rejected(format!(
                    "no queue takes the routing key `{}` ({}); bind one",
                    returned.delivery.routing_key, returned.reply_text
                )),
            };
            for (message, result) in messages.iter().zip(&mut *results) {
                if message.id.as_deref() == id {
                    *result = Err(error.clone());
                }
            }
        }
        sent
    }
}

impl Drop for ChannelPublisher {
    fn drop(&mut self) {
        self.alarm.watch(&self.link);
    }
}

impl Publisher for ChannelPublisher {
    fn publish<'a>(&'a mut self, messages: &'a [BrokerMessage]) -> BoxFuture<'a, Results> {
        Box::pin(async move {
            let mut results = vec![Ok(()); messages.len()];
            let Err(error) = self.publish_all(messages, &mut results).await else { return results };
            let error = error.to_string();
            let limit = size_limit(&error);
            for (message, result) in messages.iter().zip(&mut results) {
                let bytes = message.body.len();
                if let Some(limit) = limit.filter(|limit| bytes > *limit) {
                    let why =
                        format!("its body has {bytes} bytes, and `max_message_size` is {limit}");
                    *result = Err(PublishError::Rejected(why));
                } else if result.is_ok() {
                    // Fail confirmed messages too: their return may have been attached to a lost confirmation.
                    *result = Err(Unavailable::new(&error).into());
                }
            }
            results
        })
    }
}

/// The limit in the error with which RabbitMQ closes a channel: "message size 9 is larger than configured max size 8".
pub(crate) fn size_limit(error: &str) -> Option<usize> {
    let (_, rest) = error.split_once("is larger than")?.1.split_once("max size ")?;
    rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}
