//! Finds the handler of a command by its name, for the commands that a work item runs.
//!
//! A job, a schedule, a saga's step and an inbox have only the name of a command and its encoded payload. The
//! [`Catalog`] says how such a command runs, and whether this build can decode it. This file has the lookups.
//!
//! - [`entry`] declares what the catalog holds for one command.
//! - [`registration`] adds the commands while the node is built, when their Rust types are still known.
//! - [`joined_handler`] is the trait through which an item runs a handler that takes a `Tx`.

mod entry;
mod joined_handler;
mod registration;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::Bytes;
use catga_vocabulary::saga::StepResult;
use catga_vocabulary::{Fault, panic_message};

use self::entry::ReplyFromJson;
pub(crate) use self::entry::{CatalogEntry, Handler, ImportedHandler, PlainAttempt, SagaHandler};
pub(crate) use self::joined_handler::{JoinedError, JoinedHandler, JoinedHandlers};
use super::stored::StoredCommand;
use crate::base::attempt_failure::AttemptFailure;
use crate::base::shard_rule::ShardRule;
use crate::base::stored_texts::{COMPENSATION, QUOTE};
use crate::command::Commands;
use crate::command::releases::Releases;
use crate::command::releases::catalog::AnswerTypes;

/// The result of one attempt at a job or a step.
pub(crate) type AttemptResult = Result<StepResult, AttemptFailure>;

/// All commands that the work items of this node can run, by name.
#[derive(Default)]
pub(crate) struct Catalog {
    entries: BTreeMap<&'static str, CatalogEntry>,
    /// Set on a shard, so that a saga that cannot draw its own ids is reported.
    pub(crate) shard_rule: Option<Arc<dyn ShardRule>>,
    /// Set on a running node, so that a replay reads no event in part.
    pub(crate) releases: Option<Arc<Releases>>,
}

impl Catalog {
    /// The entry of the command `name`. The error text is meant to be stored in the work item's record.
    pub(crate) fn get(&self, name: &str) -> Result<&CatalogEntry, String> {
        self.entries
            .get(name)
            .ok_or_else(|| format!("no service of this node handles the command `{name}`"))
    }

    pub(crate) fn handler(&self, command: &str) -> Option<&Handler> {
        Some(&self.entries.get(command)?.handler)
    }

    pub(crate) fn is_saga(&self, command: &str) -> bool {
        matches!(self.handler(command), Some(Handler::Saga(_)))
    }

    pub(crate) fn is_plain(&self, command: &str) -> bool {
        matches!(self.handler(command), Some(Handler::Plain(_)))
    }

    pub(crate) fn imported(&self, command: &str) -> Option<&ImportedHandler> {
        match self.handler(command)? {
            Handler::Imported(imported) => Some(imported),
            _ => None,
        }
    }

    pub(crate) fn is_sharded(&self, command: &str) -> bool {
        self.entries.get(command).is_some_and(CatalogEntry::is_sharded)
    }

    /// The other application that runs `command`; `None` if this application runs it, or the command is unknown.
    pub(crate) fn callee_of(&self, command: &StoredCommand) -> Option<String> {
        match &self.entries.get(&*command.name)?.sharded {
            Some(sharded) => {
                let payload = self.entry_and_payload(command).ok().map(|(_, payload)| payload);
                (sharded.callee)(payload.as_deref())
            }
            None => Some(self.imported(&command.name)?.application.clone()),
        }
    }

    /// An operator may enter the reply to `command` as JSON. Returns the function that encodes such a reply; `None`
    /// unless another application may run the command.
    pub(crate) fn reply_from_json(&self, command: &str) -> Option<ReplyFromJson> {
        let of_shards =
            self.entries.get(command)?.sharded.as_ref().map(|sharded| sharded.reply_from_json);
        of_shards.or_else(|| Some(self.imported(command)?.reply_from_json))
    }

    /// Checks that a schedule or an inbox may send `command`.
    ///
    /// # Errors
    /// When the command is unknown, or this application is one of the shards that handle it. Every shard has the same
    /// schedules and inboxes, so the command would be sent once for each shard.
    pub(crate) fn check_source_of(&self, command: &str) -> Result<(), String> {
        if self.get(command)?.sharded.is_none() || self.imported(command).is_some() {
            return Ok(());
        }
        Err(format!(
            "several shards could send the same `{command}`; move this to an application that imports the shards"
        ))
    }

