//! Reads a stream in order, with an ephemeral consumer and without acknowledgements.
//!
//! The proof of a bookmark is the time at which the server stored the last message.

use std::time::Duration;

use async_nats::datetime::from_nanos;
use async_nats::jetstream::consumer::{AckPolicy, DeliverPolicy, PullConsumer, pull};
use async_nats::jetstream::stream::{RetentionPolicy, Stream};
use catga_broker::{Bookmark, Entry, Reading, Readings, Unavailable};
use futures_util::StreamExt;
use futures_util::stream::{iter, try_unfold};
use tokio::time::timeout;

use super::JetStream;
use super::stored::{StoredMessages, nanos, received};
use crate::NatsConnection;

/// How long the server keeps an ephemeral consumer without pull requests.
const INACTIVE_THRESHOLD: Duration = Duration::from_secs(120);

/// The messages of one pull request. The client asks for more when half of them are taken.
const BATCH: usize = 32;

/// The time without a message after which the server is asked about the consumer.
const IDLE: Duration = Duration::from_secs(2);

pub(super) struct StreamReader {
    stream: Stream,
    stored: StoredMessages,
    filter: String,
    /// True if the inbox wants each message, so that a gap is a loss.
    wants_all: bool,
    /// The sequence after the last message; zero before the first one.
    next: u64,
    /// None until the NATS client can parse the next message.
    consumer: Option<Box<Consumer>>,
    /// An entry that follows the report of a gap.
    after_gap: Option<Reading>,
    /// The backlog that the inbox knows.
    reported: u64,
    _connection: NatsConnection,
}

struct Consumer {
    handle: PullConsumer,
    messages: pull::Stream,
    delivered: u64,
}

impl StreamReader {
    pub(super) async fn open(
        servers: &JetStream,
        name: &str,
        filter: &str,
        from: Bookmark,
    ) -> Result<Readings, Unavailable> {
        let (connection, context) = servers.connect().await?;
        let stream = context.get_stream(name).await.map_err(Unavailable::new)?;
        let (config, first) =
            (&stream.cached_info().config, stream.cached_info().state.first_sequence);
        if config.retention != RetentionPolicy::Limits {
            return Err(Unavailable::new(
                "it removes messages once they are delivered: read them with `JetStream::consumer`",
            ));
        }
        let keeps_all = config.max_messages_per_subject <= 0 && !config.allow_rollup;
        let wants_all = keeps_all && (["", ">"].contains(&filter) || config.subjects == [filter]);
        let mut reader = Self {
            stream,
            stored: StoredMessages::new(context, name),
            filter: filter.to_owned(),
            wants_all,
            next: from.offset,
            consumer: None,
            after_gap: None,
            reported: 0,
            _connection: connection,
        };
        let mut opening = reader.check(from).await?.map(Reading::Adopted);
        if (1..first).contains(&from.offset) {
            reader.next = first;
            opening = wants_all.then_some(Reading::Removed(first));
            if !wants_all {
                let (stream, from) = (name, from.offset);
                tracing::warn!(
                    stream,
                    from,
                    first,
                    "the stream has removed messages that the inbox may have wanted"
                );
            }
        }
        Ok(iter(opening.map(Ok)).chain(try_unfold(reader, Self::unfold)).boxed())
    }

    /// Fails unless `from` belongs to this stream. Returns its proof if it has none.
    async fn check(&self, from: Bookmark) -> Result<Option<u64>, Unavailable> {
        let info = self.stream.cached_info();
        let (created, end) = (nanos(info.created), info.state.last_sequence + 1);
        if from.offset <= 1 {
            return Ok(None);
        }
        if from.offset <= end {
            let previous = self.stored.at(from.offset - 1).await.map(|message| message.time);
            // If the message is gone, the stream must be older than it was. A mirror has older messages.
            let is_older = created <= from.proof || info.config.mirror.is_some();
            if from.proof == 0 {
                return Ok(previous);
            } else if previous.map_or(is_older, |time| time == from.proof) {
                return Ok(None);
            }
        }
        let start_time = from_nanos(i128::from(from.proof) + 1).map_err(Unavailable::new)?;
        let later = self.create_consumer(DeliverPolicy::ByStartTime { start_time }, IDLE).await?;
        let unread_from = later.cached_info().delivered.stream_sequence + 1;
        Err(Unavailable::diverged("the stream", from.offset, end, unread_from))
    }

