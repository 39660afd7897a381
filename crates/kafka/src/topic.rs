use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};

use catga_broker::{
    Bookmark, Destination, Entries, Publisher, Readings, Source, Starts, Topic, Unavailable,
    entries_of, first_bookmark,
};
use catga_host::BoxFuture;
use parking_lot::Mutex;

use crate::fetcher::Fetchers;
use crate::group::Group;
use crate::proof::{self, Comparison};
use crate::publisher::TopicPublisher;
use crate::reader::PartitionReader;
use crate::start::Start;
use crate::survey::Surveyor;
use crate::{Kafka, client};

/// A topic, from [`Kafka::topic`].
///
/// After a timeout or a failover, an outbox publishes an event again with the same id. An inbox skips that message.
///
/// The producer is idempotent, with `acks=all`. Before Kafka 2.8, its user needs the permission `IdempotentWrite`.
/// Attributes have the prefix `ce_`, and the id is also the header `message-id`. A key goes to the same partition as
/// with Kafka's Java client. One partition without a leader delays all later events. An empty body is not a tombstone.
///
/// An inbox reads only committed records, so an open transaction delays the records behind it. It cannot notice that
/// its topic was created again once the broker has removed the last message that it read.
///
/// An inbox reads gzip, snappy, lz4 and zstd. A damaged batch stops its partition, and so does zstd that expands beyond
/// 100 MB. The node's health then names the offset, and [`skip_to`](Self::skip_to) skips the batch.
#[derive(Clone)]
pub struct KafkaTopic {
    pub(crate) cluster: Kafka,
    pub(crate) name: String,
    /// The first offset to read, for each partition that `skip_to` has set.
    pub(crate) first_offsets: BTreeMap<usize, u64>,
    /// The group that the program has named.
    pub(crate) group: Option<String>,
    pub(crate) start: Option<Start>,
    /// The name of the inbox that reads this.
    inbox: Option<String>,
    pub(crate) clients: Arc<Clients>,
}

/// What the readers of all partitions share. The surveyor and the fetchers end with their last reader.
#[derive(Default)]
pub(crate) struct Clients {
    surveyor: Mutex<Weak<Surveyor>>,
    pub(crate) fetchers: Fetchers,
    group: OnceLock<Option<Group>>,
}

impl KafkaTopic {
    pub(crate) fn new(cluster: Kafka, name: String) -> Self {
        let (first_offsets, clients) = Default::default();
        Self { cluster, name, first_offsets, group: None, start: None, inbox: None, clients }
    }

    /// Lets an inbox skip the records of `partition` before `offset`, such as a batch that is damaged.
    #[must_use]
    pub fn skip_to(mut self, partition: usize, offset: u64) -> Self {
        self.first_offsets.insert(partition, offset);
        self
    }

    /// Names the consumer group to which an inbox copies its offsets, so that Kafka's tools show its lag. If the group
    /// has offsets of another consumer, the inbox overwrites each once it has read that far. The inbox itself resumes
    /// from its offsets in the journal.
    ///
    /// By default the group has the name of the inbox, and the offsets of other consumers are left alone.
    ///
    /// If two applications read one topic with equally named inboxes, give each its own group. The copy needs the
    /// permission `Read` on the group. Kafka expires the copied offset of an idle partition after
    /// `offsets.retention.minutes`.
    #[must_use]
    pub fn group(self, name: &str) -> Self {
        Self { group: Some(name.trim().to_owned()), ..self }
    }

    /// Lets a new inbox begin at the offsets of its [group](Self::group), in place of a consumer that you have stopped.
    ///
    /// It reads a partition without an offset from the oldest record. While the group has no offset at all, it takes
    /// nothing, and the health says so. An inbox that has offsets in the journal resumes there.
    #[must_use]
    pub fn from_group(self) -> Self {
        Self { start: Some(Start::Group), ..self }
    }

    /// Lets a new inbox skip the records that the topic has when the inbox first reaches it. An inbox that has offsets
    /// in the journal resumes there.
    #[must_use]
    pub fn from_now(self) -> Self {
        Self { start: Some(Start::Now), ..self }
    }

