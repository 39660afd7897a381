//! A type that reads the payloads of one name and version, without its Rust type.

use super::value::Value;
use super::{Difference, Shape};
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
}

impl Schema {
    /// The current schema of an event.
    pub const fn of_event<E: Event>() -> Self {
        Self::of::<E, E>(E::RETIRED)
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
        Self::new::<P::Format>(P::NAME, P::VERSION, P::RETIRED, Shape::of_past::<P>)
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
        Self { name, version, retired, shape, decode: Value::decode::<F> }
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
        self.shape().unread_in(&(self.decode)(payload)?, self.retired)
    }
}
