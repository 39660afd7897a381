//! Pulls the messages of a durable consumer one at a time.
//!
//! The server delivers a fetched message again only after the consumer's `ack_wait`, and delivers later messages
//! meanwhile. So the reader fetches nothing ahead, hands its message back when it is dropped, and waits for the message
//! of a reader that has crashed.

use std::sync::Arc;
use std::time::Duration;

use async_nats::jetstream::consumer::pull::BatchConfig;
use async_nats::jetstream::consumer::{Info, PullConsumer};
use async_nats::{Message, StatusCode, Subject, Subscriber, jetstream};
use bytes::Bytes;
use catga_broker::{BrokerMessage, Deliveries, Delivery, Unavailable};
use futures_util::StreamExt;
use futures_util::stream::{iter, try_unfold};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};

use super::stored::{StoredMessage, StoredMessages, nanos, received};
use crate::NatsConnection;

/// How long a pull request waits for a message. The server is then asked about the consumer.
const IDLE: Duration = Duration::from_secs(2);

/// The longest `ack_wait` for which the reader waits. Another reader of the consumer may hold the pending messages.
const ACK_WAIT_MAX: Duration = Duration::from_secs(60);

/// The time that the server needs to notice the end of an `ack_wait`.
const ACK_WAIT_MARGIN: Duration = Duration::from_millis(500);

const ACK: Bytes = Bytes::from_static(b"+ACK");
const NAK: Bytes = Bytes::from_static(b"-NAK");

/// The reply subject of the message that is not acknowledged yet.
type Unacknowledged = Arc<Mutex<Option<Subject>>>;

pub(super) struct QueueReader {
    connection: NatsConnection,
    consumer: PullConsumer,
    inbox: Subject,
    /// None once the reader is dropped.
    responses: Option<Subscriber>,
    losses: watch::Receiver<()>,
    unacked: Unacknowledged,
    /// When the server delivers the messages again that were pending at the start.
    earlier_due: Option<Instant>,
}

impl QueueReader {
    pub(super) async fn open(
        connection: NatsConnection,
        consumer: PullConsumer,
        stored: &StoredMessages,
    ) -> Result<Deliveries, Unavailable> {
        let inbox = Subject::from(connection.client().new_inbox());
        let responses = connection.client().subscribe(inbox.clone()).await;
        let responses = responses.map_err(Unavailable::new)?;
        let losses = connection.link().losses();
        let info = consumer.cached_info().clone();
        let unreadable =
            oldest_pending(&info, stored).await.filter(|message| message.breaks_client);
        // A reader that was dropped just now may still be handing its message back.
        let wait = Some(info.config.ack_wait).filter(|wait| *wait <= ACK_WAIT_MAX).unwrap_or(IDLE);
        let earlier_due =
            (info.num_ack_pending > 0).then(|| Instant::now() + wait + ACK_WAIT_MARGIN);
        let responses = Some(responses);
        let unacked = Unacknowledged::default();
        let reader = Self { connection, consumer, inbox, responses, losses, unacked, earlier_due };
        let unreadable = unreadable.map(|StoredMessage { sequence, time, message, .. }| {
            // The reply subject of the delivery that the client could not parse.
            let stream = &info.stream_name;
            let name = &info.name;
            let delivery = info.delivered.consumer_sequence;
            let reply = format!("$JS.ACK.{stream}.{name}.1.{sequence}.{delivery}.{time}.0");
            Ok(reader.delivery(message, (sequence, time), reply.into()))
        });
        Ok(iter(unreadable).chain(try_unfold(reader, Self::next)).boxed())
    }

    async fn next(mut self) -> Result<Option<(Delivery, Self)>, Unavailable> {
        loop {
            let message = self.pull().await?;
            let reply = message.reply.clone();
            let reply = reply.ok_or_else(|| Unavailable::new("a delivery has no reply subject"))?;
            replace_unacked(&self.unacked, Some(reply.clone()));
            let context = jetstream::new(self.connection.client().clone());
            let message = jetstream::Message { message, context };
            let info = message.info().map_err(Unavailable::new)?;
            if info.delivered == 1 && self.wait_for_earlier().await? {
                let handed_back = self.connection.client().request(reply, NAK).await;
                handed_back.map_err(Unavailable::new)?;
                replace_unacked(&self.unacked, None);
                continue;
            }
            let place = (info.stream_sequence, nanos(info.published));
            return Ok(Some((self.delivery(received(&message), place, reply), self)));
        }
    }

