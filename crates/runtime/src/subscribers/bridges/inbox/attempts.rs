//! Takes one message of an inbox: runs its command, retries it, and records the message as failed if that does not
//! help. The reader of the source waits for the outcome, so the later messages of a queue or a partition wait too.
//!
//! A message is in one of two states until it is done. While it is *running*, each attempt runs its command. Once it is
//! *failed*, each attempt records it as a [`FailedMessage`], which later becomes a dead letter.
//!
//! | from     | when                                                          | to                        |
//! |----------|---------------------------------------------------------------|---------------------------|
//! | received | the inbox ignores such messages                               | done: `Ignored`           |
//! | received | it has a value that this release would drop                   | received, until a skip    |
//! | received | the message has a command                                     | running                   |
//! | received | the message cannot be mapped, or lacks an id that it needs    | failed                    |
//! | either   | the journal knows the id, with the same content               | done: `Duplicate`         |
//! | either   | the journal knows the id, with other content                  | failed                    |
//! | either   | the effect is committed                                       | done: `Recorded`          |
//! | running  | the handler rejects it: that effect also records the failure  | done: `Recorded`          |
//! | either   | the journal or a view is unavailable                          | the same, after a backoff |
//! | running  | another retryable fault, for less than `limits.retry_period`  | running, after a backoff  |
//! | running  | any other error, fewer than `limits.delivery_attempts` times  | running, after a backoff  |
//! | running  | one of these limits is reached, or the error is permanent     | failed                    |
//! | running  | an attempt fails after an operator has skipped the message    | failed                    |
//!
//! [`retries`] applies these limits. With `Inbox::retry`, that policy replaces both limits.

mod retries;

use std::borrow::Cow;
use std::hash::Hash;
use std::time::Duration;

use catga_broker::BrokerMessage;
use catga_vocabulary::{Context, EncodedCommand, Fault, FaultCode, Offset, StreamName};

use self::retries::{MessageRetries, classify};
use super::attempt_limit::{AttemptLimit, AttemptPermit};
use super::failed_message::FailedMessage;
use super::intake::{Intake, Interruption};
use super::mapping::{HAS_PASSWORD, MappedMessage};
use super::message_effect::MessageEffect;
use super::message_key::{MessageKey, Seen};
use super::partition_record::offset_moved;
use crate::base::attempt_failure::AttemptFailure;
use crate::base::race::race;
use crate::base::stored_texts::{OTHER_CONTENT, split_code};
use crate::base::supervisor::Work;
use crate::command::catalog::Handler;
use crate::command::commit::Writes;
use crate::command::jobs::ids::OF_MESSAGE;

/// How often to check whether a paused inbox may go on.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The error of a message without an id, in an inbox that needs ids.
const NO_ID: &str = "it has no id, so it could take effect twice; let its producer set one, or use \
                     `Inbox::allow_missing_ids`";

/// The error of a message without an id that a queue [keeps delivering](Arrival::is_looping).
const LOOPING: &str = "it has no id, and was handled three times because no acknowledgement reached the broker; \
                       discard this, and give the broker a longer timeout, such as `consumer_timeout`";

/// The error of a message that its queue [will soon drop](Arrival::is_nearly_dropped).
const NEARLY_DROPPED: &str = "the queue has delivered it 15 times without an acknowledgement, and may drop it after 20; \
                              find out why the connection or the process has ended, and retry it";

/// The error of a message with a password that its queue will soon drop. Without root keys, the dead letter lacks the
/// message.
const NEARLY_DROPPED_PASSWORD: &str = "its command has a `Password`, and the queue may soon drop it; let the producer \
                                       send it again with a hash of the password, and discard this";

/// The outage that is reported while the journal has no room for another idempotency key.
const NO_KEYS: &str = "all idempotency keys are in use; the inbox waits until some expire, or until \
                       `limits.keys` is raised on every node";

