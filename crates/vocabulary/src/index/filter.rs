//! The values by which an index narrows a list that is in another order.

use std::ops::{Bound, Range, RangeFrom, RangeInclusive, RangeTo, RangeToInclusive};

use super::{IndexKey, IndexRange};

/// Several values of a filter. An aggregate passes if it has any of them, so none passes an empty collection.
///
/// # Example
/// ```
/// # use catga::prelude::*;
/// use catga::{AnyOf, States};
/// # #[derive(Event, Serialize, Deserialize)]
/// # #[event(name = "post.written", stream = Post, key = id)]
/// # struct Written { id: u64, author: String }
/// # #[derive(Clone, Debug, Serialize, Deserialize)]
/// # struct Post { author: String }
/// # #[aggregate(name = "post")]
/// # impl Post {
/// #     fn written(event: &Written) -> Self { Self { author: event.author.clone() } }
/// #     #[index]
/// #     fn author(&self) -> &str { &self.author }
/// # }
///
/// async fn feed(posts: &States<Post>, followed: &[String]) -> Result<Vec<Post>, Fault> {
///     posts.all().filter(Post::AUTHOR, AnyOf(followed)).rev().take(20).await
/// }
/// ```
#[derive(Clone, Copy, Debug)]
pub struct AnyOf<Values>(pub Values);

/// What `List::filter` takes: a value, [`AnyOf`] several values, a range, or an `Option` of one of these.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot filter a list",
    note = "pass a value, a range, `catga::AnyOf(values)` for several values, or an `Option` of one of these"
)]
pub trait IndexFilter {
    /// The [kind](IndexKey::Kind) of its values.
    type Kind;

    /// Encodes the values; none if the filter is absent.
    #[doc(hidden)]
    fn encode_filter(self) -> Option<FilterValues>;

    /// See [`IndexKey::describe`].
    #[doc(hidden)]
    fn describe_values(description: &mut String);
}

/// The encoded values that pass a filter.
#[derive(Clone, Debug)]
pub enum FilterValues {
    /// These values, in ascending order and without duplicates.
    AnyOf(Vec<Vec<u8>>),
    /// The values between a lower end and an upper end.
    Between(Bound<Vec<u8>>, Bound<Vec<u8>>),
}

/// Encodes one value of an index.
pub fn encoded_key(value: &impl IndexKey) -> Vec<u8> {
    let mut key = Vec::new();
    value.encode_key(&mut key);
    key
}

#[diagnostic::do_not_recommend]
impl<K: IndexKey> IndexFilter for K {
    type Kind = K::Kind;

    fn encode_filter(self) -> Option<FilterValues> {
        Some(FilterValues::AnyOf(vec![encoded_key(&self)]))
    }

    fn describe_values(description: &mut String) {
        K::describe(description);
    }
}

impl<Values: IntoIterator<Item: IndexKey>> IndexFilter for AnyOf<Values> {
    type Kind = <Values::Item as IndexKey>::Kind;

    fn encode_filter(self) -> Option<FilterValues> {
        let mut values: Vec<_> = self.0.into_iter().map(|value| encoded_key(&value)).collect();
        values.sort_unstable();
        values.dedup();
        Some(FilterValues::AnyOf(values))
    }

    fn describe_values(description: &mut String) {
        <Values::Item as IndexKey>::describe(description);
    }
}

impl<F: IndexFilter> IndexFilter for Option<F> {
    type Kind = F::Kind;

    fn encode_filter(self) -> Option<FilterValues> {
        self?.encode_filter()
    }

    fn describe_values(description: &mut String) {
        F::describe_values(description);
    }
}

impl<K: IndexKey> IndexFilter for &Option<K> {
    type Kind = K::Kind;

    fn encode_filter(self) -> Option<FilterValues> {
        self.as_ref().encode_filter()
    }

    fn describe_values(description: &mut String) {
        K::describe(description);
    }
}

macro_rules! ranges {
    ($($range:ty),*) => {$(
        impl<K: IndexKey> IndexFilter for $range {
            type Kind = K::Kind;

            fn encode_filter(self) -> Option<FilterValues> {
                let (from, to) = IndexRange::ends(&self);
                Some(FilterValues::Between(from.map(encoded_key), to.map(encoded_key)))
            }

            fn describe_values(description: &mut String) {
                K::describe(description);
            }
        }
    )*};
}

ranges!(Range<K>, RangeInclusive<K>, RangeFrom<K>, RangeTo<K>, RangeToInclusive<K>);
ranges!((Bound<K>, Bound<K>));
