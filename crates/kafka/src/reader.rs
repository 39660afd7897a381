use std::time::Duration;

use catga_broker::{
    Binding, Bookmark, BrokerMessage, Entry, Reading, Readings, Unavailable, text_of,
};
use futures_util::StreamExt;
use futures_util::stream::{iter, try_unfold};
use rskafka::client::partition::{OffsetAt, PartitionClient};
use rskafka::record::{Record, RecordAndOffset};
use tokio::time::{Instant, sleep, timeout};

/// The bytes of a fetch. A broker returns the first batch even if it is larger.
const FETCH_BYTES: i32 = 1 << 20;

/// The bytes of a fetch that returns only the first batch. Tansu returns nothing for it.
const ONE_BATCH: i32 = 2;

/// The number of empty fetches before the end of the partition at which the reader fails. The client hides the offsets
/// of batches without visible records, so the reader cannot skip them safely.
const EMPTY_FETCHES_MAX: u32 = 3;

/// How long the broker waits for a record.
const FETCH_WAIT_MS: i32 = 500;

const FETCH_TIMEOUT: Duration = Duration::from_secs(15);

/// The wait after a fetch without records, which a broker may answer at once.
const EMPTY_WAIT: Duration = Duration::from_millis(50);

/// The pause between two fetches in which a topic could be created and filled again without an error.
const UNWATCHED_MAX: Duration = Duration::from_secs(2);

/// The records of a fetch, and the high watermark.
type Fetched = Result<(Vec<RecordAndOffset>, i64), Unavailable>;

/// Reads one partition.
pub(crate) struct PartitionReader {
    client: PartitionClient,
    fetched: std::vec::IntoIter<RecordAndOffset>,
    /// The offset of the next record.
    next: i64,
    /// The proof of the record before `next`; zero if it is unknown.
    proof: u64,
    /// When the last fetch returned; none until that record was compared.
    fetched_at: Option<Instant>,
    /// The high watermark of the last fetch.
    end: i64,
    /// The backlog that the inbox knows.
    reported: u64,
}

impl PartitionReader {
    /// Reads from `from`, or from `skip_to` if that is later.
    pub(crate) async fn open(
        client: PartitionClient,
        from: Bookmark,
        skip_to: u64,
    ) -> Result<Readings, Unavailable> {
        let first = client.get_offset(OffsetAt::Earliest).await.map_err(Unavailable::new)?;
        let end = client.get_offset(OffsetAt::Latest).await.map_err(Unavailable::new)?;
        let (first, end) = (first.max(0).unsigned_abs(), end.max(0).unsigned_abs());
        if from.offset > end {
            return Err(Unavailable::beyond_end(name(&client), from.offset, end));
        }
        if skip_to > end {
            let why = format!("{} ends at offset {end}, before that of `skip_to`", name(&client));
            return Err(Unavailable::new(why));
        }
        let wanted = from.offset.max(skip_to);
        let next = wanted.max(first);
        let removed = (1..first).contains(&wanted).then_some(Reading::Removed(first));
        let has_previous = next == from.offset && next > first;
        let reader = Self {
            client,
            fetched: Vec::new().into_iter(),
            next: next.cast_signed(),
            proof: if has_previous { from.proof } else { 0 },
            fetched_at: (!has_previous).then(Instant::now),
            end: end.cast_signed(),
            reported: end.saturating_sub(next),
        };
        let opening = iter([Reading::Waiting(reader.reported)].into_iter().chain(removed).map(Ok));
        Ok(opening.chain(try_unfold(reader, Self::unfold)).boxed())
    }

    async fn unfold(mut self) -> Result<Option<(Reading, Self)>, Unavailable> {
        Ok(Some((self.next_reading().await?, self)))
    }