/// What the reader of a source knows about a message, apart from its content.
pub(super) struct Arrival<'a> {
    /// Reports the progress and the outages of this queue, table or partition to the supervisor.
    pub(super) work: &'a Work,
    /// Names the message in errors, and is the same in each delivery. If the message is known by its offset in
    /// a topic, the ids of the commands that its handler sends derive from this name.
    pub(super) name: String,
    /// `None` unless the message comes from a topic.
    pub(super) partition: Option<PartitionFence<'a>>,
    /// Writes to commit with the effect of the message, such as the next offset of the partition.
    pub(super) writes: Writes,
    /// True if the message has taken effect several times in a row, and the queue has delivered it again each time.
    pub(super) is_looping: bool,
    /// True if the queue drops the message after a few more deliveries. A dead letter keeps it.
    pub(super) is_nearly_dropped: bool,
    /// Bounds the running attempts, if the source has several messages in progress at once.
    pub(super) limit: Option<&'a AttemptLimit>,
}

/// Identifies the record that stores the inbox's position in a partition, as the reader last saw it. A message can take
/// effect only while that record is unchanged.
#[derive(Clone, Copy)]
pub(super) struct PartitionFence<'a> {
    pub(super) key: &'a StreamName,
    /// The offset in the journal of the record's last write; `None` if there is no record yet.
    pub(super) written_at: Option<Offset>,
    /// How often the partition was halted because its messages had changed, as when a topic is created again. The same
    /// offset may then belong to a different message. The ids of jobs include this count, so that the two messages do
    /// not get the same ids.
    pub(super) halts: u32,
}

/// How a message was taken. In each case the reader may acknowledge it, and go on.
pub(super) enum MessageOutcome {
    /// The effect at this offset of the journal records the command or the failed message.
    Recorded(Offset),
    /// The journal has already recorded this message.
    Duplicate,
    /// The inbox has no command for the message, and ignores such messages.
    Ignored,
}

/// A message that is mapped, and not recorded yet.
struct PendingMessage {
    /// The command to run, or, once the message is given up, the error to record.
    command: Result<EncodedCommand, String>,
    /// `None` if the message has no id, or the inbox ignores ids.
    key: Option<MessageKey>,
    context: Context,
    /// The text from which the ids of the command's jobs derive; see `Intake::origin_of`.
    origin: String,
}

impl<'a> Arrival<'a> {
    /// The arrival of a message that has no partition, no writes and no limit.
    pub(super) fn new(work: &'a Work, name: String) -> Self {
        let writes = Writes::default();
        Self {
            work,
            name,
            partition: None,
            writes,
            is_looping: false,
            is_nearly_dropped: false,
            limit: None,
        }
    }

    /// Why the `mapped` message must stay at its source, if it must. One that its queue will soon drop becomes a dead
    /// letter instead.
    fn reason_to_hold<'m>(&self, mapped: &'m MappedMessage) -> Option<&'m str> {
        let why = mapped.command.as_ref().err()?;
        (mapped.is_left_at_source && !self.is_nearly_dropped).then_some(why.as_str())
    }

    /// Identifies one `stage` of `message` ("map" or "run") to the supervisor, which notices if the same item keeps
    /// crashing the process.
    fn supervised_item(&self, stage: &'static str, message: &BrokerMessage) -> impl Hash {
        (stage, &self.name, &message.body[..])
    }
}

