use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use catga_broker::{BrokerMessage, Source};
use catga_core::{EncodedCommand, Fault, FaultCode, FaultKind, Offset, StreamName};
use catga_host::{BoxFuture, Host};
use catga_journal::Watermark;
use tokio::sync::SetOnce;

use super::HAS_PASSWORD;
use super::attempt_limit::{AttemptLimit, Turn};
use super::identity::{MessageKey, Seen};
use super::partition::moved;
use super::table_intake::TakeTable;
use crate::base::error_marks::{Marks, OTHER_CONTENT};
use crate::base::race::race;
use crate::base::supervisor::{BACKOFF, Interrupted, Work, WorkKind};
use crate::command::catalog::{Handler, Handlers, JoinedError};
use crate::command::commit::Writes;
use crate::command::sends::ids::OF_MESSAGE;
use crate::subscribers::bridges::connection::Interruption;
use crate::subscribers::bridges::monitor::Lane;
use crate::subscribers::bridges::{BridgeMonitor, FailedMessage, Inbox, MessageEffect, Retried};

const LOG_TARGET: &str = "catga_runtime::read::bridge::intake";

/// How often a full dead letter queue is checked for room, and a waiting message for a skip.
const PAUSE_INTERVAL: Duration = Duration::from_millis(200);

/// Runs an [`Intake`]. Only a program with an inbox has such a pointer, and so that code.
pub(crate) type RunIntake = for<'a> fn(&'a Intake<'a>) -> BoxFuture<'a, ()>;

/// An inbox of a running node.
pub(crate) struct InboxTarget {
    pub(crate) inbox: Inbox,
    /// Set once the node has started, since handlers read views and call the node.
    pub(crate) handlers: SetOnce<Arc<Handlers>>,
    pub(crate) monitor: BridgeMonitor,
}

/// Takes the messages of an inbox while this node owns it.
pub(crate) struct Intake<'a> {
    pub(crate) target: &'a InboxTarget,
    pub(crate) handlers: &'a Handlers,
    /// Advanced when this node no longer owns the inbox. A running command is completed.
    pub(crate) released: &'a Watermark,
    /// True while the inbox has no room for dead letters.
    pub(crate) is_paused: &'a (dyn Fn() -> bool + Sync),
}

/// Where a message comes from.
pub(crate) struct MessageOrigin<'a> {
    /// The work of the queue or the partition.
    pub(crate) work: &'a Work,
    /// Names the message in errors, and is the same in each delivery. For a topic, ids derive from it too.
    pub(crate) name: String,
    /// How often its partition has begun again. It keeps the ids of the sends of two messages with one offset apart.
    pub(crate) halts: u32,
    /// The record of the partition, and the offset of its last write.
    pub(super) fence: Option<(&'a StreamName, Option<Offset>)>,
    /// Committed with the effect of the message.
    pub(super) writes: Writes,
    /// True if the queue has delivered it again after each of its last effects.
    pub(super) is_looping: bool,
    /// For a source whose messages are taken concurrently.
    pub(crate) limit: Option<&'a AttemptLimit>,
}

pub(crate) enum MessageOutcome {
    /// The effect at this offset records the command or the failed message.
    Recorded(Offset),
    /// An earlier message had the same id.
    Duplicate,
    Ignored,
}

/// Why an attempt has recorded nothing.
enum AttemptError {
    /// Every message may fail now.
    Outage(String),
    Failed(String),
    /// Another attempt would fail in the same way.
    Permanent(String),
}

impl InboxTarget {
    pub(crate) fn new(inbox: Inbox) -> Self {
        Self { inbox, handlers: SetOnce::new(), monitor: BridgeMonitor::default() }
    }
}

