//! What the type of a key says about its parts, so that a key or a path can be checked.

use std::any::TypeId;
use std::marker::PhantomData;

use super::StreamKey;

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

/// The type of one field of a key.
#[derive(Clone, Copy, Debug)]
pub struct KeyType {
    /// How its values are written in the name of a stream.
    pub kind: KeyKind,
    /// The name of the type, for messages.
    pub(super) name: &'static str,
    /// Some if the type has `#[derive(Id)]`. An id that wraps another id has that one's values, and counts as it.
    pub(super) id: Option<TypeId>,
}

impl KeyType {
    pub(super) const UNKNOWN: Self = Self::plain(KeyKind::Unknown, "_");

    pub(super) const fn plain(kind: KeyKind, name: &'static str) -> Self {
        Self { kind, name, id: None }
    }

    /// The type of the id `T`, which wraps this type.
    #[must_use]
    pub fn wrapped_in<T: 'static>(self, name: &'static str) -> Self {
        Self { kind: self.kind, name, id: self.id.or(Some(TypeId::of::<T>())) }
    }
}

/// `KindOf::<T>::get()` describes the key `T`.
///
/// It compiles for any `T` if [`NotAKey`] is in scope, so that a field of a wrong type causes one error and not two.
#[derive(Debug)]
pub struct KindOf<T>(PhantomData<T>);

impl<T: StreamKey> KindOf<T> {
    /// The description of `T`.
    pub fn get() -> KeyType {
        T::key_type()
    }
}

/// Stands in for [`KindOf::get`] if the type is no key.
pub trait NotAKey {
    /// Always unknown.
    fn get() -> KeyType {
        KeyType::UNKNOWN
    }
}

impl<T> NotAKey for KindOf<T> {}
