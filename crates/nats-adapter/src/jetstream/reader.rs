//! Reads a stream by a push consumer with flow control, heartbeats and no acknowledgements.

use std::sync::Arc;
use std::time::Duration;

use async_nats::header::NATS_LAST_CONSUMER;
use async_nats::{HeaderName, Message, StatusCode, Subscriber};
use bytes::Bytes;
use catga_tape::{ReadPace, Records, StoreError};
use futures_util::stream::try_unfold;
use futures_util::{FutureExt, StreamExt};
use serde::de::IgnoredAny;
use serde_json::json;
use tokio::sync::watch;
use tokio::task::unconstrained;

use super::api::{self, ApiError, code};
use super::stream::JournalStream;
use crate::connection::link::Link;

const NATS_CONSUMER_STALLED: HeaderName = HeaderName::from_static("Nats-Consumer-Stalled");

const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);

/// A consumer without a message for this long is lost, as when its server was killed.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// How long after the last record the reader compares its place with the end of the stream.
const COMPARE_INTERVAL: Duration = Duration::from_secs(2);

/// The server deletes a consumer that has had no subscriber for this long.
const INACTIVE_THRESHOLD: Duration = Duration::from_secs(5);

/// Reads the records after `after`. The consumer is created when the first one is requested.
pub(super) fn read(stream: Arc<JournalStream>, pace: ReadPace, after: u64) -> Records {
    let records = try_unfold(None, move |reader: Option<Reader>| {
        let stream = stream.clone();
        let pace = pace.clone();
        async move {
            let mut reader = match reader {
                Some(reader) => reader,
                // Boxed, since it is large and runs once.
                None => Box::pin(Reader::open(stream, pace, after)).await?,
            };
            let record = reader.next().await?;
            Ok(Some((record, Some(reader))))
        }
    });
    records.boxed()
}

struct Reader {
    messages: Subscriber,
    /// Changes when the connection of `messages` is lost.
    losses: watch::Receiver<()>,
    /// The place of the last record.
    place: u64,
    /// The number of records so far. The consumer counts them too.
    delivered: u64,
    stream: Arc<JournalStream>,
    pace: ReadPace,
}

impl Reader {
    async fn open(
        stream: Arc<JournalStream>,
        pace: ReadPace,
        after: u64,
    ) -> Result<Self, StoreError> {
        let link = stream.connection.reader_link().await?;
        let created =
            api::repeat(&stream.connection, |within| subscribe(&stream, link, after, within)).await;
        match created {
            Ok((messages, losses)) => {
                Ok(Self { messages, losses, place: after, delivered: 0, stream, pace })
            }
            Err(error) => {
                if error.code() == Some(code::NO_STREAM) {
                    stream.info().await?;
                }
                Err(link
                    .denial()
                    .map_or_else(|| stream.failure("read", &error), StoreError::Unusable))
            }
        }
    }

    async fn next(&mut self) -> Result<(u64, Bytes), StoreError> {
        let stream = self.stream.clone();
        let place = self.place;
        tokio::select! {
            biased;
            record = self.receive() => record,
            error = async { Box::pin(divergence(&stream, place)).await } => Err(error),
        }
    }

    /// Waits for the next record, and answers the control messages before it.
    async fn receive(&mut self) -> Result<(u64, Bytes), StoreError> {
        let mut may_pause = self.delivered > 0;
        loop {
            let thread = self.stream.connection.thread();
            let next = async {
                // Without the task's waker, so that messages during the pause do not wake it.
                if let Some(message) = unconstrained(self.messages.next()).now_or_never() {
                    return message;
                }
                if std::mem::take(&mut may_pause) {
                    thread.timeout(ReadPace::PAUSE, self.pace.needed(self.place)).await;
                }
                thread.timeout(SILENCE_MAX, self.messages.next()).await.flatten()
            };
            let message = tokio::select! {
                biased;
                _ = self.losses.changed() => Err("the connection was lost"),
                message = next => message.ok_or("its consumer sends no heartbeats"),
            };
            let message = message.map_err(|reason| interrupted(&self.stream, reason))?;
            match message.status {
                None => return self.accept(message).await,
                // Requests of flow control have this status too.
                Some(StatusCode::IDLE_HEARTBEAT) => self.answer(&message).await?,
                Some(status) => {
                    let reason =
                        format!("status {status} {}", message.description.unwrap_or_default());
                    return Err(interrupted(&self.stream, &reason));
                }
            }
        }
    }

