//! Describes an exported or imported event type at run time, so that the code that copies events need not be generic.

use std::panic::{AssertUnwindSafe, catch_unwind};

use catga_vocabulary::{
    EventShape, EventVisitor, RecordedEvent, Stream, StreamEvent, StreamName, StreamPlace,
    panic_message,
};

use crate::base::message_type::MessageType;
use crate::command::releases::EventSchemas;
use crate::command::releases::catalog::Declared;

/// An event type that an application exports or imports.
#[derive(Clone, Copy)]
pub(crate) struct EventType {
    pub(crate) message: MessageType,
    pub(crate) version: u32,
    /// The current name, and then the former ones.
    pub(crate) names: &'static [&'static str],
    /// The category of the streams that contain these events, as the program declares it.
    pub(crate) category: &'static str,
    /// True if a recorded event has this type.
    pub(crate) is: fn(&RecordedEvent) -> bool,
    /// Decodes an event only to see whether that succeeds.
    decode: fn(&RecordedEvent) -> Result<(), String>,
    pub(super) shape: fn() -> EventShape,
    /// Registers the schema and the names of this type with the node.
    pub(crate) declare: fn(&mut EventSchemas, &mut Declared),
}

/// The event types of one export or import, in the order in which the program lists them.
#[derive(Clone, Default)]
pub(crate) struct EventTypes(pub(crate) Vec<EventType>);

impl EventVisitor for EventTypes {
    fn visit<E: StreamEvent>(&mut self, _place: StreamPlace) {
        self.0.push(EventType {
            message: MessageType::of::<E>(),
            version: E::VERSION,
            names: E::NAMES,
            category: E::Stream::CATEGORY,
            is: RecordedEvent::is::<E>,
            decode: |event| event.decode::<E>().map(drop).map_err(|error| error.to_string()),
            shape: EventShape::of::<E>,
            declare: |schemas, declared| {
                schemas.add::<E>();
                declared.add_with_stream::<E>();
            },
        });
    }
}

impl EventTypes {
    /// The current and former names of each type.
    pub(crate) fn names(&self) -> Vec<&'static [&'static str]> {
        self.0.iter().map(|event_type| event_type.names).collect()
    }
}

impl EventType {
    /// The category as it is spelled inside a `StreamName`.
    pub(crate) fn stored_category(&self) -> String {
        StreamName::new(self.category, "").category().to_owned()
    }

    /// All names of this type, separated by spaces. `Read::events` and `ImportRecord::events` list types in this form.
    pub(crate) fn joined_names(&self) -> String {
        self.names.join(" ")
    }

    /// True if one of the space-separated `joined_names` is a current or former name of this type. One shared name is
    /// enough, so a type still matches after a release has renamed it.
    pub(crate) fn has_one_of(&self, joined_names: &str) -> bool {
        joined_names.split(' ').any(|name| self.names.contains(&name))
    }

    /// Fails unless this release can read all of `event` as this type.
    pub(super) fn check(&self, event: &RecordedEvent) -> Result<(), String> {
        if !(self.is)(event) {
            return Err(format!(
                "it is no `{}` of the streams `{}`",
                self.message.name, self.category
            ));
        }
        // Catch panics, since decoding may run an upcast: the program's own code that converts an older version.
        catch_unwind(AssertUnwindSafe(|| (self.decode)(event))).unwrap_or_else(|panic| {
            Err(format!("its upcast panicked: {}", panic_message(&*panic)))
        })?;
        (self.shape)().check_whole(event).map_err(|why| format!("it {why}"))
    }
}
