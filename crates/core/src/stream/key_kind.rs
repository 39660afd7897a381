//! What the types of an event say about the key of its stream, so that a key or a path can be checked.

use std::marker::PhantomData;

use super::{StreamKey, StreamName};
use crate::{Aggregate, EventVisitor, StreamEvent, StreamPlace};

/// Checks whether a stream can have one of the visited events. A key with other parts names a stream that never exists.
pub(crate) struct KeyCheck<'a> {
    stream: &'a StreamName,
    fits: bool,
    /// The fields of the key of the first event that does not fit.
    other: Option<Vec<&'static str>>,
}

impl<'a> KeyCheck<'a> {
    pub(crate) fn of_aggregate<A: Aggregate>(stream: &'a StreamName) -> Result<(), String> {
        let mut check = Self { stream, fits: false, other: None };
        A::visit_events(&mut check);
        check.result()
    }

    pub(crate) fn of_event<E: StreamEvent>(stream: &'a StreamName) -> Result<(), String> {
        let mut check = Self { stream, fits: false, other: None };
        check.visit::<E>(StreamPlace::Any);
        check.result()
    }

    fn result(self) -> Result<(), String> {
        let Some(fields) = self.other.filter(|_| !self.fits) else { return Ok(()) };
        let (stream, fields) = (self.stream, fields.join(", "));
        Err(format!(
            "no event has the stream {stream}; pass the key as ({fields}), or add `past_stream` to an event whose key has changed"
        ))
    }
}

impl EventVisitor for KeyCheck<'_> {
    fn visit<E: StreamEvent>(&mut self, _place: StreamPlace) {
        if self.fits {
            return;
        }
        let fields = E::key_fields();
        let parts = self.stream.as_str().bytes().filter(|byte| *byte == b'/').count();
        let had_other_key = |past: &&[&str]| fields.iter().any(|(name, _)| !past.contains(name));
        self.fits = fields.len() == parts
            || E::PAST_FIELDS.iter().any(had_other_key)
            || E::CATEGORIES.len() > 1
            || fields.is_empty()
            || fields.iter().any(|(_, kind)| *kind == KeyKind::Unknown);
        if !self.fits {
            self.other.get_or_insert_with(|| fields.iter().map(|(name, _)| *name).collect());
        }
    }
}

/// The kind of one field of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyKind {
    /// One part with any text.
    Text,
    /// One part with a decimal number.
    Integer,
    /// One part with a hyphenated UUID in lower case.
    Uuid,
    /// Any number of parts.
    Unknown,
}

/// `KindOf::<T>::get()` is the kind of the key `T`.
///
/// It compiles for any `T` if [`NotAKey`] is in scope, so that a field of a wrong type causes one error and not two.
#[derive(Debug)]
pub struct KindOf<T>(PhantomData<T>);

impl<T: StreamKey> KindOf<T> {
    /// The kind of `T`.
    pub fn get() -> KeyKind {
        T::key_kind()
    }
}

/// Stands in for [`KindOf::get`] if the type is no key.
pub trait NotAKey {
    /// Always unknown.
    fn get() -> KeyKind {
        KeyKind::Unknown
    }
}

impl<T> NotAKey for KindOf<T> {}
