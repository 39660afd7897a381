//! Tests an adapter against the contracts of [`Destination`], [`Queue`] and [`Topic`].
//!
//! A failed check panics with the name of the port and the number of the rule. Outages are not tested here, since only
//! the test of an adapter can stop its broker.

use std::collections::BTreeMap;
use std::time::Duration;

use catga_host::{Host, timeout};
use futures_util::StreamExt;
use futures_util::stream::select_all;

use crate::{
    Bookmark, BrokerMessage, Destination, Entry, PublishError, Queue, Reading, Source, Topic,
    Unavailable,
};

/// How long a call may take.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);

const KEYS: usize = 8;
const ROUNDS: usize = 4;

/// An empty destination and the source that receives its messages.
pub struct Subject<'h> {
    host: &'h dyn Host,
    destination: Box<dyn Destination>,
    source: Source,
    too_large: Option<usize>,
}

impl<'h> Subject<'h> {
    /// Creates a subject. The messages of the suite have the route `checked`.
    pub fn new(
        host: &'h dyn Host,
        destination: impl Destination,
        source: impl Into<Source>,
    ) -> Self {
        Self { host, destination: Box::new(destination), source: source.into(), too_large: None }
    }

    /// Also checks that a body of this size is rejected.
    #[must_use]
    pub fn with_too_large(self, bytes: usize) -> Self {
        Self { too_large: Some(bytes), ..self }
    }

    async fn within<T>(&self, rule: &str, future: impl Future<Output = T>) -> T {
        within(self.host, rule, future).await
    }

    /// Publishes as an outbox does, with retries after an outage. Returns the ids of the rejected messages.
    async fn publish(&self, mut messages: Vec<BrokerMessage>) -> Vec<String> {
        let mut rejected = Vec::new();
        let mut outage = None;
        for _ in 0..3 {
            let publisher = self.within("destination 5", self.destination.connect()).await;
            let mut publisher = publisher.expect("destination 5: it connects");
            let results = self.within("destination 1", publisher.publish(&messages)).await;
            assert_eq!(results.len(), messages.len(), "destination 1: one result for each message");
            for (message, result) in std::mem::take(&mut messages).into_iter().zip(results) {
                match result {
                    Ok(()) => {}
                    Err(PublishError::Rejected(_)) => rejected.extend(message.id),
                    Err(PublishError::Unavailable(error)) => {
                        outage = Some(error);
                        messages.push(message);
                    }
                }
            }
            if messages.is_empty() {
                return rejected;
            }
        }
        panic!("destination 4: {} messages are never confirmed: {outage:?}", messages.len());
    }
}

/// Runs all checks.
///
/// # Panics
/// When one fails.
pub async fn suite(subject: &Subject<'_>) {
    assert_eq!((subject.destination.check(), subject.source.check()), (Ok(()), Ok(())));
    let mut sent = Vec::new();
    for round in 0..ROUNDS {
        let batch: Vec<_> = (0..KEYS).map(|key| message(key, round)).collect();
        sent.extend(batch.clone());
        assert_eq!(subject.publish(batch).await, [""; 0], "destination 4: none is rejected");
    }
    let received = match &subject.source {
        Source::Queue(queue) => check_queue(subject.host, &**queue, sent.len()).await,
        Source::Topic(topic) => check_topic(subject, &**topic, sent.len()).await,
    };
    check_messages(&sent, &received);
    if let Some(bytes) = subject.too_large {
        let mut batch: Vec<_> = (0..KEYS).map(|key| message(key, ROUNDS + 1)).collect();
        batch[3].body = vec![b'x'; bytes].into();
        let large = Vec::from_iter(batch[3].id.clone());
        assert_eq!(subject.publish(batch).await, large, "destination 4: only the large one");
    }
}

async fn within<T>(host: &dyn Host, rule: &str, future: impl Future<Output = T>) -> T {
    timeout(host, CALL_TIMEOUT, future).await.unwrap_or_else(|_| panic!("{rule}: timed out"))
}

fn message(key: usize, round: usize) -> BrokerMessage {
    // Includes characters that NATS does not allow in a subject or a header.
    let id = format!("{key}-{round}");
    let key = format!("kéy {key}.*>%2F");
    let attributes = [("id", &*id), ("subject", &key), ("type", "checked"), ("note", " a\r\n\"b")];
    BrokerMessage {
        attributes: attributes.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        headers: [("x-round".to_owned(), round.to_string())].into(),
        id: Some(id),
        key: Some(key),
        route: Some("checked".to_owned()),
        content_type: Some("application/octet-stream".to_owned()),
        body: (0..=255).cycle().take(round * 300).collect(),
    }
}

fn check_messages(sent: &[BrokerMessage], received: &[BrokerMessage]) {
    for key in sent.iter().map(|message| &message.key) {
        let of_key = |all: &[BrokerMessage]| -> Vec<BrokerMessage> {
            all.iter().filter(|message| message.key == *key).cloned().collect()
        };
        let sent = of_key(sent);
        let received = of_key(received);
        let ids = |all: &[BrokerMessage]| {
            all.iter().map(|message| message.id.clone()).collect::<Vec<_>>()
        };
        assert_eq!(ids(&received), ids(&sent), "destination 3: in order for each key");
        for (sent, mut received) in sent.into_iter().zip(received) {
            // A broker may add headers.
            received.headers.retain(|name, _| sent.headers.contains_key(name));
            received.route.clone_from(&sent.route);
            assert_eq!(received, sent, "destination 2: unchanged");
        }
    }
}