impl Intake<'_> {
    pub(crate) async fn run(&self, take_table: TakeTable) {
        // A queue would count a message that waits here as delivered.
        if self.handlers.commands.node.supervisor.is_held() {
            return;
        }
        match &self.target.inbox.source {
            Source::Queue(queue) => match queue.command_table() {
                Some(table) => take_table(self, table).await,
                None => self.take_queue(&**queue).await,
            },
            Source::Topic(topic) => self.take_topic(&**topic).await,
        }
    }

    /// Runs the command of `received`, or records the message as failed. Waits while the journal accepts neither.
    pub(crate) async fn take(
        &self,
        received: &BrokerMessage,
        origin: MessageOrigin<'_>,
    ) -> Result<MessageOutcome, Interruption> {
        let inbox = &self.target.inbox;
        let commands = &self.handlers.commands;
        let work = origin.work;
        let journal = &*commands.node.journal;
        let limits = &commands.node.limits;
        let binary = received.to_binary_mode().map_or(Cow::Borrowed(received), Cow::Owned);
        let completed = binary.with_attributes_of_other_bindings();
        let message = completed.as_ref().unwrap_or(&binary);
        let item = |stage: &'static str| (stage, &origin.name, &message.body[..]);
        let mapped = match work.begin(item("map")) {
            Ok(_attempt) => inbox.command_of(&commands.node, message),
            Err(crashed) => Err(crashed.to_string()),
        };
        let Some(mut command) = mapped.transpose() else { return Ok(MessageOutcome::Ignored) };
        if command.as_ref().is_err_and(|error| error == HAS_PASSWORD) {
            self.hold_password(work).await?;
        }
        let scope = || inbox.stream().to_string();
        let mut key = inbox.key_of(message, command.as_ref().ok(), &self.handlers.catalog);
        if inbox.deduplicates && key.is_none() && !inbox.allows_missing_ids {
            command = command.and(Err(NO_ID.to_owned()));
        }
        if origin.is_looping && key.is_none() {
            command = command.and(Err(LOOPING.to_owned()));
        }
        let mut context = inbox.context_of(message);
        if let Some(tracer) = &commands.node.tracer {
            context.trace = context.trace.map(|trace| tracer.admit(trace));
        }
        let handlers = self.handlers;
        let context = &context;
        let saga_key = inbox.saga_key_of(message);
        let unique = match (&key, origin.fence) {
            (Some(key), _) => format!("{OF_MESSAGE}{}/{}", inbox.name, key.as_str()),
            (None, Some(_)) => match origin.halts {
                0 => format!("{OF_MESSAGE}{}/{}", inbox.name, origin.name),
                halts => format!("{OF_MESSAGE}{}/{}/{halts}", inbox.name, origin.name),
            },
            (None, None) => format!("{OF_MESSAGE}{}/{:x}", inbox.name, self.host().random()),
        };
        let mut attempts = 0;
        let mut outage_since = None;
        let mut retried = None;
        let mut watched = None;
        loop {
            while (self.is_paused)() {
                self.sleep(PAUSE_INTERVAL).await?;
            }
            if let Some(key) = &mut key {
                if MessageKey::is_recorded_earlier(journal, scope(), &binary).await? {
                    return Ok(MessageOutcome::Duplicate);
                }
                match key.look_up(journal).await? {
                    Seen::Before => return Ok(MessageOutcome::Duplicate),
                    Seen::WithOtherContent => {
                        command = Err(OTHER_CONTENT.to_owned());
                        continue;
                    }
                    Seen::Never if !journal.keys().have_room(limits.keys) => {
                        self.wait_after(work, &NO_KEYS).await?;
                        continue;
                    }
                    Seen::Never => {}
                }
            }
            let key = key.as_ref().map(MessageKey::for_effect);
            let writes = origin.writes.clone();
            let effect =
                MessageEffect { handlers, context, origin: &unique, key, saga_key, writes };
            let executed = match &command {
                Ok(command) => {
                    let _turn = self.turn(&origin, command).await?;
                    let run =
                        work.attempt(item("run"), limits.attempt_timeout, effect.run(command));
                    run.await.map_err(AttemptError::from).and_then(|ran| Ok(ran?))
                }
                Err(error) => {
                    let failed = (&*origin.name, attempts.max(1), &**error);
                    let recorded = self.record_failed(message, failed, effect).await;
                    recorded.map_err(|fault| AttemptError::Outage(fault.to_string()))
                }
            };
            let now = self.host().now();
            let is_skipped = retried.as_ref().is_some_and(Retried::is_skipped);
            if executed.is_err() {
                retried.get_or_insert_with(|| self.target.monitor.retried());
                // Otherwise the progress of concurrent messages would hide one that keeps failing.
                watched.get_or_insert_with(|| origin.limit.map(|_| work.watch(None)));
            }
            match executed {
                Ok(offset) => return Ok(MessageOutcome::Recorded(offset)),
                Err(AttemptError::Outage(error) | AttemptError::Failed(error))
                    if is_skipped && command.is_ok() =>
                {
                    (attempts, command) = (attempts + 1, Err(error));
                }
                Err(AttemptError::Outage(error)) => {
                    // The handler may have another retryable fault for this message alone.
                    let since = outage_since.unwrap_or(now);
                    outage_since = (!Marks::of(&error).is_awaited()).then_some(since);
                    let is_over = |since| now.saturating_sub(since) >= limits.retry_period;
                    if outage_since.is_some_and(is_over) && command.is_ok() {
                        command = Err(error);
                    } else {
                        self.wait_after(work, &error).await?;
                        self.wait_until(now + Marks::of(&error).wait, retried.as_ref()).await?;
                    }
                }
                Err(AttemptError::Failed(error)) if attempts + 1 < limits.delivery_attempts => {
                    let bridge = inbox.name;
                    let name = &origin.name;
                    let wait = BACKOFF.delay(attempts, self.host().random());
                    attempts += 1;
                    let correlation_id = context.correlation.as_deref();
                    tracing::warn!(target: LOG_TARGET,
                        bridge,
                        attempts,
                        error,
                        correlation_id,
                        "the command of {name} failed"
                    );
                    self.sleep(wait).await?;
                    self.wait_until(now + Marks::of(&error).wait, retried.as_ref()).await?;
                }
                Err(AttemptError::Failed(error) | AttemptError::Permanent(error)) => {
                    (attempts, command) = (attempts + 1, Err(error));
                }
            }
            self.check_fence(&origin).await?;
        }
    }

    /// Leaves a message with a password at its source, until an operator skips it and so accepts its dead letter.
    async fn hold_password(&self, work: &Work) -> Result<(), Interruption> {
        let retried = self.target.monitor.retried();
        while !retried.is_skipped() {
            self.wait_after(work, &HAS_PASSWORD).await?;
        }
        Ok(())
    }

    /// Waits until the limit of `origin` admits an attempt, if it has one.
    async fn turn<'a>(
        &'a self,
        origin: &MessageOrigin<'a>,
        command: &EncodedCommand,
    ) -> Result<Option<Turn<'a>>, Interruption> {
        // Other commands are only recorded as sends.
        let has_tx = matches!(self.handlers.catalog.handler(&command.name), Some(Handler::Durable));
        let Some(limit) = origin.limit.filter(|_| has_tx) else { return Ok(None) };
        race(self.stopped(), limit.turn(self.host())).await.map(Some)
    }

    /// Waits until `due`, unless an operator skips the message.
    async fn wait_until(
        &self,
        due: Duration,
        message: Option<&Retried>,
    ) -> Result<(), Interruption> {
        while self.host().now() < due && !message.is_some_and(Retried::is_skipped) {
            self.sleep(PAUSE_INTERVAL).await?;
        }
        Ok(())
    }

    /// Records the message `name` as failed, in `effect`.
    async fn record_failed(
        &self,
        message: &BrokerMessage,
        (name, attempts, error): (&str, u32, &str),
        mut effect: MessageEffect<'_>,
    ) -> Result<Offset, Fault> {
        let commands = &self.handlers.commands;
        let message = Some(message.clone());
        let origin = (error != OTHER_CONTENT).then(|| effect.origin.to_owned());
        let mut failed = FailedMessage { message, attempts, origin, ..FailedMessage::default() };
        let watch = commands.node.error_texts.watch();
        let key = failed.encrypt(commands)?;
        failed.error = match error {
            NO_ID | LOOPING | OTHER_CONTENT => format!("{name}: {error}"),
            // The error may quote the body.
            _ => format!("{name}: {}", commands.node.error_texts.clean(watch, error)),
        };
        effect.writes.events.push(failed.into_event(self.target.inbox.stream()));
        effect.writes.append(key);
        effect.commit(None).await
    }

    /// Fails if another owner, or an attempt whose outcome was unknown, has moved the offset.
    async fn check_fence(&self, origin: &MessageOrigin<'_>) -> Result<(), Interruption> {
        let Some((key, written)) = origin.fence else { return Ok(()) };
        let record = self.handlers.commands.node.journal.record(key).await?;
        match record.map(|record| record.offset) == written {
            true => Ok(()),
            false => Err(moved().into()),
        }
    }

    /// The work of a partition, or else of the queue or the whole topic.
    pub(crate) fn lane(&self, partition: Option<&str>) -> Lane {
        let inbox = self.target.inbox.name;
        let name = partition.map_or_else(|| inbox.to_owned(), |it| format!("{inbox}/{it}"));
        self.target.monitor.lane(&self.handlers.commands.node.supervisor, WorkKind::Inbox, &name)
    }

    /// Reports an outage, and waits for its backoff.
    pub(crate) async fn wait_after(
        &self,
        work: &Work,
        error: &(dyn fmt::Display + Sync),
    ) -> Result<(), Interruption> {
        let wait = work.failed(&format_args!("{}: {error}", self.target.inbox.source));
        self.sleep(wait).await
    }

    pub(super) async fn sleep(&self, duration: Duration) -> Result<(), Interruption> {
        race(self.stopped(), self.host().sleep(duration)).await
    }

    /// Ready when this node no longer owns the inbox.
    pub(crate) async fn stopped(&self) -> Interruption {
        self.released.reach(Offset(1)).await;
        Interruption::Stopped
    }

    pub(crate) fn host(&self) -> &dyn Host {
        &*self.handlers.commands.node.host
    }
}

