//! The indexes of an aggregate, as `#[index]` declares them.
//!
//! - [`key`] encodes one value so that the order of the bytes is that of the values.
//! - [`values`] has what an index method may return: a value, a tuple, none or several.
//! - [`words`] splits texts for a search.
//! - [`filter`] has the values by which an index narrows a list.
//! - [`codec`] encodes the states, which are stored beside the indexes.

mod codec;
mod filter;
mod key;
mod values;
mod words;

use std::any::Any;
use std::marker::PhantomData;

pub use self::codec::{Equality, EqualityOf, NotPartialEq, StateCodec, StoredState};
pub use self::filter::{AnyOf, FilterValues, IndexFilter, encoded_key};
pub use self::key::{
    AFTER_ALL_KEYS, IndexKey, Integer, TEXT_BYTES_MAX, Text, decode_integer, text_prefix,
};
pub use self::values::{IndexPart, IndexRange, IndexValues};
pub use self::words::{Word, Words};

/// Names an index of the aggregate `A`. For the method `customer` with `#[index]`, it is the constant `Order::CUSTOMER`.
///
/// `Parts` lists the kinds of the parts of its values. For `(&str, Timestamp)` it is `(Text, (Timestamp, ()))`.
pub struct Index<A, Parts> {
    name: &'static str,
    of: PhantomData<fn(A, Parts)>,
}

impl<A, Parts> Index<A, Parts> {
    #[doc(hidden)]
    pub const fn named(name: &'static str) -> Self {
        Self { name, of: PhantomData }
    }

    /// The name of the index method.
    pub const fn name(&self) -> &'static str {
        self.name
    }
}

impl<A, Parts> Clone for Index<A, Parts> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<A, Parts> Copy for Index<A, Parts> {}

crate::debug_struct!([A, Parts] Index<A, Parts>, |index| name: index.name);

/// All that a node needs to keep the indexes of one aggregate. `#[aggregate]` generates it.
#[derive(Debug)]
pub struct Indexing {
    /// The name in metrics and findings, such as `order.indexes`.
    pub name: &'static str,
    /// A hash of the source of the folds.
    pub folds_hash: u64,
    /// Encodes the states, which are stored beside the indexes.
    pub codec: StateCodec,
    /// The indexes, in the order of their methods.
    pub methods: &'static [IndexMethod],
}

/// One method with `#[index]`.
#[derive(Debug)]
pub struct IndexMethod {
    /// The name of the method.
    pub name: &'static str,
    /// A hash of its signature and its body.
    pub source_hash: u64,
    /// See [`IndexKey::describe`].
    pub describe: fn(&mut String),
    /// Calls the method of a state, and adds the encoded values to the list.
    pub encode_values: fn(&dyn Any, &mut Vec<Vec<u8>>),
}