/// Consumes `count` messages and acknowledges all but the last, which another consumer must get.
/// Use it for a queue without a [`Destination`], once that has these messages.
///
/// # Panics
/// When a check fails.
pub async fn check_queue(host: &dyn Host, queue: &dyn Queue, count: usize) -> Vec<BrokerMessage> {
    let mut received = Vec::new();
    let mut deliveries = within(host, "queue 1", queue.consume()).await.expect("queue 1");
    while received.len() < count {
        let delivery = within(host, "queue 1", deliveries.next()).await;
        let delivery = delivery.expect("queue 1: it goes on").expect("queue 1");
        if received.contains(&delivery.message) {
            // A redelivery: the broker's acknowledgement timeout may be short.
            continue;
        }
        received.push(delivery.message);
        if received.len() < count {
            within(host, "queue 3", delivery.acknowledge).await.expect("queue 3");
        }
    }
    drop(deliveries);
    let mut deliveries = within(host, "queue 2", queue.consume()).await.expect("queue 2");
    let again = within(host, "queue 2", deliveries.next()).await;
    let again = again.expect("queue 2: it goes on").expect("queue 2");
    assert_eq!(again.message.id, received[count - 1].id, "queue 2 and 3: only the last one again");
    within(host, "queue 3", again.acknowledge).await.expect("queue 3");
    received
}

async fn check_topic(subject: &Subject<'_>, topic: &dyn Topic, count: usize) -> Vec<BrokerMessage> {
    let partitions = subject.within("topic 1", topic.partitions()).await.expect("topic 1");
    assert_eq!(topic.partitions().await.as_ref(), Ok(&partitions), "topic 1: the same names");
    let mut reads = Vec::new();
    for partition in &partitions {
        let entries = subject.within("topic 3", topic.read(partition, 0)).await.expect("topic 3");
        reads.push(entries.map(move |entry| (partition, entry.expect("topic 3"))));
    }
    let mut reads = select_all(reads);
    let mut read = BTreeMap::<_, Vec<Entry>>::new();
    for _ in 0..count {
        let (partition, entry) = subject.within("topic 3", reads.next()).await.expect("topic 3");
        read.entry(partition).or_default().push(entry);
    }
    for (partition, entries) in &read {
        assert!(entries.is_sorted_by(|a, b| a.offset < b.offset), "topic 2: increasing offsets");
        let middle = &entries[entries.len() / 2];
        let last = &entries[entries.len() - 1];
        assert_eq!((entries[0].behind > 0, last.behind), (true, 0), "topic 3: how many follow");
        let again = subject.within("topic 3", topic.read(partition, middle.offset)).await;
        let again = subject.within("topic 3", again.expect("topic 3").next()).await;
        let again = again.expect("topic 3: it goes on").expect("topic 3");
        assert_eq!((again.offset, &again.message), (middle.offset, &middle.message), "topic 3");
        let at_end = subject.within("topic 3", topic.read(partition, last.offset + 1)).await;
        assert!(at_end.is_ok(), "topic 3: a read at the end waits");
        let beyond = subject.within("topic 4", topic.read(partition, last.offset + 2)).await;
        assert!(beyond.is_err(), "topic 4: a read beyond the end fails");
        check_bookmarks(subject, topic, partition, entries).await;
    }
    let late = message(0, ROUNDS);
    subject.publish(vec![late.clone()]).await;
    let (_, entry) = subject.within("topic 3", reads.next()).await.expect("topic 3");
    assert_eq!(entry.message.id, late.id, "topic 3: a read waits for more");
    read.into_values().flatten().map(|entry| entry.message).collect()
}

/// `entries` are the first of `partition`, at least two.
async fn check_bookmarks(
    subject: &Subject<'_>,
    topic: &dyn Topic,
    partition: &str,
    entries: &[Entry],
) {
    let next = async |from| -> Result<(u64, Bookmark), Unavailable> {
        let mut readings = subject.within("topic 6", topic.resume(partition, from)).await?;
        loop {
            let reading = subject.within("topic 6", readings.next()).await;
            if let Reading::Entry(entry, after) = reading.expect("topic 6: it goes on")? {
                return Ok((entry.offset, after));
            }
        }
    };
    let (_, first) = next(Bookmark::default()).await.expect("topic 6");
    let (offset, second) = next(first).await.expect("topic 6: its own bookmark is accepted");
    assert_eq!(offset, entries[1].offset, "topic 6: it goes on after the bookmark");
    let error = next(Bookmark { proof: second.proof, ..first }).await.err();
    assert!(
        error.is_some_and(|error| error.divergence().is_some()),
        "topic 6: another proof fails"
    );
    let others = [first.offset, u64::MAX >> 2].map(|offset| Bookmark { offset, ..second });
    for bookmark in [first].into_iter().chain(others) {
        let is_known = subject.within("topic 6", topic.recognizes(partition, bookmark)).await;
        assert_eq!(is_known, Ok(bookmark == first), "topic 6: it recognizes only its own bookmark");
    }
}

catga_host::format_as!(Debug for Subject<'_>, |subject| "Subject({} to {})", subject.destination, subject.source);