    /// `TOPIC:NUMBER`, which is unambiguous since topic names cannot contain a colon.
    pub(crate) fn partition_name(&self, number: usize) -> String {
        format!("{}:{number}", self.name)
    }

    pub(crate) fn group_name(&self) -> &str {
        self.group.as_deref().or(self.inbox.as_deref()).unwrap_or("catga")
    }

    pub(crate) fn surveyor(&self) -> Result<Arc<Surveyor>, Unavailable> {
        let mut shared = self.clients.surveyor.lock();
        let surveyor = shared.upgrade().map_or_else(|| Surveyor::start(self).map(Arc::new), Ok)?;
        *shared = Arc::downgrade(&surveyor);
        Ok(surveyor)
    }

    fn check_options(&self) -> Result<(), String> {
        client::check(&self.cluster.config(&[])?)?;
        if self.group.as_ref().is_some_and(|name| name.is_empty() || name.contains('\0')) {
            return Err("the name of its group must not be empty or contain a NUL".to_owned());
        }
        let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        if (1..=249).contains(&self.name.len()) && self.name.bytes().all(is_legal) {
            Ok(())
        } else {
            Err(format!(
                "the topic {:?} must be 1 to 249 letters, digits, `.`, `_` and `-`",
                self.name
            ))
        }
    }
}

impl Destination for KafkaTopic {
    fn check(&self) -> Result<(), String> {
        self.check_options()
    }

    fn connect(&self) -> BoxFuture<'_, Result<Box<dyn Publisher>, Unavailable>> {
        Box::pin(async { Ok(Box::new(TopicPublisher::connect(self).await?) as _) })
    }
}

impl Topic for KafkaTopic {
    fn check(&self) -> Result<(), String> {
        self.check_options()
    }

    /// Names each partition `TOPIC:NUMBER`.
    fn partitions(&self) -> BoxFuture<'_, Result<Vec<String>, Unavailable>> {
        Box::pin(async {
            let count = self.surveyor()?.fresh().await?.partition_count()?;
            Ok((0..count).map(|number| self.partition_name(number)).collect())
        })
    }

    fn starts(&self) -> Option<BoxFuture<'_, Result<Starts, Unavailable>>> {
        Some(Box::pin(self.start?.offsets(self)))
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
            let unknown = || Unavailable::new(format!("no partition {partition}"));
            PartitionReader::open(self, number_of(partition).ok_or_else(unknown)?, from).await
        })
    }

    /// Markers of transactions may lie between the bookmark and its record.
    fn recognizes<'a>(
        &'a self,
        partition: &'a str,
        bookmark: Bookmark,
    ) -> BoxFuture<'a, Result<bool, Unavailable>> {
        Box::pin(async move {
            let Some(witness) = proof::witness(bookmark) else { return Ok(false) };
            let found = first_bookmark(self, partition, witness..bookmark.offset).await?;
            let compared =
                found.map(|found| proof::compare(bookmark, found.offset - 1, found.proof));
            Ok(compared == Some(Comparison::Same))
        })
    }

    fn for_inbox(&self, name: &str) -> Option<Arc<dyn Topic>> {
        let inbox = Some(name.to_owned());
        let clients = Arc::default();
        Some(Arc::new(Self { inbox, clients, ..self.clone() }))
    }

    fn recorded(&self, partition: &str, offset: u64) {
        let start = || {
            Group::start(self)
                .inspect_err(|error| tracing::warn!(%error, "cannot commit to a group"))
                .ok()
        };
        if self.inbox.is_some()
            && let Some(number) = number_of(partition).and_then(|number| i32::try_from(number).ok())
            && let Some(group) = self.clients.group.get_or_init(start)
        {
            group.set(number, offset);
        }
    }
}

fn number_of(partition: &str) -> Option<usize> {
    partition.rsplit_once(':')?.1.parse().ok()
}

impl From<KafkaTopic> for Source {
    fn from(topic: KafkaTopic) -> Self {
        Self::Topic(Arc::new(topic))
    }
}

catga_host::format_as!(Display for KafkaTopic, |topic| "topic {} at {}", topic.name, topic.cluster);

catga_host::format_as!(Debug for KafkaTopic, |topic| "KafkaTopic({topic})");
