//! Reads a stream in order, with an ephemeral consumer and without acknowledgements.
//!
//! The proof of a bookmark is the time at which the server stored the last message.
//!
//! A stream does not tell the subjects of removed messages. So each removal after the bookmark is reported, and an idle
//! reader moves the bookmark past the messages of other subjects.

use std::collections::VecDeque;
use std::time::Duration;

use async_nats::datetime::from_nanos;
use async_nats::jetstream::Message;
use async_nats::jetstream::consumer::{AckPolicy, DeliverPolicy, PullConsumer, pull};
use async_nats::jetstream::stream::{Config, RetentionPolicy, Stream};
use catga_broker::{Bookmark, Entry, Reading, Readings, Unavailable};
use futures_util::StreamExt;
use futures_util::stream::{ReadyChunks, iter, try_unfold};
use tokio::time::{Instant, timeout};

use super::JetStream;
use super::stored::{StoredMessages, nanos, received};
use crate::NatsConnection;

/// How long the server keeps an ephemeral consumer without pull requests. That of a killed node counts against the
/// limits of its stream and account meanwhile.
const INACTIVE_THRESHOLD: Duration = Duration::from_secs(5);

/// After handlers have taken this long, the consumer may have expired: it pulls only while messages are awaited.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The messages of one pull request. The client asks for more when half of them are taken.
const BATCH: usize = 32;

/// The time without a message after which the server is asked about the consumer.
const IDLE: Duration = Duration::from_secs(2);

/// How many idle periods pass without a search after one that got no answer, since its timeout delays messages.
const SEARCH_PAUSE: u32 = 30;

pub(super) struct StreamReader {
    stream: Stream,
    stored: StoredMessages,
    filter: String,
    /// True unless newer messages of a subject replace older ones, which is no loss.
    keeps_all: bool,
    /// The sequence after the last message; zero before the first one.
    next: u64,
    /// The bookmark after the last message.
    last: Bookmark,
    /// None until the NATS client can parse the next message.
    consumer: Option<Box<Consumer>>,
    /// What has arrived and is not yet returned.
    ready: VecDeque<Result<Reading, Unavailable>>,
    /// The idle periods before the next search.
    search_pause: u32,
    /// The backlog that the inbox knows.
    reported: u64,
    connection: NatsConnection,
}