impl Intake<'_> {
    /// Runs the command of the message `received`, or records the message as failed. Keeps retrying until the journal
    /// has recorded one or the other.
    pub(super) async fn take(
        &self,
        received: &BrokerMessage,
        arrival: Arrival<'_>,
    ) -> Result<MessageOutcome, Interruption> {
        let node = &self.handlers.commands.node;
        let journal = &*node.journal;
        let work = arrival.work;

        // Normalize the message first. A CloudEvent may carry its attributes in the body, or in headers whose prefix is
        // meant for another kind of broker.
        let unpacked = received.to_binary_mode().map_or(Cow::Borrowed(received), Cow::Owned);
        let completed = unpacked.with_attributes_of_other_bindings();
        let message = completed.as_ref().unwrap_or(&unpacked);

        let Some(mapped) = self.map(message, &arrival) else {
            return Ok(MessageOutcome::Ignored);
        };
        if let Some(why) = arrival.reason_to_hold(&mapped) {
            self.hold_until_skipped(work, why).await?;
        }

        let mut pending = self.prepare(message, &arrival, mapped);
        let mut retries = MessageRetries::default();
        loop {
            // The queue would drop such a message during a long pause.
            while (self.is_paused)() && !arrival.is_nearly_dropped {
                self.sleep(POLL_INTERVAL).await?;
            }

            // The key is looked up before each attempt, since an attempt with an unknown outcome may have counted.
            if let Some(key) = &mut pending.key {
                if self.is_known_otherwise(key, &unpacked).await? {
                    return Ok(MessageOutcome::Duplicate);
                }
                match key.look_up(journal).await? {
                    Seen::Before => return Ok(MessageOutcome::Duplicate),
                    // Another message has used this id, so this one fails. `look_up` has changed `key` to the key for
                    // its dead letter. Look that up too, in case the dead letter already exists.
                    Seen::WithOtherContent => {
                        pending.command = Err(OTHER_CONTENT.to_owned());
                        continue;
                    }
                    Seen::Never if !journal.keys().have_room(node.limits.keys) => {
                        self.back_off(work, &NO_KEYS).await?;
                        continue;
                    }
                    Seen::Never => {}
                }
            }

            // A failed message is recorded for no tenant: its tenant may be the very reason why the node refuses it.
            if pending.command.is_err() {
                pending.context.tenant = None;
            }
            pending.context.failed_attempts = retries.failed_attempts();
            let effect = self.effect_of(message, &arrival, &pending);
            let attempted = match &pending.command {
                Ok(command) => {
                    let _permit = self.wait_for_permit(&arrival, command).await?;
                    self.run_command(command, message, &arrival, effect).await
                }
                Err(error) => {
                    let attempts = retries.failed_attempts().max(1);
                    let recorded =
                        self.record_failed(message, &arrival.name, attempts, error, effect).await;
                    recorded.map_err(AttemptFailure::transient)
                }
            };
            let error = match attempted {
                Ok(offset) => return Ok(MessageOutcome::Recorded(offset)),
                Err(error) => error,
            };

            retries.after_failure(self, &arrival, &mut pending, error).await?;
            self.check_fence(&arrival).await?;
        }
    }

    /// Maps `message` to its command and its tenant. Returns `None` if the inbox ignores the message.
    fn map(&self, message: &BrokerMessage, arrival: &Arrival<'_>) -> Option<MappedMessage> {
        // Tell the supervisor about the attempt first: a mapping is the program's code, and may crash the process.
        match arrival.work.begin(arrival.supervised_item("map", message)) {
            Ok(_attempt) => self.target.inbox.map_message(message, &self.handlers.commands),
            Err(crashed) => Some(MappedMessage {
                command: Err(crashed.to_string()),
                is_left_at_source: false,
                tenant: None,
            }),
        }
    }

    /// Leaves a message at its source until an operator skips it, which makes it a dead letter. Its command has a value
    /// that only another release reads, or a password that the dead letter would store.
    async fn hold_until_skipped(&self, work: &Work, why: &str) -> Result<(), Interruption> {
        let retried = self.target.monitor.begin_retries();
        while !retried.is_skipped() {
            self.back_off(work, &why).await?;
        }
        Ok(())
    }

    /// Derives what all attempts at `message` share.
    fn prepare(
        &self,
        message: &BrokerMessage,
        arrival: &Arrival<'_>,
        mapped: MappedMessage,
    ) -> PendingMessage {
        let MappedMessage { mut command, tenant, .. } = mapped;
        let inbox = &self.target.inbox;
        let catalog = &self.handlers.catalog;
        let key = inbox.message_key(message, command.as_ref().ok(), tenant.as_deref(), catalog);
        if key.is_none() && command.is_ok() {
            if inbox.relies_on_ids && !inbox.allows_missing_ids {
                command = Err(NO_ID.to_owned());
            } else if arrival.is_looping {
                command = Err(LOOPING.to_owned());
            }
        }

        if arrival.is_nearly_dropped {
            command = Err(match command {
                Ok(_) => NEARLY_DROPPED.to_owned(),
                Err(why) if why == HAS_PASSWORD => NEARLY_DROPPED_PASSWORD.to_owned(),
                Err(why) => why,
            });
        }

        let mut context = inbox.context_of(message, tenant);
        if let Some(tracer) = &self.handlers.commands.node.tracer {
            context.trace = context.trace.map(|trace| tracer.admit(trace));
        }

        let origin = self.origin_of(key.as_ref(), arrival);
        PendingMessage { command, key, context, origin }
    }

    /// Returns the *origin* of a message: the text from which the ids of its command's jobs derive.
    ///
    /// It derives from the key or the offset of the message, so that a message which runs again after a restore gives
    /// its jobs the same ids. For a message that has neither, it is random.
    fn origin_of(&self, key: Option<&MessageKey>, arrival: &Arrival<'_>) -> String {
        let inbox = &self.target.inbox;
        match (key, arrival.partition) {
            (Some(key), _) if inbox.relies_on_ids => {
                format!("{OF_MESSAGE}{}/{}", inbox.name, key.as_str())
            }
            (_, Some(PartitionFence { halts: 0, .. })) => {
                format!("{OF_MESSAGE}{}/{}", inbox.name, arrival.name)
            }
            (_, Some(PartitionFence { halts, .. })) => {
                format!("{OF_MESSAGE}{}/{}/{halts}", inbox.name, arrival.name)
            }
            (_, None) => format!("{OF_MESSAGE}{}/{:x}", inbox.name, self.host().random()),
        }
    }

    /// The effect for the next attempt at `message`.
    fn effect_of<'a>(
        &'a self,
        message: &'a BrokerMessage,
        arrival: &Arrival<'_>,
        pending: &'a PendingMessage,
    ) -> MessageEffect<'a> {
        MessageEffect {
            handlers: self.handlers,
            context: &pending.context,
            origin: &pending.origin,
            key: pending.key.as_ref().map(MessageKey::for_effect),
            saga_key: self.target.inbox.saga_key_of(message),
            row_options: self.target.inbox.row_options_of(message),
            policy: self.target.inbox.policy,
            writes: arrival.writes.clone(),
        }
    }

    /// Makes one attempt at `command`. If the handler rejects it, the same effect keeps `message` as failed.
    async fn run_command(
        &self,
        command: &EncodedCommand,
        message: &BrokerMessage,
        arrival: &Arrival<'_>,
        effect: MessageEffect<'_>,
    ) -> Result<Offset, AttemptFailure> {
        let node = &self.handlers.commands.node;
        let origin = effect.origin;
        let attempts = effect.context.failed_attempts.saturating_add(1);
        let watch = node.error_texts.watch();
        let keep_as_failed = |rejection: String| {
            let error = node.error_texts.clean(watch, rejection);
            self.failed_writes(message, &arrival.name, attempts, &error, origin)
        };

        let item = arrival.supervised_item("run", message);
        let time_limit = self.target.inbox.time_limit(&node.limits);
        let run = effect.run(command, &keep_as_failed);
        arrival.work.attempt(item, time_limit, run).await?.map_err(classify)
    }

    /// Waits until the limit of the source admits an attempt at `command`. Returns `None` at once if no limit applies.
    async fn wait_for_permit<'a>(
        &'a self,
        arrival: &Arrival<'a>,
        command: &EncodedCommand,
    ) -> Result<Option<AttemptPermit<'a>>, Interruption> {
        let Some(limit) = arrival.limit else { return Ok(None) };
        // Only a handler with a `Tx` needs a permit, since it runs within the attempt. Any other command is just
        // recorded as a job, and runs later.
        if !matches!(self.handlers.catalog.handler(&command.name), Some(Handler::Durable)) {
            return Ok(None);
        }
        race(self.stopped(), limit.acquire(self.host())).await.map(Some)
    }

    /// Commits `effect` with an event that keeps `message` as failed. `name` names the message in the error.
    async fn record_failed(
        &self,
        message: &BrokerMessage,
        name: &str,
        attempts: u32,
        error: &str,
        mut effect: MessageEffect<'_>,
    ) -> Result<Offset, Fault> {
        effect.writes.append(self.failed_writes(message, name, attempts, error, effect.origin)?);
        effect.commit(None).await
    }

    /// The event that keeps `message` as failed, and the key with which it is encrypted.
    fn failed_writes(
        &self,
        message: &BrokerMessage,
        name: &str,
        attempts: u32,
        error: &str,
        origin: &str,
    ) -> Result<Writes, Fault> {
        let commands = &self.handlers.commands;
        let may_keep = error != NEARLY_DROPPED_PASSWORD || commands.people.cipher.is_some();
        let message = may_keep.then(|| message.clone());
        // Store the origin for an operator's retry, unless an earlier message had the same id. That message had the
        // same origin, so the retry's jobs would get ids that are already used.
        let origin = (error != OTHER_CONTENT).then(|| origin.to_owned());
        let mut failed = FailedMessage { message, attempts, origin, ..FailedMessage::default() };

        let watch = commands.node.error_texts.watch();
        let is_of_erased = matches!(split_code(error), Some((FaultCode::PersonErased, _)));
        let key_writes = failed.encrypt(commands, is_of_erased)?;
        failed.error = match error {
            OTHER_CONTENT if !self.target.inbox.relies_on_ids => format!(
                "{name}: {error}; if its producer reuses ids, add `.ignore_ids()` to the inbox, and retry this"
            ),
            NO_ID | LOOPING | OTHER_CONTENT | NEARLY_DROPPED_PASSWORD => format!("{name}: {error}"),
            // Any other error may quote the body, and so personal data.
            _ => format!("{name}: {}", commands.node.error_texts.clean(watch, error)),
        };

        let mut writes = Writes::default();
        writes.events.push(failed.into_event(self.target.inbox.stream()));
        writes.append(key_writes);
        Ok(writes)
    }

    /// Fails if the record of the message's partition has changed, since no further attempt could then count. The
    /// change may come from another node that has taken over the inbox, or from an earlier attempt that was committed
    /// although it reported an error.
    async fn check_fence(&self, arrival: &Arrival<'_>) -> Result<(), Interruption> {
        let Some(fence) = &arrival.partition else { return Ok(()) };
        let record = self.handlers.commands.node.journal.record(fence.key).await?;
        if record.map(|record| record.offset) != fence.written_at {
            return Err(offset_moved().into());
        }
        Ok(())
    }

    /// True if the journal has recorded `message` in a former form of `key`, or under another name of the inbox.
    async fn is_known_otherwise(
        &self,
        key: &MessageKey,
        message: &BrokerMessage,
    ) -> Result<bool, Fault> {
        let journal = &*self.handlers.commands.node.journal;
        let other_names = self.target.other_names.lock().clone();
        for name in &other_names {
            if key.is_recorded_under(journal, name).await? {
                return Ok(true);
            }
        }
        let scope = self.target.inbox.key_scope();
        MessageKey::is_recorded_by_earlier_release(journal, scope, message).await
    }
}
