use std::any::{TypeId, type_name};

use serde::de::value::Error;
use serde::de::{Deserializer, Error as _, Visitor};

use crate::{
    Aggregate, Event, EventVisitor, Format, RecordedEvent, Stream, StreamEvent, StreamPlace,
    next_past,
};

/// A type-erased [`Event`], which the runtime compares with recorded events.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct EventShape {
    pub id: TypeId,
    pub name: &'static str,
    pub version: u32,
    /// The category and the Rust type of its stream, if an aggregate folds it.
    pub stream: Option<(&'static str, &'static str)>,
    /// The fields that it reads, with their aliases; empty unless it is a plain struct.
    pub fields: fn() -> &'static [&'static str],
    /// Decodes an event and encodes it again; none if it is another event, or a past schema reads it.
    pub reencode: fn(&RecordedEvent) -> Option<Vec<u8>>,
}

impl EventShape {
    pub fn of<E: Event>() -> Self {
        Self {
            id: TypeId::of::<E>(),
            name: E::NAME,
            version: E::VERSION,
            stream: None,
            fields: || {
                let mut probe = Fields(&[]);
                let _ = E::deserialize(&mut probe);
                probe.0
            },
            reencode: |event| {
                let past = next_past(event.schema, E::VERSION, |it| E::past(&event.name, it));
                if !event.is::<E>() || past.is_some_and(|read| read(&event.payload).is_ok()) {
                    return None;
                }
                let mut bytes = Vec::new();
                E::Format::encode(&event.decode::<E>().ok()?, &mut bytes).ok().map(|()| bytes)
            },
        }
    }

    pub fn folded_by<A: Aggregate>() -> Vec<Self> {
        let mut shapes = Vec::new();
        A::visit_events(&mut shapes);
        shapes
    }
}

impl EventVisitor for Vec<EventShape> {
    fn visit<E: StreamEvent>(&mut self, _place: StreamPlace) {
        let stream = Some((E::Stream::CATEGORY, type_name::<E::Stream>()));
        self.push(EventShape { stream, ..EventShape::of::<E>() });
    }
}

/// Notes the fields that a struct asks for.
struct Fields(&'static [&'static str]);

impl<'de> Deserializer<'de> for &mut Fields {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, _visitor: V) -> Result<V::Value, Error> {
        Err(Error::custom("no value"))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.0 = fields;
        self.deserialize_any(visitor)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}
