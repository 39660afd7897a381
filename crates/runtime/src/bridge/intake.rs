use std::sync::Arc;
use std::time::Duration;

use catga_broker::{BrokerMessage, Source, Unavailable};
use catga_core::{Fault, FaultCode, FaultKind, MessageId, Offset, StreamName};
use catga_engine::{IdempotencyKey, Lookup};
use catga_host::{Backoff, Host, timeout};
use catga_journal::Watermark;
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use tokio::sync::SetOnce;

use super::body_hash::body_hash;
use super::{BridgeMonitor, FailedMessage, Inbox, MessageEffect};
use crate::agenda::Agenda;
use crate::agenda::catalog::JoinedError;
use crate::agenda::stored::derived_key;
use crate::commit::{PayloadHashes, Writes};
use crate::race::unless;

/// The waits between the attempts at a command that fails, as for a subscriber.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(30));

/// How long a new connection without messages must stay open to end an outage.
const QUIET_PERIOD: Duration = Duration::from_secs(2);

/// How often a full dead letter queue is checked for room.
const PAUSE_INTERVAL: Duration = Duration::from_millis(200);

/// An inbox of a running node.
pub(crate) struct InboxTarget {
    pub(crate) inbox: Inbox,
    /// Set once the node has started, since handlers read views and call the node.
    pub(crate) agenda: SetOnce<Arc<Agenda>>,
    pub(crate) monitor: BridgeMonitor,
}

/// Takes the messages of an inbox while this node owns it.
pub(crate) struct Intake<'a> {
    pub(crate) target: &'a InboxTarget,
    pub(crate) agenda: &'a Agenda,
    /// Advanced when this node no longer owns the inbox. A running command is completed.
    pub(crate) released: &'a Watermark,
    /// True while the inbox has no room for dead letters.
    pub(crate) is_paused: &'a (dyn Fn() -> bool + Sync),
}

/// Why reading from a queue or a partition stopped.
pub(super) enum Interruption {
    Stopped,
    /// The source is reopened after a backoff.
    Failed(String),
}

/// Where a message comes from.
pub(super) struct MessageOrigin<'a> {
    /// Empty for a queue.
    pub(super) partition: &'a str,
    /// Names the message in errors, and is the same in each delivery.
    pub(super) name: String,
    /// The record of the partition, and the offset of its last write.
    pub(super) fence: Option<(&'a StreamName, Option<Offset>)>,
    /// Committed with the effect of the message.
    pub(super) writes: Writes,
}

pub(super) enum MessageOutcome {
    /// The effect at this offset records the command or the failed message.
    Recorded(Offset),
    /// An earlier message had the same id.
    Duplicate,
    Ignored,
}

impl InboxTarget {
    pub(crate) fn new(inbox: Inbox) -> Self {
        let monitor =
            BridgeMonitor::new(inbox.name, format!("take messages from {}", inbox.source));
        Self { inbox, agenda: SetOnce::new(), monitor }
    }
}

