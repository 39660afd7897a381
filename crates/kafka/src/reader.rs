use std::time::Duration;

use catga_broker::{Binding, BrokerMessage, Entries, Entry, Unavailable};
use futures_util::StreamExt;
use futures_util::stream::try_unfold;
use rskafka::client::partition::{OffsetAt, PartitionClient};
use rskafka::record::{Record, RecordAndOffset};
use tokio::time::{sleep, timeout};

/// The bytes of a fetch. A broker returns the first batch even if it is larger.
const FETCH_BYTES: i32 = 1 << 20;

/// The number of empty fetches before the end of the partition at which the reader fails. The client hides the offsets
/// of batches without visible records, so the reader cannot skip them safely.
const EMPTY_FETCHES_MAX: u32 = 3;

/// How long the broker waits for a record.
const FETCH_WAIT_MS: i32 = 500;

const FETCH_TIMEOUT: Duration = Duration::from_secs(15);

/// The wait after a fetch without records, which a broker may answer at once.
const EMPTY_WAIT: Duration = Duration::from_millis(50);

/// Reads one partition.
pub(crate) struct PartitionReader {
    client: PartitionClient,
    fetched: std::vec::IntoIter<RecordAndOffset>,
    /// The offset of the next record.
    next: i64,
    /// The high watermark of the last fetch.
    end: i64,
}

impl PartitionReader {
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
        let mut empty_fetches = 0;
        loop {
            if let Some(RecordAndOffset { record, offset }) = self.fetched.next() {
                self.next = offset.saturating_add(1);
                let behind = u64::try_from(self.end.saturating_sub(self.next)).unwrap_or(0);
                let message = received(self.client.topic(), record);
                return Ok(Some((Entry { offset: offset.unsigned_abs(), behind, message }, self)));
            }
            let (records, end) = match self.fetch(FETCH_BYTES).await {
                // One undecodable batch fails the whole fetch, so retry with only the first batch.
                Err(_) => self.fetch(2).await?,
                Ok(fetched) => fetched,
            };
            if records.is_empty() {
                // The last offset may be the marker of a transaction.
                empty_fetches =
                    if end.saturating_sub(self.next) > 1 { empty_fetches + 1 } else { 0 };
                if empty_fetches == EMPTY_FETCHES_MAX {
                    return Err(self.failed(format!(
                        "the partition ends at offset {end}, but the broker returns no records: a transaction is \
                         open, or they were compacted; `KafkaTopic::skip_to` passes them"
                    )));
                }
                sleep(EMPTY_WAIT).await;
            }
            (self.fetched, self.end) = (records.into_iter(), end);
        }
    }

    /// Returns the next records and the high watermark. `bytes` is the exclusive size limit.
    async fn fetch(&self, bytes: i32) -> Result<(Vec<RecordAndOffset>, i64), Unavailable> {
        let fetch = self.client.fetch_records(self.next, 1..bytes, FETCH_WAIT_MS);
        let fetched = timeout(FETCH_TIMEOUT, fetch).await;
        fetched.map_err(|_| self.failed("no answer"))?.map_err(|error| self.failed(error))
    }

    fn failed(&self, why: impl std::fmt::Display) -> Unavailable {
        let (partition, offset) = (self.client.partition(), self.next);
        Unavailable::new(format!("cannot read partition {partition} at offset {offset}: {why}"))
    }
}

fn received(topic: &str, record: Record) -> BrokerMessage {
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    let headers = record.headers.into_iter().map(|(name, value)| (name, text(value)));
    let mut message = Binding::KAFKA.message(headers);
    message.key = record.key.map(text).or(message.key.take());
    (message.route, message.body) =
        (Some(topic.to_owned()), record.value.unwrap_or_default().into());
    message
}
