//! Runs the message of a dead letter with the ids that its sends and sagas would have had at its first attempt.
//!
//! After a restore the source may deliver that message again, and external systems must then get the same keys.

use catga_broker::{BrokerMessage, Source};
use catga_core::{EncodedCommand, Fault, Offset, RecordedEvent};
use catga_journal::Journal;

use super::partition_record::PartitionRecord;
use crate::base::error_marks;
use crate::command::catalog::JoinedError;
use crate::command::sends::ids::{IN_USE, OF_MESSAGE};
use crate::command::stored::read;
use crate::subscribers::bridges::{FailedMessage, Inbox, MessageEffect};

impl MessageEffect<'_> {
    /// Makes one attempt at the `command` of a failed message with this `origin`. The origin of this effect is used
    /// only if the message has none, or if another message has used that.
    pub(crate) async fn rerun(
        self,
        origin: Option<&str>,
        command: &EncodedCommand,
    ) -> Result<Offset, JoinedError> {
        if let Some(origin) = origin {
            let Self { handlers, context, saga_key, .. } = &self;
            let writes = self.writes.clone();
            let first =
                MessageEffect { handlers, context, origin, key: None, saga_key: *saga_key, writes };
            match first.run(command).await {
                Err(JoinedError::Fault(fault)) if fault.code() == IN_USE => {}
                ran => return ran,
            }
        }
        self.run(command).await
    }

    /// The origin of a message that has failed with `error` in an earlier build, which stored none in `event`.
    pub(crate) async fn derived_origin(
        &self,
        inbox: &Inbox,
        (event, message, error): (&RecordedEvent, &BrokerMessage, &str),
        command: &EncodedCommand,
    ) -> Result<Option<String>, Fault> {
        // The inbox may have had another name.
        let origin = |name: &str| format!("{OF_MESSAGE}{}/{name}", event.meta.stream.key());
        let key = inbox.key_of(message, Some(command), &self.handlers.catalog);
        Ok(match (&key, &inbox.source, error_marks::split_message_name(error)) {
            _ if error_marks::has_foreign_id(error) => None,
            (Some(key), ..) => Some(origin(key.as_str())),
            (None, Source::Topic(_), Some((name, partition))) => {
                match halts_before(&*self.handlers.commands.node.journal, event, partition).await? {
                    0 => Some(origin(name)),
                    halts => Some(origin(&format!("{name}/{halts}"))),
                }
            }
            (None, ..) => None,
        })
    }
}

/// How often `partition` was halted before the failed message `event`. Earlier notices may be forgotten, later ones not.
async fn halts_before(
    journal: &dyn Journal,
    event: &RecordedEvent,
    partition: &str,
) -> Result<u32, Fault> {
    let key = Inbox::partition_key_of(&event.meta.stream.key(), partition);
    let halts = read::<PartitionRecord>(journal, &key).await?.map_or(0, |(_, it)| it.halts);
    if halts == 0 {
        return Ok(0);
    }
    let later = journal.stream_after(&event.meta.stream, event.meta.version).await?.events;
    let mut notices = later.iter().filter_map(|it| FailedMessage::of(it).ok()?.partition);
    let next = notices.find(|it| it.name == partition && it.retry_from.is_some());
    Ok(next.map_or(halts, |it| it.halts.saturating_sub(1)))
}
