use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use catga_broker::{
    Bookmark, Destination, Entries, Publisher, Readings, Source, Topic, Unavailable, entries_of,
};
use catga_host::BoxFuture;
use rskafka::client::Client;
use rskafka::client::partition::{PartitionClient, UnknownTopicHandling};

use crate::Kafka;
use crate::publisher::TopicPublisher;
use crate::reader::PartitionReader;

/// A topic, from [`Kafka::topic`].
#[derive(Clone, Debug)]
pub struct KafkaTopic {
    pub(crate) cluster: Kafka,
    pub(crate) name: String,
    /// The first offset to read, for each partition that `skip_to` has set.
    pub(crate) first_offsets: BTreeMap<usize, u64>,
}

impl KafkaTopic {
    /// Lets an inbox skip the records of `partition` before `offset`, such as a batch that it cannot read.
    #[must_use]
    pub fn skip_to(mut self, partition: usize, offset: u64) -> Self {
        self.first_offsets.insert(partition, offset);
        self
    }

    /// The number of partitions: at least one. They are numbered from zero.
    pub(crate) async fn partition_count(&self, client: &Client) -> Result<usize, Unavailable> {
        let topics = client.list_topics().await.map_err(Unavailable::new)?;
        let topic = topics.iter().find(|topic| topic.name == self.name);
        topic.map(|topic| topic.partitions.len()).filter(|count| *count > 0).ok_or_else(|| {
            Unavailable::new("there is no such topic: create it, or let the user describe it")
        })
    }

    pub(crate) async fn partition(
        &self,
        client: &Client,
        number: usize,
    ) -> Result<PartitionClient, Unavailable> {
        let number = i32::try_from(number).map_err(Unavailable::new)?;
        let partition = client.partition_client(&self.name, number, UnknownTopicHandling::Error);
        partition.await.map_err(Unavailable::new)
    }

    fn check_options(&self) -> Result<(), String> {
        self.cluster.builder()?;
        let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        match (1..=249).contains(&self.name.len()) && self.name.bytes().all(is_legal) {
            true => Ok(()),
            false => Err(format!(
                "the topic {:?} must be 1 to 249 letters, digits, `.`, `_` and `-`",
                self.name
            )),
        }
    }
}

impl Destination for KafkaTopic {
    fn check(&self) -> Result<(), String> {
        self.check_options()
    }

    fn connect(&self) -> BoxFuture<'_, Result<Box<dyn Publisher>, Unavailable>> {
        Box::pin(async { Ok(Box::new(TopicPublisher::connect(self.clone()).await?) as _) })
    }
}

impl Topic for KafkaTopic {
    fn check(&self) -> Result<(), String> {
        self.check_options()
    }

    /// Names each partition `TOPIC:NUMBER`. Topic names cannot contain a colon.
    fn partitions(&self) -> BoxFuture<'_, Result<Vec<String>, Unavailable>> {
        Box::pin(async {
            let count = self.partition_count(&self.cluster.connect().await?).await?;
            Ok((0..count).map(|number| format!("{}:{number}", self.name)).collect())
        })
    }

    fn read<'a>(
        &'a self,
        partition: &'a str,
        from: u64,
    ) -> BoxFuture<'a, Result<Entries, Unavailable>> {
        let from = Bookmark { offset: from, proof: 0 };
        Box::pin(async move { self.resume(partition, from).await.map(entries_of) })
    }

    fn resume<'a>(
        &'a self,
        partition: &'a str,
        from: Bookmark,
    ) -> BoxFuture<'a, Result<Readings, Unavailable>> {
        Box::pin(async move {
            let number = partition.rsplit_once(':').and_then(|(_, number)| number.parse().ok());
            let number =
                number.ok_or_else(|| Unavailable::new(format!("no partition {partition}")))?;
            let client = self.partition(&self.cluster.connect().await?, number).await?;
            let first = self.first_offsets.get(&number).copied().unwrap_or_default();
            PartitionReader::open(client, from, first).await
        })
    }
}

impl From<KafkaTopic> for Source {
    fn from(topic: KafkaTopic) -> Self {
        Self::Topic(Arc::new(topic))
    }
}

impl fmt::Display for KafkaTopic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "topic {} at {}", self.name, self.cluster)
    }
}
