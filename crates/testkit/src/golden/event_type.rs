use std::any::{TypeId, type_name};
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};

use catga_vocabulary::{Format, RecordedEvent, StreamEvent, encoded, panic_message};

use crate::value::{DecodePayload, Value};

/// What the values of a type are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    Event,
    /// A command or a query.
    Message,
    Reply,
    Rejection,
}

impl Part {
    /// The name under which a file keeps this part of the message `name`.
    pub(super) fn name_of(self, name: &str) -> String {
        match self {
            Self::Event | Self::Message => name.to_owned(),
            Self::Reply => format!("{name}.reply"),
            Self::Rejection => format!("{name}.rejection"),
        }
    }
}

/// A type-erased event type, or a part of a contract.
#[derive(Clone, Copy)]
pub(super) struct EventType {
    pub(super) id: TypeId,
    pub(super) part: Part,
    /// The name of the type, without its module.
    pub(super) type_name: &'static str,
    /// The name of the event or the message.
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
    pub(super) reread: Reread,
}

type Reread = fn(&RecordedEvent) -> Result<u64, String>;
type Encode = fn(&Value) -> Option<Vec<u8>>;

impl EventType {
    pub(super) fn of<E: StreamEvent>() -> Self {
        Self {
            id: TypeId::of::<E>(),
            version: E::VERSION,
            reads: RecordedEvent::has_name_of::<E>,
            has_past: |name, version| E::past(name, version).is_some(),
            ..Self::new::<E::Format>(Part::Event, E::NAME, type_name::<E>(), reread::<E>)
        }
    }

    /// A type with one version, which reads no file yet.
    pub(super) fn new<F: Format>(
        part: Part,
        name: &'static str,
        rust_name: &'static str,
        reread: Reread,
    ) -> Self {
        let is_generic = rust_name.contains(['<', '(', '[']);
        Self {
            id: TypeId::of::<()>(),
            part,
            type_name: if is_generic {
                rust_name
            } else {
                rust_name.rsplit("::").next().unwrap_or_default()
            },
            name,
            version: 1,
            reads: |_| false,
            has_past: |_, _| false,
            decode: Value::read::<F>,
            digest: F::digest,
            encode: [encode::<F>, encode_otherwise::<F>],
            reread,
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
