//! Reads a stored command or its reply in the schema of this build.

mod payload_schemas;

use bytes::Bytes;
use catga_core::{Format, Request};

pub(crate) use self::payload_schemas::PayloadSchemas;
use super::stored::StoredCommand;
use crate::command::payload_order::{PayloadOrder, tuples_differ};

/// The current and the past schemas of a command.
#[derive(Clone, Copy)]
pub(crate) struct CommandSchemas {
    /// The version of the command in this build.
    pub(crate) version: u32,
    pub(crate) digest: fn(&[u8]) -> u64,
    /// None if the payload does not decode.
    pub(crate) order: fn(&[u8]) -> Option<PayloadOrder>,
    pub(crate) command: &'static PayloadSchemas,
    pub(crate) reply: &'static PayloadSchemas,
}

impl CommandSchemas {
    pub(crate) fn of<M: Request>() -> Self {
        let command = const { &PayloadSchemas::of_command::<M>() };
        let reply = const { &PayloadSchemas::of_reply::<M>() };
        Self {
            version: M::VERSION,
            digest: M::Format::digest,
            order: command.order,
            command,
            reply,
        }
    }

    /// The payload of a stored command in the current schema.
    pub(crate) fn payload_of(&self, command: &StoredCommand) -> Result<Bytes, String> {
        let StoredCommand { name, schema, payload } = command;
        self.current(self.command, *schema, payload)
            .map_err(|why| format!("the stored command `{name}` {why}"))
    }

    /// Upcasts a reply that was recorded under `version` of the command `name`.
    pub(crate) fn reply_of(
        &self,
        name: &str,
        version: Option<u32>,
        reply: &Bytes,
    ) -> Result<Bytes, String> {
        match version {
            Some(version) => self.current(self.reply, version, reply),
            None => self.reply.unversioned(&self.reply.past_versions(), reply),
        }
        .map_err(|why| format!("the recorded reply of `{name}` {why}"))
    }

    /// True if `stored` is the command `other` of the current schema, and has the same `order`. Fails if it cannot be
    /// upcast.
    pub(crate) fn is_same(
        &self,
        stored: &StoredCommand,
        other: &[u8],
        order: fn(PayloadOrder) -> u64,
    ) -> Result<bool, String> {
        let payload = self.payload_of(stored)?;
        let digest = (self.digest)(other);
        let has_digest = |payload: &[u8]| (self.digest)(payload) == digest;
        let order = |payload: &[u8]| (self.order)(payload).map_or(0, order);
        Ok((has_digest(&payload)
            || self.command.upcast(None, &payload).is_ok_and(|it| has_digest(&it)))
            && !tuples_differ(order(&payload), order(other)))
    }

    /// Upcasts a command from the past schema `version` and returns its digest; none if the upcast fails.
    pub(crate) fn upcast_digest(&self, version: u32, payload: &[u8]) -> Option<u64> {
        self.command.upcast_stored(version, payload)?.ok().map(|payload| (self.digest)(&payload))
    }

    fn current(
        &self,
        past: &PayloadSchemas,
        schema: u32,
        payload: &Bytes,
    ) -> Result<Bytes, String> {
        if schema > self.version {
            return Err(format!(
                "has version {schema}, and this release supports versions up to {}",
                self.version
            ));
        }
        let upcast = past.upcast_stored(schema, payload).unwrap_or_else(|| Ok(payload.clone()));
        upcast.map_err(|why| format!("cannot be upcast from version {schema}: {why}"))
    }
}

/// The first version of `M` with the current reply schema; zero if that schema has never changed.
pub(crate) fn reply_since<M: Request>() -> u32 {
    current_since(M::VERSION, |past| M::past_reply(past).is_some())
}

fn current_since(version: u32, has_past: fn(u32) -> bool) -> u32 {
    (1..version).rfind(|past| has_past(*past)).map_or(0, |past| past + 1)
}
