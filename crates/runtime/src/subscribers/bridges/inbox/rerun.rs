//! Runs the message of an inbox's dead letter again, when an operator retries it.
//!
//! The ids of a command's jobs and sagas derive from a seed, its *origin*. A retry uses the origin that the message
//! had at its first attempt. That matters if a restore loses the retry and the source delivers the message once more:
//! both runs must give external systems the same idempotency keys.

use std::sync::OnceLock;

use catga_broker::{BrokerMessage, Source};
use catga_journal::Journal;
use catga_vocabulary::{EncodedCommand, Fault, FaultCode, NO_CONTEXT, Offset, RecordedEvent};

use super::Inbox;
use super::failed_message::FailedMessage;
use super::message_effect::MessageEffect;
use super::partition_record::PartitionRecord;
use crate::base::stored_texts;
use crate::base::work_error::WorkError;
use crate::command::catalog::{Handlers, JoinedError};
use crate::command::commit::Writes;
use crate::command::jobs::ids::{IN_USE, OF_MESSAGE};
use crate::command::stored::read;

/// The retry of one dead letter of an inbox.
pub(super) struct DeadLetterRerun<'a> {
    pub(super) inbox: &'a Inbox,
    pub(super) handlers: &'a Handlers,
    /// The event that keeps the failed message.
    pub(super) event: &'a RecordedEvent,
    /// The origin to use if the first attempt's origin is unknown, or if another message has used it.
    pub(super) fallback_origin: &'a str,
}

impl DeadLetterRerun<'_> {
    /// Makes one attempt at the dead letter, in one effect with `writes`. Returns the offset of that effect.
    pub(super) async fn run(&self, mut writes: Writes) -> Result<Offset, WorkError> {
        let inbox = self.inbox;
        let commands = &*self.handlers.commands;
        let mut failed = FailedMessage::of(self.event).map_err(WorkError::plain)?;
        failed.decrypt(commands).await.map_err(WorkError::plain)?;

        match (failed.message, failed.partition) {
            (Some(message), _) => {
                // Read CloudEvents attributes from headers whose prefix is meant for another kind of broker. The
                // message may have been stored without those attributes.
                let message = message.with_attributes_of_other_bindings().unwrap_or(message);

                // If this release ignores the message, only `writes` are committed, below.
                if let Some(mapped) = inbox.map_message(&message, commands) {
                    let command = mapped.command.map_err(WorkError::plain)?;
                    let effect = MessageEffect {
                        handlers: self.handlers,
                        context: &inbox.context_of(&message, mapped.tenant),
                        origin: self.fallback_origin,
                        // The idempotency key was already recorded with the failed message.
                        key: None,
                        saga_key: inbox.saga_key_of(&message),
                        row_options: inbox.row_options_of(&message),
                        policy: inbox.policy,
                        writes,
                    };
                    let first_origin = match failed.origin {
                        Some(stored) => Some(stored),
                        None => self.derive_first_origin(&message, &failed.error, &command).await?,
                    };
                    let ran = run_with_first_origin(effect, first_origin.as_deref(), &command);
                    return ran.await.map_err(WorkError::from);
                }
            }
            (None, Some(notice)) => {
                let notice_at = self.event.meta.position.offset;
                let journal = &*commands.node.journal;
                writes.append(notice.retry_writes(journal, inbox, notice_at).await?);
            }
            (None, None) => {
                let why = format!(
                    "the message was too large to keep, or has a password; discard it: {}",
                    failed.error
                );
                return Err(WorkError::plain(why));
            }
        }

        let committed = commands.committer.commit_writes(writes, &NO_CONTEXT).await?;
        committed
            .ok_or_else(|| WorkError::plain("the inbox has read on in the partition; discard this"))
    }

    /// Reconstructs the origin that `message` had at its first attempt. This is for dead letters that were stored
    /// without their origin. `error` is the stored error of the message.
    ///
    /// Returns `None` if that origin was random, or belongs to another message with the same id.
    async fn derive_first_origin(
        &self,
        message: &BrokerMessage,
        error: &str,
        command: &EncodedCommand,
    ) -> Result<Option<String>, Fault> {
        if stored_texts::has_foreign_id(error) {
            return Ok(None);
        }

        // The name of the inbox is taken from the event's stream, because the inbox may have been renamed.
        let origin = |name: &str| format!("{OF_MESSAGE}{}/{name}", self.event.meta.stream.key());
        // A message that was stored without its origin had no tenant.
        let key = self.inbox.message_key(message, Some(command), None, &self.handlers.catalog);
        if let Some(key) = key
            && self.inbox.relies_on_ids
        {
            return Ok(Some(origin(key.as_str())));
        }

        // Otherwise the origin is reproducible only for a message from a topic. It derives from the
        // message's partition and offset, and from the number of earlier halts. The stored error begins with that
        // partition and offset.
        if !matches!(self.inbox.source, Source::Topic(_)) {
            return Ok(None);
        }
        let Some((name, partition)) = stored_texts::split_message_name(error) else {
            return Ok(None);
        };
        let journal = &*self.handlers.commands.node.journal;
        match halts_before(journal, self.event, partition).await? {
            0 => Ok(Some(origin(name))),
            halts => Ok(Some(origin(&format!("{name}/{halts}")))),
        }
    }
}

