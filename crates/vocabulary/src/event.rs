//! Events as readers get them from the history: metadata and an encoded payload. Also the tags that end a stream, and
//! the files with samples for tests.

mod boundary;
mod file;
mod shape;
mod visitor;

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

pub use self::boundary::Boundary;
pub use self::file::{EventFile, EventSample};
pub use self::shape::{EventIdentity, EventShape};
pub use self::visitor::{EventVisitor, StreamPlace};
use crate::{
    Context, DecodeError, Event, Format, Message, MessageId, Position, StreamName, Tag, Timestamp,
    TraceContext, next_past,
};

/// The tag of an imported event.
#[doc(hidden)]
pub const IMPORTED_TAG: &str = "catga.event/imported";

/// The metadata of a recorded event.
///
/// # Example
/// ```
/// # use catga::prelude::*;
/// # #[derive(Event, Serialize, Deserialize)]
/// # #[event(name = "account.deposited", stream = Account, key = account)]
/// # struct Deposited { account: u64, cents: u64 }
/// # #[derive(Clone, Default)]
/// # struct Account { cents: u64 }
/// # #[aggregate(name = "account")]
/// # impl Account { fn deposited(&mut self, event: &Deposited) { self.cents += event.cents; } }
/// #[derive(Debug, Default, Serialize, Deserialize)]
/// struct LastDeposit(Option<Timestamp>);
///
/// #[projection(name = "last-deposit")]
/// impl LastDeposit {
///     fn deposited(&mut self, _event: &Deposited, meta: &EventMeta) {
///         self.0 = Some(meta.at);
///     }
/// }
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EventMeta {
    /// The position of its effect.
    pub position: Position,
    /// Its index within the effect, from 0.
    pub index: u32,
    /// Its stream.
    pub stream: StreamName,
    /// Its version in the stream, from 1.
    pub version: u64,
    /// The wall time at the node that was called, or the original time of an imported event.
    pub at: Timestamp,
    /// The command that recorded it.
    pub message_id: MessageId,
    /// The correlation id of the command.
    pub correlation: Option<Arc<str>>,
    /// The message that caused the command.
    pub causation: Option<MessageId>,
    /// The authenticated caller of the command.
    pub principal: Option<Arc<str>>,
    /// The tenant of the command.
    pub tenant: Option<Arc<str>>,
    /// The W3C trace context of the command.
    pub trace: Option<TraceContext>,
    /// True if the node has a type that would drop values of such events, so that decoding looks for them.
    #[doc(hidden)]
    pub may_be_unread: bool,
}

impl EventMeta {
    /// Creates metadata, such as for a test.
    pub fn new(position: Position, stream: StreamName, version: u64, at: Timestamp) -> Self {
        Self {
            position,
            index: 0,
            stream,
            version,
            at,
            message_id: MessageId::default(),
            correlation: None,
            causation: None,
            principal: None,
            tenant: None,
            trace: None,
            may_be_unread: false,
        }
    }

    /// The context for messages that this event causes, with the same caller and trace.
    pub fn context(&self) -> Context {
        Context {
            causation: Some(self.message_id),
            correlation: self.correlation.clone(),
            principal: self.principal.clone(),
            tenant: self.tenant.clone(),
            trace: self.trace,
            ..Context::default()
        }
    }
}

/// A recorded event whose payload is not decoded yet.
///
/// # Example
/// ```
/// # use catga::prelude::*;
/// # #[derive(Event, Serialize, Deserialize)]
/// # #[event(name = "account.deposited", stream = Account, key = account)]
/// # struct Deposited { account: u64, cents: u64 }
/// # #[derive(Clone, Default)]
/// # struct Account { cents: u64 }
/// # #[aggregate(name = "account")]
/// # impl Account { fn deposited(&mut self, event: &Deposited) { self.cents += event.cents; } }
/// use catga::{FoldError, RecordedEvent};
///
/// fn deposited_cents(event: &RecordedEvent) -> Result<u64, FoldError> {
///     if event.is::<Deposited>() { Ok(event.decode::<Deposited>()?.cents) } else { Ok(0) }
/// }
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordedEvent {
    /// The event's name.
    pub name: Arc<str>,
    /// The schema version of the payload.
    pub schema: u32,
    /// The payload in the event's format.
    pub payload: Bytes,
    /// Its tags.
    pub tags: Arc<[Tag]>,
    /// The metadata.
    pub meta: EventMeta,
}

impl RecordedEvent {
    /// True if this is an `E`: it has its name or a past schema, and its stream has one of its
    /// [categories](Event::CATEGORIES).
    pub fn is<E: Event>(&self) -> bool {
        self.has_name_of::<E>() && self.is_in(E::CATEGORIES)
    }

