//! The thread of a consumer. It answers the requests of readers from a queue for each partition, so that a reader that
//! is stuck delays no other.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::OnceLock;
use std::sync::mpsc::{Receiver, Sender};
use std::time::Duration;

use catga_broker::{Binding, BrokerMessage, text_of};
use rdkafka::consumer::Consumer as _;
use rdkafka::consumer::base_consumer::PartitionQueue;
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode};
use rdkafka::message::{BorrowedMessage, Headers};
use rdkafka::{Message, Offset, TopicPartitionList};
use tokio::sync::oneshot;

use crate::client::{Connector, Consumer, serve};
use crate::context::Context;
use crate::proof;

/// How long events of the client may wait, such as its request for a new token.
const SERVE_INTERVAL: Duration = Duration::from_millis(250);

/// The records of one answer.
const RECORDS_MAX: usize = 64;

const PROPERTIES: &[(&str, &str)] = &[
    ("isolation.level", "read_committed"),
    ("check.crcs", "true"),
    ("enable.partition.eof", "true"),
    // Any other value skips or repeats records in silence.
    ("auto.offset.reset", "error"),
    // Both limit the queue of each partition, and the bytes also limit a fetch.
    ("queued.max.messages.kbytes", "1024"),
    ("queued.min.messages", "1000"),
    // One fetch may exceed those limits, and each record takes some 350 bytes more in the queue. A larger batch still
    // arrives (KIP-74).
    ("max.partition.fetch.bytes", "65536"),
    // A partition whose queue has room again waits for both, while the others have no records.
    ("fetch.queue.backoff.ms", "20"),
    ("fetch.wait.max.ms", "250"),
    // Nothing else shows that it advances through aborted records.
    ("statistics.interval.ms", "4000"),
    // It logs a new id of the topic, and also the end of an idle connection and a repeated failure.
    ("debug", "topic,broker"),
];

/// What a thread is asked to do. Each number is a partition.
pub(crate) enum Request {
    /// Fetch from this offset on.
    Assign(i32, u64),
    /// Answer as soon as something was fetched.
    Next(i32, oneshot::Sender<Vec<Fetched>>),
    /// Its queue is no longer empty.
    Ready(i32),
    Release(i32),
    Stop,
}

pub(crate) enum Fetched {
    Record {
        offset: u64,
        message: Box<BrokerMessage>,
        proof: u64,
    },
    /// No committed record is left before this offset.
    End(u64),
    /// The following records may be of another partition with this name. Nothing follows until the next `Assign`.
    Doubt,
    Failed(String),
}

#[derive(Default)]
struct Partition {
    /// Some while the partition is assigned.
    queue: Option<PartitionQueue<Context>>,
    /// The doubts of the client at the first answer since the assignment, with which the reader compares its proof.
    doubts: Option<u64>,
    reader: Option<oneshot::Sender<Vec<Fetched>>>,
    /// Why the assignment has failed.
    failure: Option<String>,
}

/// Runs until [`Request::Stop`]. `own` sends to `requests`. The consumer neither joins `group` nor commits to it, but
/// librdkafka assigns nothing without one. Its context is put into `context`.
pub(crate) fn run(
    connector: &Connector,
    group: &str,
    own: &Sender<Request>,
    requests: &Receiver<Request>,
    context: &OnceLock<Context>,
) {
    let consumer = match connector.consumer(&[PROPERTIES, &[("group.id", group)]].concat()) {
        Ok(consumer) => consumer,
        Err(error) => return tracing::warn!(error, "cannot create a consumer for Kafka"),
    };
    context.get_or_init(|| Context::clone(consumer.context()));
    let topic = &*connector.topic;
    let mut partitions = BTreeMap::<i32, Partition>::new();
    loop {
        let number = match requests.recv_timeout(SERVE_INTERVAL) {
            Ok(Request::Assign(number, offset)) => {
                let partition = partitions.entry(number).or_default();
                let ready = own.clone();
                let assigned = partition.assign(&consumer, (topic, number), offset, move || {
                    drop(ready.send(Request::Ready(number)));
                });
                partition.failure = assigned.err().map(|error| error.to_string());
                number
            }
            Ok(Request::Release(number)) => {
                // A failure repeats at the next assignment.
                let _ = partitions
                    .get_mut(&number)
                    .map(|partition| partition.release(&consumer, (topic, number)));
                number
            }
            Ok(Request::Next(number, reader)) => {
                partitions.entry(number).and_modify(|partition| partition.reader = Some(reader));
                number
            }
            Ok(Request::Ready(number)) => number,
            Ok(Request::Stop) => return,
            Err(_) => {
                serve(&consumer);
                continue;
            }
        };
        partitions.entry(number).and_modify(|partition| partition.answer(&consumer));
    }
}

