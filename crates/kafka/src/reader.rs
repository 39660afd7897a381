use std::time::Duration;

use catga_broker::{Binding, Entries, Entry, Message, Unavailable};
use futures_util::StreamExt;
use futures_util::stream::try_unfold;
use rskafka::client::partition::{OffsetAt, PartitionClient};
use rskafka::record::{Record, RecordAndOffset};
use tokio::time::{sleep, timeout};

/// The bytes of a fetch. A broker returns the first batch even if it is larger.
const FETCH_BYTES: i32 = 1 << 20;

/// The bytes of a fetch after one that returned only markers of transactions, which the client hides with their offsets.
const FETCH_BYTES_MAX: i32 = 64 << 20;

/// How long the broker waits for a record.
const FETCH_WAIT_MS: i32 = 500;

const FETCH_TIMEOUT: Duration = Duration::from_secs(15);

/// The wait after a fetch without records, which a broker may answer at once.
const EMPTY_WAIT: Duration = Duration::from_millis(50);

/// Reads one partition.
pub(crate) struct Reader {
    client: PartitionClient,
    fetched: std::vec::IntoIter<RecordAndOffset>,
    /// The offset of the next record.
    next: i64,
    /// The high watermark of the last fetch.
    end: i64,
}

impl Reader {
    pub(crate) async fn open(client: PartitionClient, from: u64) -> Result<Entries, Unavailable> {
        let first = client.get_offset(OffsetAt::Earliest).await.map_err(Unavailable::new)?;
        let end = client.get_offset(OffsetAt::Latest).await.map_err(Unavailable::new)?;
        let partition = format!("partition {} of {}", client.partition(), client.topic());
        let (first, end) = (first.max(0), end.max(0));
        let Some(next) = i64::try_from(from).ok().filter(|from| *from <= end) else {
            return Err(Unavailable::beyond_end(partition, from, end.unsigned_abs()));
        };
        if (1..first).contains(&next) {
            tracing::error!(from, first, "{partition} has removed records that were not read");
        }
        let reader = Self { client, fetched: Vec::new().into_iter(), next: next.max(first), end };
        Ok(try_unfold(reader, Self::next_entry).boxed())
    }

    async fn next_entry(mut self) -> Result<Option<(Entry, Self)>, Unavailable> {
        let mut bytes = FETCH_BYTES;
        loop {
            if let Some(RecordAndOffset { record, offset }) = self.fetched.next() {
                self.next = offset.saturating_add(1);
                let behind = u64::try_from(self.end.saturating_sub(self.next)).unwrap_or(0);
                let message = received(self.client.topic(), record);
                return Ok(Some((Entry { offset: offset.unsigned_abs(), behind, message }, self)));
            }
            let fetch = self.client.fetch_records(self.next, 1..bytes, FETCH_WAIT_MS);
            let fetched = timeout(FETCH_TIMEOUT, fetch).await;
            let fetched =
                fetched.map_err(|_| Unavailable::new("the broker does not answer a fetch"))?;
            let (records, end) = fetched.map_err(Unavailable::new)?;
            if records.is_empty() {
                bytes = if end > self.next { FETCH_BYTES_MAX } else { FETCH_BYTES };
                sleep(EMPTY_WAIT).await;
            }
            (self.fetched, self.end) = (records.into_iter(), end);
        }
    }
}

fn received(topic: &str, record: Record) -> Message {
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    let headers = record.headers.into_iter().map(|(name, value)| (name, text(value)));
    let mut message = Binding::KAFKA.message(headers);
    message.key = record.key.map(text).or(message.key.take());
    (message.route, message.body) =
        (Some(topic.to_owned()), record.value.unwrap_or_default().into());
    message
}
