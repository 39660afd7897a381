//! Converts a stored command, or its recorded reply, to the schema of this build.
//!
//! Suppose that a saga has stored a command of version 1, and the program has since raised the command to version 2.
//! The payload is then *upcast*: decoded with the past schema that the program declares for version 1, and encoded
//! again in the current schema.
//!
//! [`CommandSchemas`] has the schemas of one command and its reply, and also compares a stored command with a new one.
//! It also finds a value that this build would drop, such as a field that a newer release has added.
//! [`payload_schemas`] upcasts either kind of payload.
//!
//! A command from a peer of the same build, or a job with the session of this process, is not compared.

mod payload_schemas;

use bytes::Bytes;
use catga_vocabulary::{DifferenceKind, Fault, FaultCode, Format, Request, Schema, Shape};

pub(crate) use self::payload_schemas::PayloadSchemas;
use super::stored::StoredCommand;
use crate::command::payload_order::{PayloadOrder, tuples_differ};

/// The current and the past schemas of a command and of its reply, without the command's type parameter.
#[derive(Clone, Copy)]
pub(crate) struct CommandSchemas {
    /// The version of the command in this build.
    pub(crate) version: u32,
    /// Computes the *digest* of an encoded payload: a hash that ignores the order of its elements.
    pub(crate) digest: fn(&[u8]) -> u64,
    /// Hashes the order of the elements in an encoded command; `None` if the payload does not decode.
    pub(crate) order: fn(&[u8]) -> Option<PayloadOrder>,
    pub(crate) command: &'static PayloadSchemas,
    pub(crate) reply: &'static PayloadSchemas,
    /// The fields of the command, and those of its past schemas.
    fields: &'static Schema,
    past_fields: &'static [Schema],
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
            fields: const { &Schema::of_command::<M>() },
            past_fields: M::PAST_SCHEMAS,
        }
    }

    /// Checks that this build would drop no value of a command that was encoded as `payload` under `version`. A command
    /// that is run without one of its values does something else: a refund of 500 cents then pays the whole price.
    ///
    /// # Errors
    /// `upgrade-pending`, with the field and the line that retires it.
    pub(crate) fn check_whole(&self, version: u32, payload: &[u8]) -> Result<(), Fault> {
        let name = self.fields.name;
        if version > self.version {
            let message = format!("the stored command `{name}` {}", self.too_new(version));
            return Err(Fault::new(FaultCode::UpgradePending, message));
        }

        let past = self.command.past_that_reads(version, payload);
        let schema = match past {
            None => Some(self.fields),
            // A past schema that the program decodes by hand has no known fields.
            Some(past) => self.past_fields.iter().find(|schema| schema.version == past),
        };
        match schema.and_then(|schema| schema.unread(payload)) {
            None => Ok(()),
            Some(field) => Err(unread_field(name, past, &field)),
        }
    }

    /// The shape of the command, for [`check_shape`](Self::check_shape).
    pub(crate) fn stored_shape(&self) -> Bytes {
        serde_json::to_vec(&self.fields.shape()).unwrap_or_default().into()
    }

    /// As [`check_whole`](Self::check_whole), for a command of which only the `shape` is stored. Any field may have had
    /// a value.
    pub(crate) fn check_shape(&self, version: u32, shape: &[u8]) -> Result<(), Fault> {
        let name = self.fields.name;
        if version > self.version {
            let message = format!("the stored command `{name}` {}", self.too_new(version));
            return Err(Fault::new(FaultCode::UpgradePending, message));
        }
        // The program says by a higher version that the command has changed on purpose.
        if version != self.version {
            return Ok(());
        }
        let Ok(written) = serde_json::from_slice::<Shape>(shape) else { return Ok(()) };
        let differences = self.fields.differences(&written);
        let gone = differences.iter().find(|difference| {
            matches!(difference.kind, DifferenceKind::FieldGone | DifferenceKind::FieldRenamed)
        });
        gone.map_or(Ok(()), |field| Err(unread_field(name, None, &field.path)))
    }

    fn too_new(&self, version: u32) -> String {
        format!("has version {version}, and this release supports versions up to {}", self.version)
    }

    /// Upcasts the payload of a stored command to the current schema.
    pub(crate) fn payload_of(&self, command: &StoredCommand) -> Result<Bytes, String> {
        let StoredCommand { name, schema, payload } = command;
        self.upcast_to_current(self.command, *schema, payload)
            .map_err(|why| format!("the stored command `{name}` {why}"))
    }

    /// Upcasts a reply that was recorded under `version` of the command `name`. If no version was recorded, every
    /// schema is tried, and all that can decode the reply must yield the same value.
    pub(crate) fn reply_of(
        &self,
        name: &str,
        version: Option<u32>,
        reply: &Bytes,
    ) -> Result<Bytes, String> {
        let upcast = match version {
            Some(version) => self.upcast_to_current(self.reply, version, reply),
            None => self.reply.unversioned(&self.reply.past_versions(), reply),
        };
        upcast.map_err(|why| format!("the recorded reply of `{name}` {why}"))
    }

    /// True if the `stored` command equals `other`, which is a payload in the current schema.
    ///
    /// Both must have the same digest, and their elements must be in the same order. `order` picks the hash of
    /// [`PayloadOrder`] that checks this: `tuples` covers the order within tuples and arrays, and `lists` also that
    /// within lists such as a `Vec`.
    ///
    /// # Errors
    /// When `stored` cannot be upcast.
    pub(crate) fn is_same(
        &self,
        stored: &StoredCommand,
        other: &[u8],
        order: fn(PayloadOrder) -> u64,
    ) -> Result<bool, String> {
        let payload = self.payload_of(stored)?;
        let digest = (self.digest)(other);
        let has_digest = |payload: &[u8]| (self.digest)(payload) == digest;
        // The stored payload may lack a field that was added without a new version. Encoding it again fills in the
        // default of that field.
        let is_same_digest = has_digest(&payload)
            || self.command.upcast(None, &payload).is_ok_and(|recoded| has_digest(&recoded));

        let order_of = |payload: &[u8]| (self.order)(payload).map_or(0, order);
        Ok(is_same_digest && !tuples_differ(order_of(&payload), order_of(other)))
    }

    /// Upcasts a command from the past schema `version`, and returns the digest of the result. `None` if no past schema
    /// applies, or if the upcast fails.
    pub(crate) fn upcast_digest(&self, version: u32, payload: &[u8]) -> Option<u64> {
        let upcast = self.command.upcast_stored(version, payload)?.ok()?;
        Some((self.digest)(&upcast))
    }

    /// Upcasts a `payload` that was stored under the version `schema`. `schemas` is either `self.command` or
    /// `self.reply`. The payload stays as it is if no past schema applies.
    fn upcast_to_current(
        &self,
        schemas: &PayloadSchemas,
        schema: u32,
        payload: &Bytes,
    ) -> Result<Bytes, String> {
        if schema > self.version {
            return Err(self.too_new(schema));
        }
        let upcast = schemas.upcast_stored(schema, payload).unwrap_or_else(|| Ok(payload.clone()));
        upcast.map_err(|why| format!("cannot be upcast from version {schema}: {why}"))
    }
}

