//! An outbox publishes recorded events to a broker. This file has [`Outbox`], with which a program declares the events
//! to publish and their destination.
//!
//! At run time an outbox is a cluster-wide subscriber. One node at a time runs it: that node reads a page of events
//! from the journal, maps each event to a message, and publishes the messages. The cursor passes an event only once the
//! broker has confirmed its message, or once the event is a dead letter or waits behind a dead letter of its stream. So
//! a failover may repeat a message, but loses none.
//!
//! - [`target`] maps one event to its message, and makes the calls to the broker.
//! - [`publishing`] decides which messages may be in flight together. Its `publish_window` moves the cursor in memory
//!   with `Recorder::advance`, and `Recorder::commit` later stores the cursor in the journal.
//! - [`event_set`] lets a program name several event types as a tuple.

pub(super) mod event_set;
pub(crate) mod publishing;
pub(super) mod target;

use std::fmt;
use std::future::ready;

use catga_broker::{BrokerMessage, Destination};
use catga_host::BoxFuture;
use catga_vocabulary::{FoldError, RecordedEvent, StartFrom, StreamEvent};

use super::{EventSet, MapError};
use crate::base::message_type::MessageType;
use crate::command::releases::catalog::Declared;
use crate::{People, StartFault};

/// Publishes recorded events to a broker, at least once and in order for each stream.
///
/// An event waits until the broker has confirmed the earlier events of its stream and of its key. It becomes a dead
/// letter if the broker rejects or returns it, or if it has an infinity or NaN. An outage makes no dead letters.
///
/// Each message is a CloudEvent with these attributes:
///
/// | attribute | value |
/// |---|---|
/// | `id`, `time` | a UUID that is derived from the event; the time of the event |
/// | `type` | the name of the event |
/// | `source` | `/APP/CATEGORY`, such as `/catga/order`; see [`app`](Self::app) |
/// | `subject` | the key of the stream. `/` separates its parts, within which `/` and `%` are percent-encoded |
/// | `streamversion` | the version of the event in its stream, from 1 |
/// | `causationid`, `correlationid` | the id of the command that recorded the event; its correlation id |
/// | `traceparent` | the trace of that command. It is also a plain header, for OpenTelemetry |
///
/// ```
/// # use catga::prelude::*;
/// use catga::bridges::{MemoryBroker, Outbox};
/// # #[derive(Event, Serialize, Deserialize)]
/// # #[event(name = "order.placed", stream = Order, key = id)]
/// # struct Placed { id: u64 }
/// # #[derive(Clone, Default)]
/// # struct Order;
/// # #[aggregate(name = "order")]
/// # impl Order { fn placed(&mut self, _: &Placed) {} }
///
/// let topic = MemoryBroker::new().topic("orders");
/// let builder = Catga::builder().publish(Outbox::new("orders-out", topic).event::<Placed>());
/// ```
#[must_use = "an outbox publishes once it is passed to `Builder::publish`"]
pub struct Outbox {
    pub(crate) name: &'static str,
    /// Where the outbox begins if the journal has no cursor for it yet.
    pub(crate) from: StartFrom,
    publishes_imported: bool,
    destination: Box<dyn Destination>,
    /// The name of the application, for the attribute `source` of each message.
    app: String,
    mappings: Vec<EventMapping>,
}

/// Turns the events of one type into messages.
struct EventMapping {
    /// The current name of the event.
    name: &'static str,
    /// The current and the former names of the event.
    names: &'static [&'static str],
    event_type: MessageType,
    /// Adds the type to the node's list of event types.
    declare: fn(&mut Declared),
    /// True if a recorded event has this type, or is upcast to it.
    matches: fn(&RecordedEvent) -> bool,
    map: Box<MapEvent>,
}

/// Decodes a recorded event, and calls the program's function with the event and a message that has no body yet. The
/// [`FoldError`] means that the event cannot be decoded.
type MapEvent =
    dyn Fn(&RecordedEvent, BrokerMessage, &People) -> Result<MapFuture, FoldError> + Send + Sync;

/// The future of the program's function, which completes the message.
type MapFuture = BoxFuture<'static, Result<BrokerMessage, MapError>>;

impl Outbox {
    /// Creates an outbox that has no events yet. The journal stores its cursor under `name`, so no subscriber may have
    /// the same name.
    pub fn new(name: &'static str, destination: impl Destination) -> Self {
        Self {
            name,
            from: StartFrom::Now,
            publishes_imported: false,
            destination: Box::new(destination),
            app: "catga".to_owned(),
            mappings: Vec::new(),
        }
    }