    async fn next_reading(&mut self) -> Result<Reading, Unavailable> {
        let mut empty_fetches = 0;
        loop {
            if let Some(RecordAndOffset { record, offset }) = self.fetched.next() {
                let (message, proof) = received(self.client.topic(), record);
                (self.next, self.proof) = (offset.saturating_add(1), proof);
                let behind = u64::try_from(self.end.saturating_sub(self.next)).unwrap_or(0);
                self.reported = behind;
                let entry = Entry { offset: offset.unsigned_abs(), behind, message };
                return Ok(Reading::entry(entry, proof));
            }
            if let Some(adopted) = self.compare_previous().await? {
                return Ok(Reading::Adopted(adopted));
            }
            let (records, end) = self.fetch(self.next).await??;
            (self.fetched, self.end) = (records.into_iter(), end);
            self.fetched_at = Some(Instant::now());
            if self.fetched.len() > 0 {
                continue;
            }
            // The last offset may be the marker of a transaction.
            empty_fetches = if end.saturating_sub(self.next) > 1 { empty_fetches + 1 } else { 0 };
            if empty_fetches == EMPTY_FETCHES_MAX {
                return Err(self.failed(format!(
                    "the partition ends at offset {end}, but the broker returns no records: a transaction is \
                     open, or they were compacted; `KafkaTopic::skip_to` passes them"
                )));
            }
            if empty_fetches == 0 && std::mem::take(&mut self.reported) > 0 {
                return Ok(Reading::Waiting(0));
            }
            sleep(EMPTY_WAIT).await;
        }
    }

    /// Fetches the record before `next` again, since the client does not show the id of a topic. Returns its proof if
    /// that was unknown. A record that the broker has removed proves nothing.
    async fn compare_previous(&mut self) -> Result<Option<u64>, Unavailable> {
        if self.fetched_at.is_some_and(|at| self.proof == 0 || at.elapsed() < UNWATCHED_MAX) {
            return Ok(None);
        }
        let previous = self.next - 1;
        let fetched = self.fetch(previous).await?;
        self.fetched_at = Some(Instant::now());
        let records = if self.proof == 0 { fetched.unwrap_or_default().0 } else { fetched?.0 };
        let Some(found) = records.into_iter().find(|record| record.offset == previous) else {
            return Ok(None);
        };
        let (_, proof) = received(self.client.topic(), found.record);
        match std::mem::replace(&mut self.proof, proof) {
            0 => Ok(Some(proof)),
            known if known == proof => Ok(None),
            _ => {
                let from = self.next.unsigned_abs();
                Err(Unavailable::diverged(name(&self.client), from, from, 0))
            }
        }
    }

    /// Fetches from `offset` on. The outer error says that the broker has not answered.
    async fn fetch(&self, offset: i64) -> Result<Fetched, Unavailable> {
        match self.fetch_up_to(offset, FETCH_BYTES).await? {
            // One undecodable batch fails the whole fetch, so retry with only the first batch.
            Err(_) => self.fetch_up_to(offset, ONE_BATCH).await,
            fetched => Ok(fetched),
        }
    }

    /// `bytes` is the exclusive size limit.
    async fn fetch_up_to(&self, offset: i64, bytes: i32) -> Result<Fetched, Unavailable> {
        let fetch = self.client.fetch_records(offset, 1..bytes, FETCH_WAIT_MS);
        let fetched = timeout(FETCH_TIMEOUT, fetch).await.map_err(|_| self.failed("no answer"))?;
        Ok(fetched.map_err(|error| self.failed(error)))
    }

    fn failed(&self, why: impl std::fmt::Display) -> Unavailable {
        let (partition, offset) = (self.client.partition(), self.next);
        Unavailable::new(format!("cannot read partition {partition} at offset {offset}: {why}"))
    }
}

fn name(client: &PartitionClient) -> String {
    format!("partition {} of {}", client.partition(), client.topic())
}

/// Returns the message and its proof.
fn received(topic: &str, record: Record) -> (BrokerMessage, u64) {
    let headers = record.headers.into_iter().map(|(name, value)| (name, text_of(&value)));
    let mut message = Binding::KAFKA.message(headers);
    message.key = record.key.as_deref().map(text_of).or(message.key.take());
    (message.route, message.body) =
        (Some(topic.to_owned()), record.value.unwrap_or_default().into());
    let proof = Bookmark::proof_of(&message, record.timestamp.timestamp_millis().cast_unsigned());
    (message, proof)
}

#[cfg(test)]
mod tests {
    use catga_broker::bytes_of;

    use super::*;

    #[test]
    fn binary_keys_and_ids_keep_their_bytes() {
        let bytes = 200_i64.to_be_bytes().to_vec();
        let headers = [("message-id".to_owned(), bytes.clone())].into();
        let key = Some(bytes.clone());
        let record = Record { key, value: None, headers, timestamp: Default::default() };
        let (message, _) = received("orders", record);
        for text in [message.key, message.id] {
            assert_eq!(text.as_deref().map(bytes_of).as_ref(), Some(&bytes));
        }
    }
}
