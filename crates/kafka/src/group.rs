//! Copies the offsets of an inbox to a consumer group, where Kafka's tools see its lag. The inbox uses only the offsets
//! in the journal, so a failure only causes a warning.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use catga_broker::Unavailable;
use parking_lot::Mutex;
use rdkafka::consumer::{CommitMode, Consumer as _};
use rdkafka::error::KafkaResult;
use rdkafka::{Offset, TopicPartitionList};

use crate::KafkaTopic;
use crate::client::{Connector, Consumer, serve};
use crate::start::Start;

const COMMIT_INTERVAL: Duration = Duration::from_secs(1);

/// The wait after a failure, which is likely a missing permission.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

const TIMEOUT: Duration = Duration::from_secs(10);

/// The metadata of each offset. It distinguishes the offsets of an inbox from those of other consumers.
const OURS: &str = "catga";

type Offsets = BTreeMap<i32, u64>;

/// The handle of the thread, which commits once more and ends when this is dropped.
pub(crate) struct Group {
    uncommitted: Arc<Mutex<Offsets>>,
    _stop: mpsc::SyncSender<()>,
}

/// What a group has for a partition.
pub(crate) struct Stored {
    pub(crate) offset: u64,
    is_ours: bool,
}

struct Committer {
    connector: Connector,
    name: String,
    /// True if the program has named the group or begins at its offsets, and so gives it to the inbox.
    is_chosen: bool,
    /// True once the log has said that another consumer is ahead.
    has_warned: bool,
    consumer: Option<Consumer>,
}

impl Group {
    pub(crate) fn start(topic: &KafkaTopic) -> Result<Self, Unavailable> {
        let (stop, stopped) = mpsc::sync_channel(0);
        let uncommitted = Arc::<Mutex<Offsets>>::default();
        let name = topic.group_name().to_owned();
        let is_chosen = topic.group.is_some() || topic.start == Some(Start::Group);
        let group = Self { uncommitted: uncommitted.clone(), _stop: stop };
        Connector::spawn("kafka-group", &topic.cluster, &topic.name, move |connector| {
            Committer { connector, name, is_chosen, has_warned: false, consumer: None }
                .run(&uncommitted, &stopped);
        })?;
        Ok(group)
    }

    pub(crate) fn set(&self, partition: i32, offset: u64) {
        self.uncommitted.lock().insert(partition, offset);
    }
}

impl Committer {
    fn run(mut self, uncommitted: &Mutex<Offsets>, stopped: &mpsc::Receiver<()>) {
        let mut offsets = Offsets::new();
        let mut is_failing = false;
        let mut is_last = false;
        while !is_last {
            let wait = if is_failing { RETRY_INTERVAL } else { COMMIT_INTERVAL };
            is_last = stopped.recv_timeout(wait) != Err(RecvTimeoutError::Timeout);
            offsets.append(&mut uncommitted.lock());
            self.consumer.iter().for_each(serve);
            // The process may be about to exit, which is no time for a new client.
            if offsets.is_empty() || (is_last && self.consumer.is_none()) {
                continue;
            }
            let Err(error) = self.commit(&mut offsets) else {
                offsets = Offsets::new();
                is_failing = false;
                continue;
            };
            self.consumer = None;
            if !std::mem::replace(&mut is_failing, true) {
                let group = &self.name;
                let topic = &self.connector.topic;
                tracing::warn!(
                    group,
                    topic,
                    error,
                    "the inbox goes on, but Kafka's tools do not see its offsets"
                );
            }
        }
    }

    fn commit(&mut self, offsets: &mut Offsets) -> Result<(), String> {
        let consumer = &*match &mut self.consumer {
            Some(consumer) => consumer,
            none => none.insert(consumer(&self.connector, &self.name)?),
        };
        let failed = |error| {
            serve(consumer);
            consumer.context().explain(error)
        };
        let group = &self.name;
        let topic = &*self.connector.topic;
        let stored = stored(consumer, topic, offsets.keys().copied()).map_err(failed)?;
        for (partition, other) in stored.iter().filter(|(_, offset)| !offset.is_ours) {
            // Its consumer may be stopped for now, and would then skip records, or repeat them.
            if !self.is_chosen {
                return Err("the group has the offsets of another consumer: name a group with `KafkaTopic::group`".to_owned());
            }
            if offsets.get(partition).is_some_and(|own| *own < other.offset) {
                offsets.remove(partition);
                if !std::mem::replace(&mut self.has_warned, true) {
                    let what =
                        "the inbox takes records that another consumer of its group has read";
                    tracing::warn!(
                        group,
                        topic,
                        "{what}; a new inbox skips them with `from_group`"
                    );
                }
            }
        }
        if offsets.is_empty() {
            return Ok(());
        }
        list(topic, offsets)
            .and_then(|list| consumer.commit(&list, CommitMode::Sync))
            .map_err(failed)
    }
}

/// A client of the group `name`, which does not join it. Blocks.
pub(crate) fn consumer(connector: &Connector, name: &str) -> Result<Consumer, String> {
    // A commit waits for the coordinator as long as a session lasts.
    connector.consumer(&[("group.id", name), ("session.timeout.ms", "10000")])
}

/// Those of `partitions` for which the group has an offset. Blocks.
pub(crate) fn stored(
    consumer: &Consumer,
    topic: &str,
    partitions: impl Iterator<Item = i32>,
) -> KafkaResult<BTreeMap<i32, Stored>> {
    let mut asked = TopicPartitionList::new();
    let mut all = BTreeMap::new();
    for partition in partitions {
        asked.add_partition(topic, partition);
    }
    for element in consumer.committed_offsets(asked, TIMEOUT)?.elements() {
        element.error()?;
        if let Offset::Offset(offset) = element.offset() {
            let offset = offset.unsigned_abs();
            let is_ours = element.metadata() == OURS;
            all.insert(element.partition(), Stored { offset, is_ours });
        }
    }
    Ok(all)
}

fn list(topic: &str, offsets: &Offsets) -> KafkaResult<TopicPartitionList> {
    let mut list = TopicPartitionList::new();
    for (partition, offset) in offsets {
        let mut element = list.add_partition(topic, *partition);
        element.set_offset(Offset::Offset(offset.cast_signed()))?;
        element.set_metadata(OURS);
    }
    Ok(list)
}