    /// Called with the first new message. Waits until earlier ones are due again; false if none are pending.
    async fn wait_for_earlier(&mut self) -> Result<bool, Unavailable> {
        let Some(due) = self.earlier_due.take() else { return Ok(false) };
        let has_earlier = self.consumer.info().await.map_err(Unavailable::new)?.num_ack_pending > 1;
        if has_earlier {
            sleep_until(due).await;
        }
        Ok(has_earlier)
    }

    /// Waits for a message. Fails if messages wait during two pull requests that get none.
    async fn pull(&mut self) -> Result<Message, Unavailable> {
        let mut had_waiting = false;
        loop {
            if let Some(message) = self.pull_once().await? {
                return Ok(message);
            }
            let waiting = self.consumer.info().await.map_err(Unavailable::new)?.num_pending;
            if waiting > 0 && had_waiting {
                return Err(Unavailable::new(format!(
                    "{waiting} messages wait, and none is delivered: the consumer is paused, or at its \
                     `max_ack_pending`"
                )));
            }
            had_waiting = waiting > 0 && self.earlier_due.is_none_or(|due| due < Instant::now());
        }
    }

    async fn pull_once(&mut self) -> Result<Option<Message>, Unavailable> {
        let most = self.consumer.cached_info().config.max_expires;
        let expires = Some(if most.is_zero() { IDLE } else { most.min(IDLE) });
        let request = BatchConfig { batch: 1, expires, ..BatchConfig::default() };
        self.consumer.request_batch(request, self.inbox.clone()).await.map_err(Unavailable::new)?;
        let responses = self.responses.as_mut().expect("they are only taken in `drop`");
        let response = tokio::select! {
            biased;
            response = timeout(IDLE * 3, responses.next()) => response.ok().flatten(),
            _ = self.losses.changed() => return Err(Unavailable::new("the connection was lost")),
        };
        let response = response.ok_or_else(|| Unavailable::new("a pull request has no answer"))?;
        match response.status {
            None => Ok(Some(response)),
            Some(StatusCode::TIMEOUT | StatusCode::NOT_FOUND) => Ok(None),
            Some(status) => {
                let why = response.description.unwrap_or_default();
                Err(Unavailable::new(format!("a pull request failed: {status} {why}")))
            }
        }
    }

    fn delivery(
        &self,
        mut message: BrokerMessage,
        (sequence, time): (u64, u64),
        reply: Subject,
    ) -> Delivery {
        // The id includes the time, since a recreated stream repeats its sequence numbers.
        let stream = &self.consumer.cached_info().stream_name;
        message.id.get_or_insert_with(|| format!("{stream}-{sequence}-{time}"));
        let connection = self.connection.clone();
        let unacked = self.unacked.clone();
        let acknowledge = Box::pin(async move {
            connection.client().request(reply, ACK).await.map_err(Unavailable::new)?;
            replace_unacked(&unacked, None);
            Ok(())
        });
        Delivery { message, acknowledge }
    }
}

/// Hands back the message that is unacknowledged or on its way. If that fails, the next reader waits for it.
impl Drop for QueueReader {
    fn drop(&mut self) {
        let Some(mut responses) = self.responses.take() else { return };
        let connection = self.connection.clone();
        let unacked = replace_unacked(&self.unacked, None);
        let hand_back = async move {
            responses.drain().await.ok()?;
            let arrived = responses.filter_map(|message| std::future::ready(message.reply));
            let mut replies = iter(unacked).chain(arrived);
            while let Some(reply) = replies.next().await {
                connection.client().request(reply, NAK).await.ok()?;
            }
            Some(())
        };
        self.connection.thread().spawn(async {
            let _ = timeout(IDLE, hand_back).await;
        });
    }
}

/// Returns the reply subject of the former message.
fn replace_unacked(unacked: &Unacknowledged, reply: Option<Subject>) -> Option<Subject> {
    std::mem::replace(&mut *unacked.lock(), reply)
}

/// The oldest message that the consumer has delivered and that is not acknowledged.
async fn oldest_pending(info: &Info, stored: &StoredMessages) -> Option<StoredMessage> {
    if info.num_ack_pending == 0 {
        return None;
    }
    let filters = match &info.config.filter_subjects[..] {
        [] => std::slice::from_ref(&info.config.filter_subject),
        several => several,
    };
    let mut firsts = Vec::new();
    for filter in filters {
        firsts.extend(stored.first_from(info.ack_floor.stream_sequence + 1, filter).await);
    }
    let oldest = firsts.into_iter().min_by_key(|message| message.sequence);
    oldest.filter(|message| message.sequence <= info.delivered.stream_sequence)
}
