use std::thread;

use catga_broker::{Binding, BrokerMessage, PublishError, Publisher, Unavailable};
use catga_host::BoxFuture;
use futures_util::future::join_all;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::{FutureProducer, FutureRecord, Producer};

use crate::KafkaTopic;
use crate::client::Connector;
use crate::context::Context;
use crate::survey::stopped;

const PROPERTIES: &[(&str, &str)] = &[
    // It implies `acks=all`.
    ("enable.idempotence", "true"),
    // The default partitioner of Kafka's Java client.
    ("partitioner", "murmur2_random"),
    ("topic.metadata.refresh.interval.ms", "60000"),
    // The records of one call arrive together, and no others until they are confirmed.
    ("linger.ms", "1"),
    // Half the default `message.max.bytes` of a broker, which limits a whole batch.
    ("batch.size", "524288"),
    // The client's own retries store nothing twice, so they get most of the 15 s of a call.
    ("message.timeout.ms", "12000"),
    // It retries a refusal such as that for too few replicas until the timeout, and only logs its cause.
    ("debug", "broker"),
];

/// What a record may have besides its key, its value and its headers.
const FRAMING_BYTES: usize = 64 << 10;

/// The highest `message.max.bytes` of librdkafka.
const MESSAGE_BYTES_MAX: usize = 1_000_000_000;

type PublishResult = Result<(), PublishError>;

/// An idempotent producer.
pub(crate) struct TopicPublisher {
    topic: String,
    message_bytes_max: usize,
    /// None only while this is dropped.
    producer: Option<FutureProducer<Context>>,
    context: Context,
}

impl TopicPublisher {
    pub(crate) async fn connect(topic: &KafkaTopic) -> Result<Self, Unavailable> {
        let bytes_max = topic.cluster.message_bytes_max;
        Connector::call(topic, move |connector| Self::create(connector, bytes_max)).await
    }

    /// Blocks.
    fn create(connector: &Connector, message_bytes_max: usize) -> Result<Self, String> {
        let bytes =
            message_bytes_max.saturating_add(FRAMING_BYTES).min(MESSAGE_BYTES_MAX).to_string();
        let (producer, context): (FutureProducer<Context>, _) =
            connector.create(&[PROPERTIES, &[("message.max.bytes", &bytes)]].concat())?;
        // The producer has a thread that serves its events.
        connector.leaders(producer.client(), &context, || {})?;
        let topic = connector.topic.clone();
        Ok(Self { topic, message_bytes_max, producer: Some(producer), context })
    }

    /// The record gets the current time, since the topic's retention would remove an old event at once.
    async fn produce(&self, message: &BrokerMessage) -> PublishResult {
        let producer = self.producer.as_ref().ok_or_else(stopped)?;
        let limit = self.message_bytes_max;
        let key = message.key.as_deref().map(catga_broker::bytes_of);
        let mut bytes = key.as_ref().map_or(0, Vec::len) + message.body.len();
        let mut headers = OwnedHeaders::new();
        for (name, value) in Binding::KAFKA.headers(message) {
            bytes += name.len() + value.len();
            headers = headers.insert(Header { key: &name, value: Some(&value) });
        }
        if bytes > limit {
            let why = format!("it has {bytes} bytes, and `Kafka::message_bytes_max` is {limit}");
            return Err(PublishError::Rejected(why));
        }
        let mut record = FutureRecord::to(&self.topic).payload(&message.body[..]).headers(headers);
        record.key = key.as_deref();
        let delivery =
            producer.send_result(record).map_err(|(error, _)| self.failure(producer, &error))?;
        let delivered = delivery.await.map_err(|_| stopped())?;
        delivered.map(drop).map_err(|(error, _)| self.failure(producer, &error))
    }

    fn failure(&self, producer: &FutureProducer<Context>, error: &KafkaError) -> PublishError {
        use RDKafkaErrorCode::{
            InvalidDifferentRecord, InvalidRecord, MessageBatchTooLarge, MessageSizeTooLarge,
        };
        match (error.rdkafka_error_code(), producer.client().fatal_error()) {
            (
                Some(
                    MessageSizeTooLarge
                    | MessageBatchTooLarge
                    | InvalidRecord
                    | InvalidDifferentRecord,
                ),
                _,
            ) => PublishError::Rejected(error.to_string()),
            (_, Some((_, fatal))) => Unavailable::new(fatal).into(),
            _ => Unavailable::new(self.context.explain(error)).into(),
        }
    }
}

impl Publisher for TopicPublisher {
    fn publish<'a>(
        &'a mut self,
        messages: &'a [BrokerMessage],
    ) -> BoxFuture<'a, Vec<PublishResult>> {
        Box::pin(async move {
            self.context.heard.lock().refusal = None;
            let mut results = join_all(messages.iter().map(|message| self.produce(message))).await;
            // A broker rejects a whole batch, so find its cause by sending each of its records alone.
            for (message, result) in messages.iter().zip(&mut results) {
                if matches!(result, Err(PublishError::Rejected(_))) && messages.len() > 1 {
                    *result = self.produce(message).await;
                }
            }
            results
        })
    }
}

impl Drop for TopicPublisher {
    fn drop(&mut self) {
        // Its drop waits for its threads, one of which may wait for DNS.
        let producer = self.producer.take();
        let _ = thread::Builder::new().name("kafka-close".to_owned()).spawn(|| drop(producer));
    }
}
