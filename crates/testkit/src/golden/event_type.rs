use std::any::{TypeId, type_name};
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};

use catga_core::{Format, RecordedEvent, StreamEvent, encoded, panic_message};

use crate::value::{DecodePayload, Value};

/// A type-erased event type.
#[derive(Clone, Copy)]
pub(super) struct EventType {
    pub(super) id: TypeId,
    /// The name of the type, without its module.
    pub(super) type_name: &'static str,
    /// The event's name.
    pub(super) name: &'static str,
    /// The schema version in which it is written.
    pub(super) version: u32,
    /// True if the type reads this event.
    pub(super) reads: fn(&RecordedEvent) -> bool,
    /// True if a past schema reads events of this name and version.
    pub(super) has_past: fn(&str, u32) -> bool,
    /// Decodes a payload without its type.
    pub(super) decode: DecodePayload,
    /// The digest of a payload.
    pub(super) digest: fn(&[u8]) -> u64,
    /// Encodes a decoded payload in each form of the format.
    pub(super) encode: [Encode; 2],
    reread: fn(&RecordedEvent) -> Result<u64, String>,
}

type Encode = fn(&Value) -> Option<Vec<u8>>;

impl EventType {
    pub(super) fn of<E: StreamEvent>() -> Self {
        Self {
            id: TypeId::of::<E>(),
            type_name: type_name::<E>().rsplit("::").next().unwrap_or_default(),
            name: E::NAME,
            version: E::VERSION,
            reads: RecordedEvent::has_name_of::<E>,
            has_past: |name, version| E::past(name, version).is_some(),
            decode: Value::read::<E::Format>,
            digest: E::Format::digest,
            encode: [encode::<E::Format>, encode_otherwise::<E::Format>],
            reread: reread::<E>,
        }
    }

    /// Decodes the event, upcasts it, and returns the digest of its current encoding.
    ///
    /// # Errors
    /// The reason why it cannot be read.
    pub(super) fn reread(&self, event: &RecordedEvent) -> Result<u64, String> {
        // The program's code that upcasts it may panic.
        let read = catch_unwind(AssertUnwindSafe(|| (self.reread)(event)));
        read.unwrap_or_else(|panic| Err(format!("reading it panics: {}", panic_message(&*panic))))
    }
}

fn reread<E: StreamEvent>(event: &RecordedEvent) -> Result<u64, String> {
    let read: E = event.decode().map_err(|error| error.reason().to_owned())?;
    let encoded = encoded::<E::Format, _>(&read).map_err(|error| error.to_string())?;
    Ok(E::Format::digest(&encoded))
}

fn encode<F: Format>(value: &Value) -> Option<Vec<u8>> {
    let mut payload = Vec::new();
    F::encode(value, &mut payload).ok()?;
    Some(payload)
}

fn encode_otherwise<F: Format>(value: &Value) -> Option<Vec<u8>> {
    let mut payload = Vec::new();
    F::encode_otherwise(value, &mut payload).ok()?.then_some(payload)
}

impl fmt::Debug for EventType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.type_name)
    }
}