    /// True if the event was imported with its original time. Subscribers, outboxes and sagas skip it by default.
    #[inline]
    pub fn is_imported(&self) -> bool {
        self.tags.iter().any(|tag| tag.as_str() == IMPORTED_TAG)
    }

    /// True if its stream has one of `categories`, or there are none.
    #[doc(hidden)]
    #[inline]
    pub fn is_in(&self, categories: &[&str]) -> bool {
        let stream = &self.meta.stream;
        let is_own = |category: &&str| {
            stream.as_str().strip_prefix(*category).is_some_and(|key| key.starts_with('/'))
                || crate::stream::key_text(stream.category()) == *category
        };
        categories.is_empty() || categories.iter().any(is_own)
    }

    /// As [`is`](Self::is), in any stream. It serves readers that have chosen their stream, such as aggregates.
    pub fn has_name_of<E: Event>(&self) -> bool {
        *self.name == *E::NAME || E::past(&self.name, self.schema).is_some()
    }

    /// Decodes the event and upcasts it to the current schema.
    ///
    /// # Errors
    /// When the event has [another name](Self::has_name_of), a newer schema version, or a payload that cannot be
    /// decoded. Also when another release has recorded a value that `E` would drop, and the event is from `node.events()`.
    pub fn decode<E: Event>(&self) -> Result<E, FoldError> {
        if self.meta.may_be_unread {
            self.check_whole(EventShape::of::<E>)?;
        }
        self.decode_known_fields()
    }

    #[cold]
    fn check_whole(&self, reader: fn() -> EventShape) -> Result<(), FoldError> {
        reader().check_whole(self).map_err(|why| FoldError::at(self, format_args!("it {why}")))
    }

    #[inline]
    fn decode_known_fields<E: Event>(&self) -> Result<E, FoldError> {
        crate::Decryption::allow_stored_in(|| self.decode_any_schema())
    }

    #[inline]
    fn decode_any_schema<E: Event>(&self) -> Result<E, FoldError> {
        if let Some(read) = E::past(&self.name, self.schema) {
            return read(&self.payload).map_err(|error| FoldError::unreadable(self, error));
        }
        if E::NAMES.len() > 1
            && let Some(read) =
                next_past(self.schema, E::VERSION, |version| E::past(&self.name, version))
            && let Ok(event) = read(&self.payload)
        {
            return Ok(event);
        }
        if *self.name != *E::NAME {
            return Err(FoldError::other_name(self, E::NAME));
        }
        if self.schema > E::VERSION {
            let reason = DecodeError::new(format_args!(
                "it has schema version {}, and this release supports versions up to {}",
                self.schema,
                E::VERSION
            ));
            return Err(FoldError::unreadable(self, reason));
        }
        <<E as Message>::Format as Format>::decode(&self.payload)
            .map_err(|error| FoldError::unreadable(self, error))
    }
}

/// A recorded event could not be folded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoldError {
    event: String,
    location: String,
    reason: String,
}

impl FoldError {
    /// No method folds events of this name.
    pub fn unknown(event: &RecordedEvent) -> Self {
        Self::at(event, "no method folds events of this name")
    }

    /// The payload cannot be decoded.
    pub fn unreadable(event: &RecordedEvent, error: DecodeError) -> Self {
        Self::at(event, error)
    }

    /// The event cannot be the first of its stream.
    pub fn not_first(name: &str, meta: &EventMeta) -> Self {
        Self {
            event: name.to_owned(),
            location: location(meta),
            reason: "it cannot be the first event of its stream".to_owned(),
        }
    }

    /// The event can only be the first of its stream, but occurs later.
    pub fn not_again(name: &str, meta: &EventMeta) -> Self {
        Self {
            event: name.to_owned(),
            location: location(meta),
            reason: "it can only be the first event of its stream".to_owned(),
        }
    }

    #[cold]
    fn other_name(event: &RecordedEvent, wanted: &str) -> Self {
        let reason = format!(
            "it is no `{wanted}`; test `event.is::<E>()` first, or declare its name and version with `past = …`"
        );
        Self::at(event, reason)
    }

    fn at(event: &RecordedEvent, reason: impl fmt::Display) -> Self {
        Self {
            event: event.name.to_string(),
            location: location(&event.meta),
            reason: reason.to_string(),
        }
    }

    /// The reason alone, without the event and its position.
    pub fn reason(&self) -> &str {
        &self.reason
    }
}

fn location(meta: &EventMeta) -> String {
    format!("version {} of stream {}, position {}", meta.version, meta.stream, meta.position)
}

impl fmt::Display for FoldError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cannot fold event `{}` ({}): {}", self.event, self.location, self.reason)
    }
}

impl std::error::Error for FoldError {}