    /// Publishes each `E` as a CloudEvent with a JSON body. Personal data stays encrypted.
    ///
    /// An event of an earlier version is published in its current schema. A `Personal` field is an object with the id
    /// of the person and the encrypted bytes.
    pub fn event<E: StreamEvent>(self) -> Self {
        self.map(|event: &E, message| Ok(message.set_json(event)?))
    }

    /// As [`event`](Self::event), for each type of a tuple.
    pub fn events<S: EventSet>(self) -> Self {
        S::add_to(self)
    }

    /// Publishes each `E` as the message that `map` writes.
    ///
    /// `map` gets a message with the attributes of a CloudEvent and no body, and may change everything except the id.
    /// If `map` fails, the event becomes a dead letter, unless the error is a retryable fault.
    pub fn map<E: StreamEvent>(
        self,
        map: impl Fn(&E, &mut BrokerMessage) -> Result<(), MapError> + Send + Sync + 'static,
    ) -> Self {
        self.map_personal(move |event: E, mut message, _| {
            ready(map(&event, &mut message).map(|()| message))
        })
    }

    /// As [`map`](Self::map), with `People` to decrypt personal data. Erasing a person does not affect published
    /// messages.
    ///
    /// The mapping fails if it takes more than 15 s.
    pub fn map_personal<E: StreamEvent, F>(
        mut self,
        map: impl Fn(E, BrokerMessage, People) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<BrokerMessage, MapError>> + Send + 'static,
    {
        self.mappings.push(EventMapping {
            name: E::NAME,
            names: E::NAMES,
            event_type: MessageType::of::<E>(),
            declare: Declared::add_with_stream::<E>,
            matches: RecordedEvent::is::<E>,
            map: Box::new(move |event, message, people| {
                Ok(Box::pin(map(event.decode()?, message, people.clone())))
            }),
        });
        self
    }

    /// Starts a new outbox at the first event of the journal. By default it publishes only new events.
    pub fn from_start(self) -> Self {
        Self { from: StartFrom::Start, ..self }
    }

    /// Also publishes [imported](RecordedEvent::is_imported) events.
    pub fn imported_events(self) -> Self {
        Self { publishes_imported: true, ..self }
    }

    /// Sets the `APP` in the attribute `source`, which has the form `/APP/CATEGORY`. The default is `catga`.
    pub fn app(self, app: impl Into<String>) -> Self {
        Self { app: app.into(), ..self }
    }

    /// The types of the events that the outbox publishes.
    pub(crate) fn messages(&self) -> impl Iterator<Item = MessageType> {
        self.mappings.iter().map(|mapping| mapping.event_type)
    }

    /// Adds the outbox's event types to the node's list.
    pub(crate) fn declare(&self, declared: &mut Declared) {
        for mapping in &self.mappings {
            (mapping.declare)(declared);
        }
    }

    /// Adds the configuration errors to `faults`.
    pub(crate) fn check(&self, faults: &mut Vec<StartFault>) {
        let mut reasons = Vec::from_iter(self.destination.check().err());
        if self.mappings.is_empty() {
            reasons.push("it has no events: add some with `.event::<E>()`".to_owned());
        }

        for (index, mapping) in self.mappings.iter().enumerate() {
            if self.mappings[..index].iter().any(|earlier| earlier.name == mapping.name) {
                reasons.push(format!("it has the event `{}` twice: keep one", mapping.name));
            }
        }

        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        if self.app.is_empty() || !self.app.bytes().all(is_plain) {
            reasons
                .push(format!("its app {:?} must be letters, digits, `-`, `_` and `.`", self.app));
        }

        let name = self.name;
        faults.extend(reasons.into_iter().map(|reason| StartFault::Bridge { name, reason }));
    }

    /// All names, current and former, under which the journal may have the outbox's events.
    ///
    /// The slice is leaked, since the filters of the journal need `'static` names. That happens once per node start.
    pub(crate) fn event_names(&self) -> &'static [&'static str] {
        let mut names = Vec::new();
        for mapping in &self.mappings {
            names.extend_from_slice(mapping.names);
        }
        names.leak()
    }
}

impl fmt::Debug for Outbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Outbox({} to {})", self.name, self.destination)
    }
}