struct Consumer {
    handle: PullConsumer,
    messages: ReadyChunks<pull::Stream>,
    delivered: u64,
    /// When the last wait for messages ended.
    polled_at: Instant,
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
        let config = &stream.cached_info().config;
        let first = stream.cached_info().state.first_sequence;
        if config.retention != RetentionPolicy::Limits {
            return Err(Unavailable::new(
                "it removes messages once they are delivered: read them with `JetStream::consumer`",
            ));
        }
        let keeps_all = config.max_messages_per_subject <= 0 && !config.allow_rollup;
        let mut reader = Self {
            stream,
            stored: StoredMessages::new(context, name),
            filter: filter.to_owned(),
            keeps_all,
            next: from.offset,
            last: from,
            consumer: None,
            ready: VecDeque::new(),
            search_pause: 0,
            reported: 0,
            connection,
        };
        let mut opening = reader.check(from).await?.map(Reading::Adopted);
        if from.offset == 0 && keeps_all && filter.is_empty() {
            // From now on a removal is a loss. The stream is at least as old as this proof says.
            let proof = nanos(reader.stream.cached_info().created);
            reader.next = first.max(1);
            opening = Some(Reading::Passed(Bookmark { offset: reader.next, proof }));
        }
        if (1..first).contains(&from.offset) {
            reader.next = first;
            opening = keeps_all.then_some(Reading::Removed(first));
            if !keeps_all {
                let stream = name;
                let from = from.offset;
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
        let created = nanos(info.created);
        let end = info.state.last_sequence + 1;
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
        loop {
            match self.ready.pop_front() {
                Some(reading) => return Ok(Some((reading?, self))),
                None => self.receive().await?,
            }
        }
    }

    /// Adds what arrives within one idle period to `ready`.
    async fn receive(&mut self) -> Result<(), Unavailable> {
        let Some(consumer) = &mut self.consumer else { return self.begin().await };
        if consumer.polled_at.elapsed() > PAUSE_MAX && consumer.handle.info().await.is_err() {
            return self.renew().await;
        }
        let messages = timeout(IDLE, consumer.messages.next()).await;
        consumer.polled_at = Instant::now();
        let Ok(messages) = messages else {
            // The client reconnects silently, so only a request detects a lost server or consumer.
            let info = consumer.handle.info().await.map_err(Unavailable::new)?;
            if info.delivered.consumer_sequence != consumer.delivered {
                return Err(lost());
            }
            if std::mem::replace(&mut self.reported, info.num_pending) != info.num_pending {
                self.ready.push_back(Ok(Reading::Waiting(info.num_pending)));
            }
            return self.pass_others().await;
        };
        let messages = messages.ok_or_else(|| Unavailable::new("the consumer has ended"))?;
        let entries = messages
            .into_iter()
            .map(|message| consumer.entry(&message.map_err(Unavailable::new)?))
            .collect();
        self.accept(entries).await
    }

    /// Forgets a consumer that is gone. It may have ended with its stream, so the bookmark is checked again.
    async fn renew(&mut self) -> Result<(), Unavailable> {
        self.consumer = None;
        self.stream.info().await.map_err(Unavailable::new)?;
        self.check(self.last).await.map(drop)
    }

    /// Takes the next message if its delivery would break the connection, and otherwise creates the consumer.
    async fn begin(&mut self) -> Result<(), Unavailable> {
        match self.stored.first_from(self.next, &self.filter).await {
            Some(stored) if stored.breaks_client => {
                let offset = stored.sequence;
                let last = self.stream.cached_info().state.last_sequence;
                let entry =
                    Entry { offset, behind: last.saturating_sub(offset), message: stored.message };
                return self.accept(vec![Ok((entry, stored.time))]).await;
            }
            Some(_) => {}
            None => check_filter(&self.filter, &self.stream.cached_info().config)?,
        }
        let start = DeliverPolicy::ByStartSequence { start_sequence: self.next.max(1) };
        let handle = self.create_consumer(start, INACTIVE_THRESHOLD).await?;
        let messages = handle.stream().max_messages_per_batch(BATCH).messages().await;
        self.reported = handle.cached_info().num_pending;
        let messages = messages.map_err(Unavailable::new)?.ready_chunks(BATCH);
        self.consumer =
            Some(Box::new(Consumer { handle, messages, delivered: 0, polled_at: Instant::now() }));
        self.ready.push_back(Ok(Reading::Waiting(self.reported)));
        Ok(())
    }

    /// Adds `entries` to `ready`, each after the removal before it. One request serves all their gaps.
    async fn accept(
        &mut self,
        entries: Vec<Result<(Entry, u64), Unavailable>>,
    ) -> Result<(), Unavailable> {
        let mut known_first = None;
        for entry in entries {
            if let Ok((Entry { offset, behind, .. }, proof)) = entry {
                if self.keeps_all && (1..offset).contains(&self.next) {
                    let first = match known_first {
                        Some(first) => first,
                        None => *known_first.insert(self.first_sequence().await?),
                    };
                    self.skip_removed(first.min(offset));
                }
                self.next = offset + 1;
                self.reported = behind;
                self.last = Bookmark { offset: self.next, proof };
            }
            self.ready.push_back(entry.map(|(entry, time)| Reading::entry(entry, time)));
        }
        Ok(())
    }

    /// Moves the bookmark to the end of the stream if no message waits. Before its first message an inbox with a
    /// filter stays at the start, so that a corrected filter misses nothing.
    async fn pass_others(&mut self) -> Result<(), Unavailable> {
        self.search_pause = self.search_pause.saturating_sub(1);
        if !self.keeps_all || self.next == 0 || self.search_pause > 0 {
            return Ok(());
        }
        let state = &self.stream.info().await.map_err(Unavailable::new)?.state;
        let end = Bookmark { offset: state.last_sequence + 1, proof: nanos(state.last_timestamp) };
        if end.offset <= self.next {
            return Ok(());
        }
        // The leader of the stream answers this. The consumer's count may come from a replica that lags.
        match self.stored.has_from(self.next, &self.filter).await {
            None => self.search_pause = SEARCH_PAUSE,
            Some(true) => {}
            Some(false) => {
                // Asked after the search, which does not find a message that was just removed.
                let first = self.first_sequence().await?;
                self.skip_removed(first.min(end.offset));
                if std::mem::replace(&mut self.next, end.offset) < end.offset {
                    self.last = end;
                    self.ready.push_back(Ok(Reading::Passed(end)));
                }
            }
        }
        Ok(())
    }

    async fn first_sequence(&mut self) -> Result<u64, Unavailable> {
        Ok(self.stream.info().await.map_err(Unavailable::new)?.state.first_sequence)
    }

    fn skip_removed(&mut self, first: u64) {
        if first > self.next {
            self.next = first;
            self.ready.push_back(Ok(Reading::Removed(first)));
        }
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

/// Deletes the consumer, since the stream may allow no other. If that fails, the consumer expires.
impl Drop for StreamReader {
    fn drop(&mut self) {
        let Some(consumer) = self.consumer.take() else { return };
        let connection = self.connection.clone();
        let stream = self.stream.clone();
        let name = consumer.handle.cached_info().name.clone();
        self.connection.thread().spawn(async move {
            let _ = timeout(IDLE, stream.delete_consumer(&name)).await;
            drop(connection);
        });
    }
}

impl Consumer {
    /// The entry of `message`, and its time. The consumer sequence shows a lost delivery.
    fn entry(&mut self, message: &Message) -> Result<(Entry, u64), Unavailable> {
        let info = message.info().map_err(Unavailable::new)?;
        self.delivered += 1;
        if info.consumer_sequence != self.delivered {
            return Err(lost());
        }
        let offset = info.stream_sequence;
        let behind = info.pending;
        Ok((Entry { offset, behind, message: received(message) }, nanos(info.published)))
    }
}

fn lost() -> Unavailable {
    Unavailable::new("a delivery has not arrived; reading again")
}

/// Fails if no new message of the stream can match `filter`.
fn check_filter(filter: &str, stream: &Config) -> Result<(), Unavailable> {
    let has_others =
        stream.mirror.is_some() || stream.sources.is_some() || stream.subject_transform.is_some();
    if filter.is_empty()
        || has_others
        || stream.subjects.iter().any(|subject| overlap(subject, filter))
    {
        return Ok(());
    }
    let subjects = stream.subjects.join("`, `");
    Err(Unavailable::new(format!(
        "the filter `{filter}` matches none of its subjects: `{subjects}`"
    )))
}

/// True if some subject matches both patterns.
fn overlap(one: &str, other: &str) -> bool {
    let mut one = one.split('.');
    let mut other = other.split('.');
    loop {
        match (one.next(), other.next()) {
            (None, None) | (Some(">"), Some(_)) | (Some(_), Some(">")) => return true,
            (Some(one), Some(other)) if one == other || one == "*" || other == "*" => {}
            _ => return false,
        }
    }
}