    /// The name of the serialization format of `command` and its answers; `None` if this build does not know the
    /// command.
    pub(crate) fn format_of(&self, command: &str) -> Option<&'static str> {
        self.entries.get(command).map(|entry| entry.format)
    }

    /// The name of the format in which `saga` records the results of `saga.run`.
    pub(crate) fn call_format_of(&self, saga: &str) -> Option<&'static str> {
        match &self.entries.get(saga)?.handler {
            Handler::Saga(handler) => Some(handler.call_format),
            _ => None,
        }
    }

    /// The name of the format in which the results of all steps of `saga` are recorded.
    ///
    /// A step may run any command. So the format is known only if `saga.run` and all commands use the same one.
    pub(crate) fn step_format_of(&self, saga: &str) -> Option<&'static str> {
        let format = self.call_format_of(saga)?;
        let is_only_format = self.entries.values().all(|entry| entry.format == format);
        is_only_format.then_some(format)
    }

    /// Converts the payload of `command` to JSON, for an operator.
    pub(crate) fn json_of(&self, command: &StoredCommand) -> serde_json::Value {
        crate::payload_json_in(self.format_of(&command.name), &command.payload)
    }

    /// The entry of `command`, and the payload upcast to the current schema.
    ///
    /// # Errors
    /// When this build cannot run the command: it has no handler, or cannot upcast or decode the payload.
    pub(crate) fn entry_and_payload(
        &self,
        command: &StoredCommand,
    ) -> Result<(&CatalogEntry, Bytes), String> {
        let entry = self.get(&command.name)?;
        // Decoding runs the program's code, whose panic must fail only this work item.
        let checked = catch_unwind(AssertUnwindSafe(|| {
            let payload = entry.schemas.payload_of(command)?;
            (entry.check)(&payload).map(|()| (entry, payload))
        }));
        checked.unwrap_or_else(|panic| {
            Err(format!("decoding `{}` panicked{QUOTE}{}", command.name, panic_message(&*panic)))
        })
    }

    /// Checks that this build would drop no value of `command`, which another release may have stored. It passes if the
    /// command is unknown.
    pub(crate) fn check_whole(&self, command: &StoredCommand) -> Result<(), Fault> {
        let Some(entry) = self.entries.get(&*command.name) else { return Ok(()) };
        entry.schemas.check_whole(command.schema, &command.payload)
    }

    /// Fails if this build cannot run the stored `command`, or would drop one of its values.
    pub(crate) fn check_stored(&self, command: &StoredCommand) -> Result<(), String> {
        self.check_whole(command).map_err(|fault| fault.message().to_owned())?;
        self.entry_and_payload(command).map(drop)
    }

    /// Fails if this build cannot run the stored `command` as a compensation.
    pub(crate) fn check_compensation(&self, command: &StoredCommand) -> Result<(), String> {
        self.check_whole(command).map_err(|fault| fault.message().to_owned())?;
        self.entry_of_compensation(command).map(drop)
    }

    /// The entry of `command`, if this build can run it as a compensation. A saga cannot be a compensation.
    pub(crate) fn entry_of_compensation(
        &self,
        command: &StoredCommand,
    ) -> Result<&CatalogEntry, String> {
        let (entry, _) = self.entry_and_payload(command)?;
        match entry.handler {
            Handler::Saga(_) => Err(format!(
                "the {COMPENSATION}`{}` is a saga; begin it with `tx.send` in another command",
                command.name
            )),
            Handler::Durable | Handler::Plain(_) | Handler::Imported(_) => Ok(entry),
        }
    }

    /// All commands with their handlers, sorted by name.
    pub(crate) fn handlers(&self) -> impl Iterator<Item = (&'static str, &Handler)> {
        self.entries.iter().map(|(name, entry)| (*name, &entry.handler))
    }

    /// The types of the answers to each command.
    pub(crate) fn answer_types(&self) -> impl Iterator<Item = (&'static str, AnswerTypes)> {
        self.entries.iter().map(|(name, entry)| (*name, entry.answer_types))
    }

    /// The names of the commands that are sagas.
    pub(crate) fn sagas(&self) -> impl Iterator<Item = &'static str> {
        let sagas =
            self.entries.iter().filter(|(_, entry)| matches!(entry.handler, Handler::Saga(_)));
        sagas.map(|(name, _)| *name)
    }
}

/// Everything that is needed to run a command from the journal or from a broker.
pub(crate) struct Handlers {
    pub(crate) commands: Arc<Commands>,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) joined: Arc<JoinedHandlers>,
}