    async fn accept(&mut self, message: Message) -> Result<(u64, Bytes), StoreError> {
        let Some((place, delivered)) = message.reply.as_deref().and_then(sequences) else {
            return Err(interrupted(
                &self.stream,
                "received a message that does not belong to its consumer",
            ));
        };
        let next = self.place.saturating_add(1);
        if (place, delivered) == (next, self.delivered + 1) {
            self.place = place;
            self.delivered = delivered;
            return Ok((place, message.payload));
        }
        let first = Box::pin(self.stream.info()).await?.ends().first;
        if first > next {
            let stream = &self.stream.name.stream;
            return Err(StoreError::Missing(format!(
                "stream {stream} begins at the place {first}, and no longer has the place {next}"
            )));
        }
        Err(interrupted(&self.stream, &format!("expected the place {next}, received {place}")))
    }

    /// Checks a heartbeat, or answers a flow control request. All earlier records were consumed, so the server may
    /// send more.
    async fn answer(&self, message: &Message) -> Result<(), StoreError> {
        let header = |name| Some(message.headers.as_ref()?.get(name)?.as_str());
        if header(NATS_LAST_CONSUMER).is_some_and(|sent| sent.parse() != Ok(self.delivered)) {
            return Err(interrupted(&self.stream, "messages of its consumer were lost"));
        }
        // A heartbeat repeats an unanswered flow control request in its stalled header.
        let Some(reply) = message.reply.as_deref().or(header(NATS_CONSUMER_STALLED)) else {
            return Ok(());
        };
        let link = self.stream.connection.reader_link().await?;
        if let Some(denial) = link.denial() {
            return Err(StoreError::Unusable(denial));
        }
        let sent = link.enqueue(link.client().publish(reply.to_owned(), Bytes::new()));
        sent.map_err(|error| interrupted(&self.stream, &error.to_string()))
    }
}

/// Creates a consumer. Each attempt has its own subject, since the consumer of an unanswered attempt may exist.
async fn subscribe(
    stream: &JournalStream,
    link: &Link,
    after: u64,
    within: Duration,
) -> Result<(Subscriber, watch::Receiver<()>), ApiError> {
    let losses = link.losses();
    let inbox = link.client().new_inbox();
    let messages = link.subscribe(inbox.clone())?;
    let consumer = json!({
        "stream_name": stream.name.stream,
        "config": {
            "deliver_subject": inbox,
            "deliver_policy": "by_start_sequence",
            "opt_start_seq": after.saturating_add(1),
            "ack_policy": "none",
            // Without it, the server closes the connection of a reader that is 64 MiB behind.
            "flow_control": true,
            "idle_heartbeat": HEARTBEAT_INTERVAL.as_nanos() as u64,
            "inactive_threshold": INACTIVE_THRESHOLD.as_nanos() as u64,
            "num_replicas": 1,
            "mem_storage": true,
        },
    });
    let operation = format!("CONSUMER.CREATE.{}", stream.name.stream);
    api::request_once::<IgnoredAny>(&stream.connection, link, &operation, &consumer, within)
        .await?;
    Ok((messages, losses))
}

/// Resolves with an error if no record arrives although the stream does not end at `place`.
///
/// The consumer is on any server of the stream. It keeps sending heartbeats if that server no longer follows the
/// leader, and if the stream has lost its last records.
async fn divergence(stream: &JournalStream, place: u64) -> StoreError {
    let mut differed = false;
    loop {
        stream.connection.thread().sleep(COMPARE_INTERVAL).await;
        let last = match stream.info().await {
            Ok(info) => info.ends().last,
            Err(missing @ StoreError::Missing(_)) => return missing,
            Err(_) => continue,
        };
        // After the first mismatch, the record may still be in flight.
        if differed && last != place {
            return interrupted(
                stream,
                &format!("it ends at the place {last}, and its consumer at {place}"),
            );
        }
        differed = last != place;
    }
}

fn interrupted(stream: &JournalStream, reason: &str) -> StoreError {
    let name = &stream.name.stream;
    let servers = stream.connection.options();
    StoreError::Unavailable(format!(
        "cannot continue reading the stream {name} in NATS at {servers} ({reason})"
    ))
}

/// The sequence in the stream and in the consumer, from the reply subject of a message.
///
/// That is `$JS.ACK.stream.consumer.attempts.SEQUENCE.SEQUENCE.time.pending`. Its second version has a domain and an
/// account after `ACK`, and may have more tokens at its end.
pub(crate) fn sequences(reply: &str) -> Option<(u64, u64)> {
    let tokens = reply.strip_prefix("$JS.ACK.")?.split('.');
    let skipped = match tokens.clone().count() {
        7 => 3,
        9.. => 5,
        _ => return None,
    };
    let mut numbers = tokens.skip(skipped).map(|token| token.parse().ok());
    Some((numbers.next()??, numbers.next()??))
}