/// The fault of the command `name`, which has a value in a `field` that this release lacks. `past` is the version of the
/// past schema that would have read the command.
#[cold]
pub(crate) fn unread_field(name: &str, past: Option<u32>, field: &str) -> Fault {
    let attribute = match past {
        None => "its `#[command(…)]`".to_owned(),
        Some(version) => format!("the `#[past(…)]` of its version {version}"),
    };
    let stored_name = field.rsplit('.').next().unwrap_or(field);
    let message = format!(
        "`{name}` has a value in `{field}`, which this release would drop; run a release that has it. If it is \
         renamed, keep its stored name with `#[serde(rename = \"{stored_name}\")]`. If it was removed on purpose, add \
         `retired = [\"{field}\"]` to {attribute}"
    );
    Fault::new(FaultCode::UpgradePending, message)
}

/// The first version of `M` with the current reply schema; zero if that schema has never changed.
pub(crate) fn reply_since<M: Request>() -> u32 {
    current_since(M::VERSION, |past| M::past_reply(past).is_some())
}

/// The version since which the schema is unchanged: one above the newest past schema, or zero if there is no past
/// schema. For example, if `version` is 5 and only 1 and 2 have past schemas, the result is 3.
fn current_since(version: u32, has_past: fn(u32) -> bool) -> u32 {
    let last_past = (1..version).rfind(|past| has_past(*past));
    last_past.map_or(0, |past| past + 1)
}