/// Makes one attempt at `command`, with `first_origin` in place of the origin of `effect`.
///
/// The origin of `effect` is used only if there is no first origin, or if another message has already used it.
async fn run_with_first_origin(
    effect: MessageEffect<'_>,
    first_origin: Option<&str>,
    command: &EncodedCommand,
) -> Result<Offset, JoinedError> {
    if let Some(origin) = first_origin {
        let as_first_attempt =
            MessageEffect { origin, key: None, writes: effect.writes.clone(), ..effect };
        match run_unless_rejected(as_first_attempt, command).await {
            Err(JoinedError::Fault(fault)) if fault.code() == IN_USE => {}
            result => return result,
        }
    }
    run_unless_rejected(effect, command).await
}

/// Makes one attempt at `command`. A rejection commits nothing, so that the dead letter stays.
async fn run_unless_rejected(
    effect: MessageEffect<'_>,
    command: &EncodedCommand,
) -> Result<Offset, JoinedError> {
    let rejected = OnceLock::new();
    let refuse = |rejection: String| {
        rejected.get_or_init(|| rejection);
        Err(Fault::new(FaultCode::WrongState, "the handler has rejected a dead letter's message"))
    };
    let ran = effect.run(command, &refuse).await;
    ran.map_err(|error| rejected.get().cloned().map_or(error, JoinedError::Domain))
}

/// How often `partition` had been halted when `event` recorded its failed message. An inbox *halts* a partition that no
/// longer has the messages that the inbox has read.
///
/// Each halt records a numbered notice in the stream of `event`. Earlier notices may be forgotten, but retention keeps
/// those after an open dead letter. So this finds the first halt after `event`, and subtracts one from its number. If
/// there is no such halt, the current count is the answer.
async fn halts_before(
    journal: &dyn Journal,
    event: &RecordedEvent,
    partition: &str,
) -> Result<u32, Fault> {
    let key = Inbox::partition_key_of(&event.meta.stream.key(), partition);
    let halts_so_far =
        read::<PartitionRecord>(journal, &key).await?.map_or(0, |(_, record)| record.halts);
    if halts_so_far == 0 {
        return Ok(0);
    }

    let later_events = journal.stream_after(&event.meta.stream, event.meta.version).await?.events;
    let next_halt = later_events
        .iter()
        .filter_map(|later| FailedMessage::of(later).ok()?.partition)
        .find(|notice| notice.name == partition && notice.retry_from.is_some());
    Ok(next_halt.map_or(halts_so_far, |notice| notice.halts.saturating_sub(1)))
}