    async fn unfold(mut self) -> Result<Option<(Reading, Self)>, Unavailable> {
        let reading = match self.after_gap.take() {
            Some(entry) => entry,
            None => self.next_reading().await?,
        };
        Ok(Some((reading, self)))
    }

    async fn next_reading(&mut self) -> Result<Reading, Unavailable> {
        let Some(consumer) = &mut self.consumer else { return self.begin().await };
        // The consumer sequence shows a lost delivery. The client reconnects silently, so only a request detects a
        // lost server or consumer.
        let lost = || Err(Unavailable::new("a delivery has not arrived; reading again"));
        loop {
            let Ok(message) = timeout(IDLE, consumer.messages.next()).await else {
                let info = consumer.handle.info().await.map_err(Unavailable::new)?;
                if info.delivered.consumer_sequence != consumer.delivered {
                    return lost();
                }
                if std::mem::replace(&mut self.reported, info.num_pending) != info.num_pending {
                    return Ok(Reading::Waiting(info.num_pending));
                }
                continue;
            };
            let message = message.ok_or_else(|| Unavailable::new("the consumer has ended"))?;
            let message = message.map_err(Unavailable::new)?;
            let info = message.info().map_err(Unavailable::new)?;
            consumer.delivered += 1;
            if info.consumer_sequence != consumer.delivered {
                return lost();
            }
            let (offset, behind) = (info.stream_sequence, info.pending);
            let entry = Entry { offset, behind, message: received(&message) };
            return self.passed(entry, nanos(info.published)).await;
        }
    }

    /// Returns the next message if its delivery would break the connection, and otherwise creates the consumer.
    async fn begin(&mut self) -> Result<Reading, Unavailable> {
        let first = self.stored.first_from(self.next, &self.filter).await;
        if let Some(stored) = first.filter(|stored| stored.breaks_client) {
            let (offset, last) = (stored.sequence, self.stream.cached_info().state.last_sequence);
            let behind = last.saturating_sub(offset);
            return self
                .passed(Entry { offset, behind, message: stored.message }, stored.time)
                .await;
        }
        let start = DeliverPolicy::ByStartSequence { start_sequence: self.next.max(1) };
        let handle = self.create_consumer(start, INACTIVE_THRESHOLD).await?;
        let messages = handle.stream().max_messages_per_batch(BATCH).messages().await;
        self.reported = handle.cached_info().num_pending;
        let messages = messages.map_err(Unavailable::new)?;
        self.consumer = Some(Box::new(Consumer { handle, messages, delivered: 0 }));
        Ok(Reading::Waiting(self.reported))
    }

    /// Returns `entry`, or first the messages that the stream's limits have removed before it.
    async fn passed(&mut self, entry: Entry, time: u64) -> Result<Reading, Unavailable> {
        let (offset, expected) =
            (entry.offset, std::mem::replace(&mut self.next, entry.offset + 1));
        self.reported = entry.behind;
        let entry = Reading::entry(entry, time);
        if self.wants_all && (1..offset).contains(&expected) {
            let first = self.stream.info().await.map_err(Unavailable::new)?.state.first_sequence;
            if first > expected {
                self.after_gap = Some(entry);
                return Ok(Reading::Removed(first.min(offset)));
            }
        }
        Ok(entry)
    }

    async fn create_consumer(
        &self,
        deliver_policy: DeliverPolicy,
        inactive_threshold: Duration,
    ) -> Result<PullConsumer, Unavailable> {
        let config = pull::Config {
            deliver_policy,
            ack_policy: AckPolicy::None,
            filter_subject: self.filter.clone(),
            inactive_threshold,
            num_replicas: 1,
            memory_storage: true,
            ..pull::Config::default()
        };
        self.stream.create_consumer(config).await.map_err(Unavailable::new)
    }
}
