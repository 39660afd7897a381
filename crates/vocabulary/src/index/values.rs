//! What an index method may return, and the ranges by which a list selects values.

use std::collections::{BTreeSet, HashSet, VecDeque};
use std::ops::{Bound, Range, RangeBounds, RangeFrom, RangeInclusive, RangeTo, RangeToInclusive};

use super::IndexKey;

/// The result of a method with `#[index]`: one [`IndexKey`], a tuple of up to four [parts](IndexPart), [`Words`](super::Words),
/// or an `Option` or a list of these.
///
/// The aggregate has one entry in the index for each value, and none for `None`.
#[diagnostic::on_unimplemented(
    message = "an index method cannot return `{Self}`",
    note = "return text, a number, `bool`, `Uuid`, `Timestamp` or a type with `#[derive(catga::IndexKey)]`; or a tuple of \
            them; or an `Option`, a list or a set of those",
    note = "a part of a tuple cannot be a list: return a list of tuples",
    note = "personal data cannot be indexed: use a `BlindIndex`"
)]
pub trait IndexValues {
    /// The kinds of the parts of one value, as a nested list such as `(Text, (Timestamp, ()))`.
    type Parts;

    /// Adds each encoded value to `values`.
    #[doc(hidden)]
    fn encode_values(&self, values: &mut Vec<Vec<u8>>);

    /// See [`IndexKey::describe`].
    #[doc(hidden)]
    fn describe_parts(description: &mut String);
}

/// Enough for a typical value, and for what the node appends to it.
const VALUE_CAPACITY: usize = 64;

#[diagnostic::do_not_recommend]
impl<K: IndexKey> IndexValues for K {
    type Parts = (K::Kind, ());

    fn encode_values(&self, values: &mut Vec<Vec<u8>>) {
        let mut value = Vec::with_capacity(VALUE_CAPACITY);
        self.encode_key(&mut value);
        values.push(value);
    }

    fn describe_parts(description: &mut String) {
        K::describe(description);
    }
}

/// A part of a tuple in an index: an [`IndexKey`], or an `Option` of one. `None` is before all values.
pub trait IndexPart {
    /// See [`IndexKey::Kind`].
    type Kind;

    /// See [`IndexKey::encode_key`].
    #[doc(hidden)]
    fn encode_part(&self, key: &mut Vec<u8>);

    /// See [`IndexKey::describe`].
    #[doc(hidden)]
    fn describe_part(description: &mut String);
}

#[diagnostic::do_not_recommend]
impl<K: IndexKey> IndexPart for K {
    type Kind = K::Kind;

    fn encode_part(&self, key: &mut Vec<u8>) {
        self.encode_key(key);
    }

    fn describe_part(description: &mut String) {
        K::describe(description);
    }
}

/// Implements [`IndexPart`] for an `Option`, and for a reference to one.
macro_rules! optional_parts {
    ($($type:ty),*) => {$(
        impl<K: IndexKey> IndexPart for $type {
            type Kind = Option<K::Kind>;

            fn encode_part(&self, key: &mut Vec<u8>) {
                self.is_some().encode_key(key);
                if let Some(value) = self {
                    value.encode_key(key);
                }
            }

            fn describe_part(description: &mut String) {
                description.push('?');
                K::describe(description);
            }
        }
    )*};
}

optional_parts!(Option<K>, &Option<K>);

/// Nests the kinds of the given keys.
macro_rules! parts {
    () => { () };
    ($first:ident $($rest:ident)*) => { ($first::Kind, parts!($($rest)*)) };
}

/// Implements [`IndexValues`] for a tuple, and for a reference to one.
macro_rules! tuple {
    ($($part:ident $field:tt),*) => {
        tuple!(($($part),*); $($part $field),*);
        tuple!(&($($part),*); $($part $field),*);
    };
    ($type:ty; $($part:ident $field:tt),*) => {
        impl<$($part: IndexPart),*> IndexValues for $type {
            type Parts = parts!($($part)*);

            fn encode_values(&self, values: &mut Vec<Vec<u8>>) {
                let mut value = Vec::with_capacity(VALUE_CAPACITY);
                $(self.$field.encode_part(&mut value);)*
                values.push(value);
            }

            fn describe_parts(description: &mut String) {
                $($part::describe_part(description);)*
            }
        }
    };
}

tuple!(A 0, B 1);
tuple!(A 0, B 1, C 2);
tuple!(A 0, B 1, C 2, D 3);

/// Implements [`IndexValues`] for collections of `V`. The brackets have their further generic parameters.
macro_rules! collections {
    ($([$($parameter:tt)*] $type:ty),*) => {$(
        impl<V: IndexValues, $($parameter)*> IndexValues for $type {
            type Parts = V::Parts;

            fn encode_values(&self, values: &mut Vec<Vec<u8>>) {
                self.iter().for_each(|item| V::encode_values(item, values));
            }

            fn describe_parts(description: &mut String) {
                V::describe_parts(description);
            }
        }
    )*};
}

collections!([] Option<V>, [] &Option<V>, [] Vec<V>, [] &Vec<V>, [] &[V], [] &VecDeque<V>);
collections!([const N: usize] [V; N], [const N: usize] &[V; N]);
collections!([] BTreeSet<V>, [] &BTreeSet<V>, [S] HashSet<V, S>, [S] &HashSet<V, S>);

/// A range of the values of an index, such as `from..to`, `..=to`, or a pair of [`Bound`]s.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a range of the values of an index",
    note = "write `from..to`, `from..=to`, `from..` or `..to`; a list of all values needs no range"
)]
pub trait IndexRange {
    /// The type of its ends.
    type Key: IndexKey;

    /// Its lower end and its upper end.
    fn ends(&self) -> (Bound<&Self::Key>, Bound<&Self::Key>);
}

// `RangeBounds<K>` cannot take the place of the trait: for `&from..&to`, the compiler would find two types `K`.
macro_rules! ranges {
    ($($range:ty),*) => {$(
        impl<K: IndexKey> IndexRange for $range {
            type Key = K;

            fn ends(&self) -> (Bound<&K>, Bound<&K>) {
                (self.start_bound(), self.end_bound())
            }
        }
    )*};
}

ranges!(Range<K>, RangeInclusive<K>, RangeFrom<K>, RangeTo<K>, RangeToInclusive<K>);
ranges!((Bound<K>, Bound<K>));
