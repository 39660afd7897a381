//! What the types of an event say about the key of its stream, so that a server can check a path against it.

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