const NO_ID: &str = "it has no id, so it could take effect twice; let its producer set one, or use \
                     `Inbox::allow_missing_ids`";

const LOOPING: &str = "it has no id, and was handled three times because no acknowledgement reached the broker; \
                       discard this, and give the broker a longer timeout, such as `consumer_timeout`";

const NO_KEYS: &str = "all idempotency keys are in use; the inbox waits until some expire, or until \
                       `limits.keys` is raised on every node";

impl From<JoinedError> for AttemptError {
    fn from(error: JoinedError) -> Self {
        let text = error.to_string();
        let JoinedError::Fault(fault) = error else { return Self::Failed(text) };
        match (fault.code(), fault.kind()) {
            // A handler that misses its deadline is not an outage.
            (FaultCode::DeadlineBeforeStart, _) => Self::Failed(text),
            (code, _) if code == FaultCode::Expired || fault.is_retryable() => Self::Outage(text),
            (_, FaultKind::Invalid | FaultKind::Denied | FaultKind::TooLarge) => {
                Self::Permanent(text)
            }
            _ if fault.is_permanent() => Self::Permanent(text),
            _ => Self::Failed(text),
        }
    }
}

impl From<Interrupted> for AttemptError {
    fn from(why: Interrupted) -> Self {
        match why {
            Interrupted::Crashed(_) => Self::Permanent(why.to_string()),
            _ => Self::Failed(why.to_string()),
        }
    }
}