impl Intake<'_> {
    pub(crate) async fn run(&self) {
        match &self.target.inbox.source {
            Source::Queue(queue) => self.take_queue(&**queue).await,
            Source::Topic(topic) => self.take_topic(&**topic).await,
        }
    }

    /// Runs the command of `message`, or records the message as failed. Waits while the journal accepts neither.
    pub(super) async fn take(
        &self,
        message: &BrokerMessage,
        origin: MessageOrigin<'_>,
    ) -> Result<MessageOutcome, Interruption> {
        let (inbox, committer) = (&self.target.inbox, &self.agenda.committer);
        let binary = message.to_binary_mode();
        let message = binary.as_ref().unwrap_or(message);
        let Some(mut command) = inbox.command_of(message).transpose() else {
            return Ok(MessageOutcome::Ignored);
        };
        let mut key = self.key_of(message);
        if inbox.deduplicates && key.is_none() && !inbox.allows_missing_ids {
            command = command.and(Err(NO_ID.to_owned()));
        }
        let mut context = inbox.context_of(message);
        if let Some(tracer) = &committer.tracer {
            context.trace = context.trace.map(|trace| tracer.admit(trace));
        }
        let context = &context;
        let unique = key.as_ref().map_or(&origin.name, |(key, _)| &key.key);
        let unique = match (&key, origin.fence) {
            (None, None) => format!("inbox/{}/{:x}", inbox.name, self.host().random()),
            _ => format!("inbox/{}/{unique}", inbox.name),
        };
        let mut attempts = 0;
        loop {
            while (self.is_paused)() {
                self.sleep(PAUSE_INTERVAL).await?;
            }
            if let Some((key, hashes)) = &mut key {
                match committer.journal.lookup(MessageId::default(), Some(key), hashes.exact) {
                    Lookup::Known { .. } => return Ok(MessageOutcome::Duplicate),
                    Lookup::PayloadMismatch => {
                        // Derive a separate key, so that redeliveries produce only one dead letter.
                        key.key = derived_key(&format!("{}/{:x}", key.key, hashes.exact));
                        command = Err("an earlier message had its id and another body".to_owned());
                        continue;
                    }
                    _ if !committer.journal.keys().have_room(committer.limits.keys) => {
                        self.wait_after(origin.partition, NO_KEYS.to_owned()).await?;
                        continue;
                    }
                    Lookup::New | Lookup::Expired => {}
                }
            }
            let (agenda, key, writes) = (self.agenda, key.clone(), origin.writes.clone());
            let mut execution = MessageEffect { agenda, context, origin: &unique, key, writes };
            let executed = match &command {
                Ok(command) => execution.run(command).await,
                Err(error) => {
                    let (message, error) = (message.clone(), format!("{}: {error}", origin.name));
                    let failed =
                        FailedMessage { message: Some(message), attempts: attempts.max(1), error };
                    execution.writes.events.push(failed.into_event(inbox.stream()));
                    execution.commit(None).await.map_err(JoinedError::Fault)
                }
            };
            let error = match executed {
                Ok(offset) => return Ok(MessageOutcome::Recorded(offset)),
                Err(error) => error,
            };
            if command.is_err() || is_outage(&error) {
                self.wait_after(origin.partition, error.to_string()).await?;
            } else {
                attempts += 1;
                if attempts >= committer.limits.delivery_attempts || is_permanent(&error) {
                    command = Err(error.to_string());
                } else {
                    let (bridge, name) = (inbox.name, &origin.name);
                    tracing::warn!(bridge, attempts, %error, "the command of {name} failed");
                    self.sleep(BACKOFF.delay(attempts - 1, self.host().random())).await?;
                }
            }
            self.check_fence(&origin).await?;
        }
    }

    /// The idempotency key of `message`. Source and id together identify a CloudEvent. The scope cannot collide with a
    /// caller's, which always contains a line break.
    fn key_of(&self, message: &BrokerMessage) -> Option<(IdempotencyKey, PayloadHashes)> {
        let inbox = &self.target.inbox;
        let id = message.id.as_ref().filter(|_| inbox.deduplicates)?;
        let source = message.attribute("source").unwrap_or_default();
        let key = derived_key(&format!("{}/{source}/{id}", source.len()));
        let exact = body_hash(&message.body);
        let hashes = PayloadHashes { exact, digest: exact.max(1) };
        Some((IdempotencyKey { scope: inbox.stream().to_string(), key }, hashes))
    }

    /// Fails if another owner, or an attempt whose outcome was unknown, has moved the offset.
    async fn check_fence(&self, origin: &MessageOrigin<'_>) -> Result<(), Interruption> {
        let Some((key, written)) = origin.fence else { return Ok(()) };
        let record = self.agenda.committer.journal.record(key).await?;
        match record.map(|record| record.offset) == written {
            true => Ok(()),
            false => Err(Interruption::moved()),
        }
    }

    /// Waits for the next message of a queue or a partition.
    pub(super) async fn next<T>(
        &self,
        partition: &str,
        messages: &mut BoxStream<'static, Result<T, Unavailable>>,
    ) -> Result<T, Interruption> {
        let monitor = &self.target.monitor;
        let next = async {
            if monitor.has_outage(partition) {
                match timeout(self.host(), QUIET_PERIOD, messages.next()).await {
                    Ok(next) => return next,
                    Err(_) => monitor.recovered(partition),
                }
            }
            messages.next().await
        };
        let closed = || Err(Unavailable::new("the broker has closed the connection"));
        Ok(self.while_owned(next).await?.unwrap_or_else(closed)?)
    }

    /// Runs `read` again after each failure, until this node no longer owns the inbox.
    pub(super) async fn keep_reading<F>(&self, partition: &str, read: impl Fn() -> F)
    where
        F: Future<Output = Result<std::convert::Infallible, Interruption>>,
    {
        while let Err(Interruption::Failed(error)) = read().await
            && self.wait_after(partition, error).await.is_ok()
        {}
    }

    pub(super) async fn wait_after(
        &self,
        partition: &str,
        error: String,
    ) -> Result<(), Interruption> {
        self.sleep(self.target.monitor.failed(self.host(), partition, error)).await
    }

    pub(super) async fn sleep(&self, duration: Duration) -> Result<(), Interruption> {
        self.while_owned(self.host().sleep(duration)).await
    }

    pub(super) async fn while_owned<T>(
        &self,
        future: impl Future<Output = T>,
    ) -> Result<T, Interruption> {
        unless(self.released.reach(Offset(1)), future).await.ok_or(Interruption::Stopped)
    }

    pub(super) fn host(&self) -> &dyn Host {
        &*self.agenda.committer.host
    }
}

const NO_ID: &str = "it has no id, so it could take effect twice; let its producer set one, or use \
                     `Inbox::allow_missing_ids`";

const NO_KEYS: &str = "all idempotency keys are in use; the inbox waits until some expire, or until \
                       `limits.keys` is raised on every node";

/// True if every message would fail now. A handler that misses its deadline is not an outage.
fn is_outage(error: &JoinedError) -> bool {
    let JoinedError::Fault(fault) = error else { return false };
    match fault.code() {
        FaultCode::DeadlineBeforeStart => false,
        code => code == FaultCode::Expired || fault.is_retryable(),
    }
}

/// True if another attempt would fail in the same way.
fn is_permanent(error: &JoinedError) -> bool {
    let JoinedError::Fault(fault) = error else { return false };
    matches!(fault.kind(), FaultKind::Invalid | FaultKind::Denied | FaultKind::TooLarge)
}

impl Interruption {
    pub(super) fn moved() -> Self {
        Self::Failed("another effect has moved the offset; reading from there".to_owned())
    }
}

impl From<Unavailable> for Interruption {
    fn from(error: Unavailable) -> Self {
        Self::Failed(error.to_string())
    }
}

impl From<Fault> for Interruption {
    fn from(fault: Fault) -> Self {
        Self::Failed(fault.to_string())
    }
}
