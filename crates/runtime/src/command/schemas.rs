//! Reads a stored command or its reply in the schema of this build.

use std::panic::catch_unwind;

use bytes::Bytes;
use catga_core::{Format, ReadPast, Request, Wire, next_past, panic_message, read_back};

use super::stored::StoredCommand;
use crate::command::payload_order::{PayloadOrder, tuple_order, tuples_differ};

/// Encodes a payload of a past schema in the current one; none if the version has no past schema.
type Upcast = fn(u32, &[u8]) -> Option<Result<Bytes, String>>;

/// The current and the past schemas of a command.
#[derive(Clone, Copy)]
pub(crate) struct CommandSchemas {
    /// The version of the command in this build.
    pub(crate) version: u32,
    pub(crate) digest: fn(&[u8]) -> u64,
    /// None if the payload does not decode.
    pub(crate) order: fn(&[u8]) -> Option<PayloadOrder>,
    /// Re-encodes a command, filling in the defaults of missing fields.
    completed: fn(&[u8]) -> Result<Bytes, String>,
    past_command: Upcast,
    past_reply: Upcast,
    unversioned_reply: fn(&Bytes) -> Result<Bytes, String>,
}

impl CommandSchemas {
    pub(crate) fn of<M: Request>() -> Self {
        Self {
            version: M::VERSION,
            digest: M::Format::digest,
            order: |payload| {
                let decoded = catch_unwind(|| {
                    M::Format::decode_stored(payload).map(|it: M| PayloadOrder::of(&it)).ok()
                });
                decoded.ok().flatten()
            },
            completed: |payload| upcast::<M::Format, M>(|it| M::Format::decode_stored(it), payload),
            past_command: |schema, it| upcast_stored::<M, _>(M::past_command, schema, it),
            past_reply: |schema, it| upcast_stored::<M, _>(M::past_reply, schema, it),
            unversioned_reply: unversioned_reply::<M>,
        }
    }

    /// The payload of a stored command in the current schema.
    pub(crate) fn payload_of(&self, command: &StoredCommand) -> Result<Bytes, String> {
        let StoredCommand { name, schema, payload } = command;
        self.current(self.past_command, *schema, payload)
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
            Some(version) => self.current(self.past_reply, version, reply),
            None => (self.unversioned_reply)(reply),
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
        let (payload, digest) = (self.payload_of(stored)?, (self.digest)(other));
        let has_digest = |payload: &[u8]| (self.digest)(payload) == digest;
        let order = |payload: &[u8]| (self.order)(payload).map_or(0, order);
        Ok((has_digest(&payload) || (self.completed)(&payload).is_ok_and(|it| has_digest(&it)))
            && !tuples_differ(order(&payload), order(other)))
    }

    /// Upcasts a command from the past schema `version` and returns its digest; none if the upcast fails.
    pub(crate) fn upcast_digest(&self, version: u32, payload: &[u8]) -> Option<u64> {
        (self.past_command)(version, payload)?.ok().map(|payload| (self.digest)(&payload))
    }

    fn current(&self, past: Upcast, schema: u32, payload: &Bytes) -> Result<Bytes, String> {
        if schema > self.version {
            return Err(format!(
                "has version {schema}, and this release supports versions up to {}",
                self.version
            ));
        }
        let upcast = past(schema, payload).unwrap_or_else(|| Ok(payload.clone()));
        upcast.map_err(|why| format!("cannot be upcast from version {schema}: {why}"))
    }
}

/// Upcasts by the past schema of `version`, or else by the next one, if that decodes the payload.
fn upcast_stored<M: Request, T: Wire>(
    past: impl Fn(u32) -> Option<ReadPast<T>>,
    version: u32,
    payload: &[u8],
) -> Option<Result<Bytes, String>> {
    let next = || next_past(version, M::VERSION, &past).filter(|read| decodes(*read, payload));
    // Zero stands for a version that is not recorded.
    let read = past(version).or_else(|| (version > 0).then(next)?)?;
    Some(upcast::<M::Format, T>(read, payload))
}

/// A panic comes from the conversion, so that schema did decode the payload.
fn decodes<T>(read: ReadPast<T>, payload: &[u8]) -> bool {
    catch_unwind(|| read(payload).is_ok()).unwrap_or(true)
}

/// The first version of `M` with the current reply schema; zero if that schema has never changed.
pub(crate) fn reply_since<M: Request>() -> u32 {
    (1..M::VERSION).rev().find(|past| M::past_reply(*past).is_some()).map_or(0, |past| past + 1)
}

/// Upcasts a reply whose version is not recorded, if all schemas that decode it give the same value.
fn unversioned_reply<M: Request>(reply: &Bytes) -> Result<Bytes, String> {
    unversioned::<M::Format, _>((1..M::VERSION).filter_map(M::past_reply).collect(), reply)
}

/// Upcasts a payload without a version, if the current schema and the past `readers` that decode it agree.
pub(crate) fn unversioned<F: Format, T: Wire>(
    mut readers: Vec<ReadPast<T>>,
    payload: &Bytes,
) -> Result<Bytes, String> {
    if readers.is_empty() {
        return Ok(payload.clone());
    }
    readers.push(F::decode_stored);
    let payload: &[u8] = payload;
    readers.retain(|read| decodes(*read, payload));
    let readings = readers.into_iter().map(|read| upcast::<F, T>(read, payload));
    let readings: Result<Vec<_>, _> = readings.collect();
    let mut readings = readings.map_err(|why| format!("cannot be upcast: {why}"))?;
    readings.dedup_by_key(|reading| {
        let order = F::decode_stored::<T>(reading).map_or(0, |value| tuple_order(&value));
        (F::digest(reading), order)
    });
    match &readings[..] {
        [reading] => Ok(reading.clone()),
        [] => Err("has no version, and no schema decodes it".to_owned()),
        _ => Err("has no version, and several schemas decode it to different values; \
                  give the new schema a shape of its own"
            .to_owned()),
    }
}

pub(crate) fn upcast<F: Format, T: Wire>(
    read: ReadPast<T>,
    payload: &[u8],
) -> Result<Bytes, String> {
    let current = catch_unwind(|| read(payload));
    let current =
        current.map_err(|panic| format!("its conversion panicked: {}", panic_message(&*panic)))?;
    let encoded = read_back::<F, T>(&current.map_err(|error| error.to_string())?);
    encoded
        .map(|read| read.bytes)
        .map_err(|error| error.fault(format_args!("the result")).message().to_owned())
}