impl Partition {
    /// Fetches from `offset` on, and calls `on_ready` whenever the queue is no longer empty.
    fn assign(
        &mut self,
        consumer: &Consumer,
        (topic, number): (&str, i32),
        offset: u64,
        on_ready: impl Fn() + Send + Sync + 'static,
    ) -> KafkaResult<()> {
        self.release(consumer, (topic, number))?;
        // Each time, since librdkafka replaces an unassigned partition and its queue if the topic was briefly unknown.
        let queue = consumer.split_partition_queue(topic, number);
        let unknown = KafkaError::MessageConsumption(RDKafkaErrorCode::UnknownPartition);
        let mut queue = queue.ok_or(unknown)?;
        // The client discards the records of a former assignment, but not all its errors.
        while queue.poll(Duration::ZERO).is_some() {}
        queue.set_nonempty_callback(on_ready);
        consumer.incremental_assign(&list(topic, number, offset)?)?;
        self.queue = Some(queue);
        Ok(())
    }

    /// Stops fetching.
    fn release(&mut self, consumer: &Consumer, (topic, number): (&str, i32)) -> KafkaResult<()> {
        self.doubts = None;
        self.reader = None;
        if let Some(queue) = &self.queue {
            consumer.incremental_unassign(&list(topic, number, 0)?)?;
            while queue.poll(Duration::ZERO).is_some() {}
            self.queue = None;
        }
        Ok(())
    }

    /// Answers the reader, if it waits and there is something for it.
    fn answer(&mut self, consumer: &Consumer) {
        let Some(reader) = self.reader.take() else { return };
        let heard = &consumer.context().heard;
        let polled =
            std::iter::from_fn(|| self.queue.as_ref()?.poll(Duration::ZERO)).take(RECORDS_MAX);
        let polled = polled.map(|polled| match polled {
            Ok(record) => received(&record),
            Err(KafkaError::PartitionEOF(_)) => Fetched::End(end_in(&heard.lock().reason)),
            Err(_) => Fetched::Failed(heard.lock().reason.clone()),
        });
        let fetched =
            Vec::from_iter(self.failure.take().map(Fetched::Failed).into_iter().chain(polled));
        // After the records, since a reason for doubt is logged before the fetch that it concerns.
        serve(consumer);
        if fetched.is_empty() {
            self.reader = Some(reader);
            return;
        }
        let doubts = heard.lock().doubts;
        let is_sure = *self.doubts.get_or_insert(doubts) == doubts;
        let _ = reader.send(if is_sure { fetched } else { vec![Fetched::Doubt] });
    }
}

fn list(topic: &str, number: i32, offset: u64) -> KafkaResult<TopicPartitionList> {
    let mut list = TopicPartitionList::new();
    list.add_partition_offset(topic, number, Offset::Offset(offset.cast_signed()))?;
    Ok(list)
}

/// The offset in the text of the end of a partition, or zero. The crate `rdkafka` passes it on in no other way.
pub(crate) fn end_in(reason: &str) -> u64 {
    let offset = reason.split_once(" at offset ").and_then(|(_, rest)| rest.split(' ').next());
    offset.and_then(|offset| offset.parse().ok()).unwrap_or(0)
}

/// A header without a value is left out. A tombstone has an empty body.
fn received(record: &BorrowedMessage<'_>) -> Fetched {
    let headers = record.headers().into_iter().flat_map(|headers| {
        (0..headers.count()).filter_map(|index| {
            // The crate `rdkafka` panics for a name that is not UTF-8, which the protocol forbids.
            let header = catch_unwind(AssertUnwindSafe(|| headers.try_get(index))).ok()??;
            Some((header.key.to_owned(), text_of(header.value?)))
        })
    });
    let mut message = Box::new(Binding::KAFKA.message(headers));
    message.key = record.key().map(text_of).or(message.key.take());
    message.route = Some(record.topic().to_owned());
    message.body = record.payload().unwrap_or_default().to_vec().into();
    let proof = proof::of(&message, record.timestamp());
    Fetched::Record { offset: record.offset().unsigned_abs(), message, proof }
}
