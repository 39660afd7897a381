//! A type that reads the payloads of one name and version, without its Rust type.

use super::graph::Node;
use super::value::Value;
use super::walk::{Sight, walk};
use super::{Difference, Shape, differences};
use crate::{Event, Format, Message, Past, Request, Wire};

/// An event, a command, its reply or its rejection, in the current or in a past version.
#[derive(Clone, Copy, Debug)]
pub struct Schema {
    /// The name of the event or of the command.
    pub name: &'static str,
    /// Its version.
    pub version: u32,
    /// The paths of the fields and variants that it drops on purpose.
    pub retired: &'static [&'static str],
    shape: fn() -> Shape,
    decode: fn(&[u8]) -> Option<Value>,
    /// True if it is a past schema, and cannot decode this payload.
    pub(crate) refuses: fn(&[u8]) -> bool,
}

impl Schema {
    /// The current schema of an event.
    pub const fn of_event<E: Event>() -> Self {
        Self::new::<E::Format>(E::NAME, E::VERSION, E::RETIRED, Shape::of_event::<E>)
    }

    /// The current schema of a command.
    pub const fn of_command<C: Request>() -> Self {
        Self::of::<C, C>(C::RETIRED)
    }

    /// That of its reply.
    pub const fn of_reply<C: Request>() -> Self {
        Self::of::<C, C::Reply>(C::RETIRED_REPLY)
    }

    /// That of its rejection.
    pub const fn of_rejection<C: Request>() -> Self {
        Self::of::<C, C::Error>(C::RETIRED_ERROR)
    }

    /// A past schema.
    pub const fn of_past<P: Past>() -> Self {
        Self {
            refuses: |payload| P::Format::decode_stored::<P>(payload).is_err(),
            ..Self::new::<P::Format>(P::NAME, P::VERSION, P::RETIRED, Shape::of_past::<P>)
        }
    }

    const fn of<M: Message, T: Wire>(retired: &'static [&'static str]) -> Self {
        Self::new::<M::Format>(M::NAME, M::VERSION, retired, Shape::of::<M::Format, T>)
    }

    const fn new<F: Format>(
        name: &'static str,
        version: u32,
        retired: &'static [&'static str],
        shape: fn() -> Shape,
    ) -> Self {
        Self { name, version, retired, shape, decode: Value::decode::<F>, refuses: |_| false }
    }

    /// Its shape, which is traced at the first call.
    pub fn shape(&self) -> Shape {
        (self.shape)()
    }

    /// See [`Shape::differences`].
    pub fn differences(&self, written: &Shape) -> Vec<Difference> {
        self.shape().differences(written, self.retired)
    }

    /// See [`Shape::unread`].
    pub fn unread(&self, payload: &[u8]) -> Option<String> {
        self.first_path(payload, &[Sight::Unknown])
    }

    /// As [`unread`](Self::unread), and also the path of a list whose duplicates it would drop.
    pub(crate) fn unread_or_merged(&self, payload: &[u8]) -> Option<String> {
        self.first_path(payload, &[Sight::Unknown, Sight::Merged])
    }

    fn first_path(&self, payload: &[u8], sights: &[Sight]) -> Option<String> {
        let counts = |path: &str| !self.retired.contains(&path);
        self.shape().first_path(&(self.decode)(payload)?, sights, &counts)
    }

    /// True if it is sure to decode no value that was written as `written`.
    pub(crate) fn refuses_all(&self, written: &Shape) -> bool {
        differences::refuses_all(&self.shape().graph, &written.graph)
    }

    /// The variant that `payload` has, if this is an enum that names its variants.
    pub fn variant_of(&self, payload: &[u8]) -> Option<String> {
        let graph = self.shape().graph;
        let Node::Enum(_) = graph.node(graph.root) else { return None };
        let value = (self.decode)(payload)?;
        let sightings = walk(&graph, graph.root, &value);
        let first = sightings.first().filter(|first| first.sight == Sight::Variant)?;
        Some(first.name.to_owned())
    }
}
