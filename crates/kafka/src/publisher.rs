use std::collections::BTreeMap;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use catga_broker::{Binding, BrokerMessage, PublishError, Publisher, Unavailable};
use catga_host::BoxFuture;
use futures_util::future::join_all;
use rskafka::chrono::DateTime;
use rskafka::client::Client;
use rskafka::client::error::{Error, ProtocolError};
use rskafka::client::partition::{Compression, PartitionClient};
use rskafka::record::Record;
use tokio::sync::OnceCell;

use crate::KafkaTopic;
use crate::partitioner::partition_of;

/// The time after which the partitions are counted again.
const METADATA_AGE: Duration = Duration::from_secs(60);

/// Half the default `message.max.bytes` of a broker, which limits a whole batch.
const BATCH_BYTES: usize = 512 << 10;

type PublishResult = Result<(), PublishError>;

/// Publishes one batch to each partition at a time, with `acks=all`.
pub(crate) struct TopicPublisher {
    topic: KafkaTopic,
    client: Client,
    /// Each partition opens its own connection for its first record.
    partitions: Vec<OnceCell<PartitionClient>>,
    counted_at: Instant,
}

impl TopicPublisher {
    pub(crate) async fn connect(topic: KafkaTopic) -> Result<Self, Unavailable> {
        let client = topic.cluster.connect().await?;
        let mut publisher =
            Self { topic, client, partitions: Vec::new(), counted_at: Instant::now() };
        publisher.count_partitions().await?;
        Ok(publisher)
    }

    async fn count_partitions(&mut self) -> Result<(), Unavailable> {
        let count = self.topic.partition_count(&self.client).await?;
        self.partitions.resize_with(count, OnceCell::new);
        self.counted_at = Instant::now();
        Ok(())
    }

    /// Returns the result of each record, with its index.
    async fn publish_to(
        &self,
        number: usize,
        records: &[(usize, Record)],
    ) -> Vec<(usize, PublishResult)> {
        let (mut results, mut rest, mut batch_bytes) = (Vec::new(), records, BATCH_BYTES);
        while !rest.is_empty() {
            let mut bytes = 0;
            let fitting = rest.iter().take_while(|(_, record)| {
                bytes += record.approximate_size().max(1);
                bytes <= batch_bytes
            });
            let (batch, later) = rest.split_at(fitting.count().max(1));
            let (done, result) = match self.produce(number, batch).await {
                // Send one record at a time from here on, to find the rejected one.
                Err(PublishError::Rejected(_)) if batch.len() > 1 => {
                    batch_bytes = 0;
                    continue;
                }
                outage @ Err(PublishError::Unavailable(_)) => (std::mem::take(&mut rest), outage),
                result => {
                    rest = later;
                    (batch, result)
                }
            };
            results.extend(done.iter().map(|(index, _)| (*index, result.clone())));
        }
        results
    }

    async fn produce(&self, number: usize, batch: &[(usize, Record)]) -> PublishResult {
        let connect = || self.topic.partition(&self.client, number);
        let partition = self.partitions[number].get_or_try_init(connect).await?;
        let records = batch.iter().map(|(_, record)| record.clone()).collect();
        match partition.produce(records, Compression::NoCompression).await {
            Ok(_) => Ok(()),
            Err(Error::ServerError {
                protocol_error:
                    error @ (ProtocolError::MessageTooLarge
                    | ProtocolError::RecordListTooLarge
                    | ProtocolError::InvalidRecord),
                ..
            }) => Err(PublishError::Rejected(error.to_string())),
            Err(error) => Err(Unavailable::new(error).into()),
        }
    }
}

impl Publisher for TopicPublisher {
    fn publish<'a>(
        &'a mut self,
        messages: &'a [BrokerMessage],
    ) -> BoxFuture<'a, Vec<PublishResult>> {
        Box::pin(async move {
            if self.counted_at.elapsed() > METADATA_AGE
                && let Err(error) = self.count_partitions().await
            {
                return vec![Err(error.into()); messages.len()];
            }
            let mut results = vec![Ok(()); messages.len()];
            let mut partitions = BTreeMap::<_, Vec<_>>::new();
            for (index, message) in messages.iter().enumerate() {
                let (record, limit) = (record(message), self.topic.cluster.message_bytes_max);
                let bytes = record.approximate_size();
                if bytes > limit {
                    let why =
                        format!("it has {bytes} bytes, and `Kafka::message_bytes_max` is {limit}");
                    results[index] = Err(PublishError::Rejected(why));
                    continue;
                }
                let key = message.key.as_deref().or(message.id.as_deref()).unwrap_or_default();
                let number = partition_of(key.as_bytes(), self.partitions.len());
                partitions.entry(number).or_default().push((index, record));
            }
            let all = partitions.iter().map(|(number, records)| self.publish_to(*number, records));
            for (index, result) in join_all(all).await.into_iter().flatten() {
                results[index] = result;
            }
            results
        })
    }
}

/// Builds a record with the current time, since the topic's retention would remove an old event at once.
fn record(message: &BrokerMessage) -> Record {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let headers = Binding::KAFKA.headers(message).into_iter();
    Record {
        key: message.key.clone().map(String::into_bytes),
        value: Some(message.body.to_vec()),
        headers: headers.map(|(name, value)| (name, value.into_bytes())).collect(),
        timestamp: DateTime::from_timestamp_millis(now.as_millis() as i64).unwrap_or_default(),
    }
}
