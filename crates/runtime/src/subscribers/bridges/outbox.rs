pub(crate) mod event_set;
pub(crate) mod publishing;
pub(crate) mod target;

use std::fmt;
use std::future::ready;

use catga_broker::{BrokerMessage, Destination};
use catga_core::{FoldError, RecordedEvent, StartFrom, StreamEvent};
use catga_host::BoxFuture;

use super::{EventSet, MapError};
use crate::base::message_type::MessageType;
use crate::command::releases::NameCollisions;
use crate::{People, StartFault};

/// Publishes recorded events to a broker, at least once and in order for each stream.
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
    pub(crate) from: StartFrom,
    pub(super) imported_events: bool,
    pub(super) destination: Box<dyn Destination>,
    pub(super) app: String,
    pub(super) mappings: Vec<EventMapping>,
}

/// Turns the events of one type into messages.
pub(super) struct EventMapping {
    pub(super) name: &'static str,
    /// The current and the former names of the event.
    names: &'static [&'static str],
    message: MessageType,
    declare: fn(&mut NameCollisions),
    pub(super) matches: fn(&RecordedEvent) -> bool,
    pub(super) map: Box<Map>,
}

type Map =
    dyn Fn(&RecordedEvent, BrokerMessage, &People) -> Result<Mapped, FoldError> + Send + Sync;
type Mapped = BoxFuture<'static, Result<BrokerMessage, MapError>>;

impl Outbox {
    /// An outbox without events. The journal stores its cursor under `name`, which no subscriber may have.
    pub fn new(name: &'static str, destination: impl Destination) -> Self {
        let destination = Box::new(destination);
        let app = "catga".to_owned();
        Self {
            name,
            from: StartFrom::Now,
            imported_events: false,
            destination,
            app,
            mappings: Vec::new(),
        }
    }

    /// Publishes each `E` as a CloudEvent with a JSON body. Personal data stays encrypted.
    pub fn event<E: StreamEvent>(self) -> Self {
        self.map(|event: &E, message| Ok(message.set_json(event)?))
    }

    /// As [`event`](Self::event), for each type of a tuple.
    pub fn events<S: EventSet>(self) -> Self {
        S::add_to(self)
    }

    /// Publishes each `E` as `map` writes it. The message has the attributes of a CloudEvent and no body; `map` may
    /// change everything except its id. After an error the event is a dead letter.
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
            message: MessageType::of::<E>(),
            declare: NameCollisions::add_with_stream::<E>,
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
        Self { imported_events: true, ..self }
    }

    /// Sets the application in the attribute `source`, `/APP/CATEGORY`; by default `catga`.
    pub fn app(self, app: impl Into<String>) -> Self {
        Self { app: app.into(), ..self }
    }

    /// The types of its messages.
    pub(crate) fn messages(&self) -> impl Iterator<Item = MessageType> {
        self.mappings.iter().map(|mapping| mapping.message)
    }

    pub(crate) fn declare(&self, name_collisions: &mut NameCollisions) {
        self.mappings.iter().for_each(|mapping| (mapping.declare)(name_collisions));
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

    /// The stored names of its events. The slice is leaked once per node start, since journal filters need `'static`
    /// names.
    pub(crate) fn event_names(&self) -> &'static [&'static str] {
        let mut names = Vec::new();
        self.mappings.iter().for_each(|mapping| names.extend_from_slice(mapping.names));
        names.leak()
    }
}

impl fmt::Debug for Outbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Outbox({} to {})", self.name, self.destination)
    }
}
