//! [`List`], which selects entries of an index with the types of its values, and returns their aggregates.

use std::any::TypeId;
use std::cmp::Reverse;
use std::marker::PhantomData;
use std::ops::Bound;

use catga_host::BoxFuture;
use catga_vocabulary::page::LIMIT_MAX;
use catga_vocabulary::{
    Aggregate, Fault, FilterValues, Index, IndexFilter, IndexKey, IndexRange, Integer, Page, Paged,
    TEXT_BYTES_MAX, Text, TwoWayPaged, TxRead, Word, Words, encoded_key, text_prefix,
};

use super::{StateSource, typed};
use crate::command::Commands;
use crate::read_models::indexes::AnyState;
use crate::read_models::indexes::reader::selection::{Filter, FilterKind, Selection, reversed};
use crate::read_models::indexes::reader::{ReadLimit, Reader, Summand, sum_overflows};
use crate::read_models::indexes::walk_start::EncodeTime;

/// A page ends once its stored states have this size, since a caller chooses their number.
const PAGE_BYTES_MAX: usize = 16 << 20;

/// The most values of one filter, each of which takes a scan of the store.
const FILTER_VALUES_MAX: usize = 10_000;

/// The most different words of one search. A text without spaces has two for each character.
const SEARCH_WORDS_MAX: usize = 256;

/// Aggregates in the order of an index. Those with equal values are in the order of their creation.
///
/// [`States::by`](super::States::by) returns the list of a whole index. [`is`](Self::is), [`range`](Self::range) and
/// [`prefix`](Self::prefix) narrow it. `Parts` are the parts of the value by which it can still be narrowed.
/// [`States::all`](super::States::all) returns a list in the order of creation. [`filter`](Self::filter) and
/// [`search`](Self::search) narrow any list by further indexes. [`page`](Self::page),
/// [`two_way_page`](Self::two_way_page), [`take`](Self::take), [`first`](Self::first), [`count`](Self::count) and
/// [`sum`](Self::sum) read it.
///
/// An aggregate with several values in the index of the order is listed once for each value that is selected. A filter
/// never repeats an aggregate.
///
/// A read with a filter, and a sum, [examine a limited number](Self::examine_at_most) of entries.
///
/// Each read waits until the indexes have all that this node has applied. It fails with `position-not-reached` while
/// they are being built, and with `projection-quarantined` while they
/// [lack a stream](super::States::even_if_incomplete) that the caller might list.
///
/// A handler with a `Tx` runs again if any aggregate of this type gets an event between its read and its commit.
/// [`Tx::require`](catga_vocabulary::Tx::require) narrows that condition for a list by the value of its tag, and
/// [`States::unguarded`](super::States::unguarded) drops it.
///
/// # Order
/// - Texts are ordered by their bytes in UTF-8, so `Z` is before `a`. To ignore case, index the text in lower case.
/// - Texts that share their first 256 bytes are in the order of their hashes. `is` finds a text of any length.
/// - Integers, times, `Uuid` and `bool` ascend, with `false` first.
/// - Floats ascend. Both zeros are equal, and NaN is last. Select an `f32` by an `f32`, such as `4.7_f32`.
/// - Tuples and types with `#[derive(IndexKey)]` have the order of a derived `Ord`.
/// - A value in a `std::cmp::Reverse` descends, also as one part of a tuple.
///
/// Among equal values, an aggregate takes its place by its creation, and not by the time at which its value has
/// changed. After `begin_again`, it counts as created by that event. After `end`, it is in no list.
///
/// # Example
/// ```
/// # use catga::prelude::*;
/// # use catga::States;
/// # #[derive(Event, Serialize, Deserialize)]
/// # #[event(name = "order.placed", stream = Order, key = id)]
/// # struct Placed { id: u64, customer: String, cents: u32 }
/// # #[derive(Clone, Debug, Serialize, Deserialize)]
/// # struct Order { customer: String, cents: u32 }
/// #[aggregate(name = "order")]
/// impl Order {
///     fn placed(event: &Placed) -> Self {
///         Self { customer: event.customer.clone(), cents: event.cents }
///     }
///
///     #[index]
///     fn spending(&self) -> (&str, u32) {
///         (&self.customer, self.cents)
///     }
/// }
///
/// async fn largest_orders_of_ann(orders: &States<Order>) -> Result<Vec<Order>, Fault> {
///     orders.by(Order::SPENDING).is("ann").range(1_000..).rev().take(3).await
/// }
/// ```
#[must_use = "nothing is read before `page`, `take`, `first`, `count` or `sum`"]
pub struct List<A, Parts> {
    untyped: UntypedList,
    of: PhantomData<fn(Parts) -> A>,
}

/// The part of a [`List`] that is compiled once for all aggregates and indexes.
#[derive(Clone)]
struct UntypedList {
    source: StateSource,
    category: &'static str,
    selection: Selection,
    /// A limit that the values of the list exceed. Each read then fails.
    exceeded: Option<Exceeded>,
}

#[derive(Clone, Copy)]
enum Exceeded {
    /// A prefix or an end of a range is longer than what an index keeps of a text.
    Bound,
    Values,
    Words,
}

impl<A, Part, Rest> List<A, (Part, Rest)> {
    /// Keeps the entries whose value is `value`. For an index of tuples, each call gives the next part, as in
    /// `.is(&shop).is(Status::Open)`.
    pub fn is(mut self, value: impl IndexKey<Kind = Part>) -> List<A, Rest> {
        value.encode_key(&mut self.untyped.selection.equal);
        List { untyped: self.untyped, of: PhantomData }
    }

    /// Keeps the entries whose value, or next part, is in `range`, such as `..cutoff` or `10..=20`.
    pub fn range(mut self, range: impl IndexRange<Key: IndexKey<Kind = Part>>) -> List<A, ()> {
        self.untyped.selection.encode_time = time_encoding(&range);
        let (from, to) = range.ends();
        self.between(from.map(encoded_key), to.map(encoded_key))
    }

    fn between(mut self, from: Bound<Vec<u8>>, to: Bound<Vec<u8>>) -> List<A, ()> {
        self.untyped.check_bounds(&from, &to);
        self.untyped.selection.from = from;
        self.untyped.selection.to = to;
        List { untyped: self.untyped, of: PhantomData }
    }
}

impl<A, Rest> List<A, (Text, Rest)> {
    /// Keeps the entries whose text, or next part, begins with `prefix`. Upper and lower case differ.
    pub fn prefix(mut self, prefix: &str) -> List<A, ()> {
        let mut encoded = Vec::new();
        text_prefix(prefix, &mut encoded);
        if prefix.len() > TEXT_BYTES_MAX {
            self.untyped.exceeded = Some(Exceeded::Bound);
        }
        self.between(Bound::Included(encoded.clone()), Bound::Included(encoded))
    }
}

impl<A, Part, Rest> List<A, (Option<Part>, Rest)> {
    /// Keeps the entries whose next part is `Some`. [`is`](List::is) and [`range`](List::range) then take its value.
    #[allow(clippy::wrong_self_convention, reason = "it narrows the list, as `is` does")]
    pub fn is_some(mut self) -> List<A, (Part, Rest)> {
        true.encode_key(&mut self.untyped.selection.equal);
        List { untyped: self.untyped, of: PhantomData }
    }

    /// Keeps the entries whose next part is `None`.
    #[allow(clippy::wrong_self_convention, reason = "it narrows the list, as `is` does")]
    pub fn is_none(mut self) -> List<A, Rest> {
        false.encode_key(&mut self.untyped.selection.equal);
        List { untyped: self.untyped, of: PhantomData }
    }
}

impl<A, Rest> List<A, (Integer, Rest)> {
    /// Adds up the values, or the next parts, of all entries. It reads no state, so it is much faster than
    /// [`sum`](Self::sum). For an index of `(customer, cents)`, write `.is("ann").sum_values::<u64>()`.
    ///
    /// # Errors
    /// As for [`sum`](Self::sum).
    pub async fn sum_values<N: TryFrom<i128>>(&self) -> Result<N, Fault> {
        let sum = self.untyped.sum(Summand::NextPart).await?;
        N::try_from(sum).ok().ok_or_else(sum_overflows)
    }
}

impl<A: Aggregate, Parts> List<A, Parts> {
    pub(super) fn new(source: StateSource, index: Option<&'static str>) -> Self {
        let selection = Selection::all(index);
        let untyped = UntypedList { source, category: A::CATEGORY, selection, exceeded: None };
        Self { untyped, of: PhantomData }
    }

    /// Keeps the aggregates that have one of `values` in `index`. The order of the list stays.
    ///
    /// | `values` | keeps the aggregates with |
    /// |---|---|
    /// | `Status::Open` | that value |
    /// | [`AnyOf(&authors)`](catga_vocabulary::AnyOf) | any of up to 10,000 values; none if there is no value |
    /// | `100..=500` | a value in that range |
    /// | `Some(…)` of one of these | the same |
    /// | `None` | anything: the list stays as it is |
    ///
    /// For an index of tuples, the values are those of the first part.
    ///
    /// A filter is fastest by whole values, in a list of [`all`](super::States::all). Each entry costs many times more
    /// if the filter is a range, or a part of a tuple.
    pub fn filter<Part, Rest: 'static, F: IndexFilter<Kind = Part>>(
        mut self,
        index: Index<A, (Part, Rest)>,
        values: F,
    ) -> Self {
        if let Some(values) = values.encode_filter() {
            let is_tuple = TypeId::of::<Rest>() != TypeId::of::<()>();
            self.untyped.filter(index.name(), values, is_tuple, F::describe_values);
        }
        self
    }

    /// Keeps the aggregates that have all the words of `text` in `index`, whose method returns [`Words`].
    ///
    /// A blank text leaves the list as it is, as an empty search field should. Any other text without a word, such as
    /// `?`, keeps nothing. A read fails with `invalid-message` if the text has more than 256 different words.
    pub fn search(mut self, index: Index<A, (Word, ())>, text: &str) -> Self {
        self.untyped.search(index.name(), text);
        self
    }

    /// Reverses the order: the greatest value comes first, and of equal values the newest aggregate.
    pub fn rev(mut self) -> Self {
        self.untyped.selection.direction = reversed(self.untyped.selection.direction);
        self
    }

    /// Leaves out the first `entries` of the list, as for numbered pages. Without a filter, the cost hardly grows with
    /// their number. Unlike a cursor, it shifts when entries are added or removed. A [page](Self::page) after a cursor
    /// skips nothing.
    pub fn skip(mut self, entries: u64) -> Self {
        self.untyped.selection.skip = entries;
        self
    }

    /// Lets each sum, and each read with a filter, examine this many `entries` in place of 1,000,000.
    ///
    /// At the limit, a page ends early and has a cursor. Any other read fails with `answer-too-large`. So does a page
    /// that is still skipping, or that is in the order of an index and has found nothing.
    pub fn examine_at_most(mut self, entries: u64) -> Self {
        self.untyped.selection.examined_max = entries.max(1);
        self
    }

    /// Reads the `page` that a query asks for. Its [`next`](Paged::next) is valid on every node, until a restore or a
    /// change of the index method.
    ///
    /// As with [`Page::of`], its limit is 1 to 1,000 aggregates. It also ends once it has 16 MiB, or has
    /// [examined](Self::examine_at_most) too many entries. So only a `next` of `None` means that the list has ended.
    ///
    /// The cursor is encrypted. A client can neither read nor change its value, but its length tells that of the value
    /// to 32 bytes.
    ///
    /// # Errors
    /// `invalid-message` if [`after`](Page::after) is not from this list: its index, tenant, values, range, filters and
    /// direction. A range of times may move between pages, unless it gains entries before the cursor. An end that
    /// follows the present, as in `..now`, may gain new ones. The ends of a filter may move with the clock.
    pub async fn page(&self, page: &Page) -> Result<Paged<A>, Fault> {
        let TwoWayPaged { items, next, .. } = self.two_way_page(page).await?;
        Ok(Paged { items, next })
    }

    /// As [`page`](Self::page), with a cursor for the [`previous`](TwoWayPaged::previous) page too.
    ///
    /// # Errors
    /// As for [`page`](Self::page).
    pub async fn two_way_page(&self, page: &Page) -> Result<TwoWayPaged<A>, Fault> {
        let states = page.limit.clamp(1, LIMIT_MAX);
        let limit = ReadLimit { states, bytes: PAGE_BYTES_MAX, may_end_early: true };
        Ok(self.untyped.read(page.after.as_deref(), limit).await?.map(typed))
    }

    /// Reads the first `count` aggregates, or all if there are fewer. Unlike a [page](Self::page), it has no limit of
    /// its own.
    ///
    /// # Errors
    /// See [`List`].
    pub async fn take(&self, count: usize) -> Result<Vec<A>, Fault> {
        let limit = ReadLimit { states: count, bytes: usize::MAX, may_end_early: false };
        Ok(self.untyped.read(None, limit).await?.map(typed).items)
    }

    /// Reads the first aggregate; none if the list is empty.
    ///
    /// # Errors
    /// See [`List`].
    pub async fn first(&self) -> Result<Option<A>, Fault> {
        Ok(self.take(1).await?.pop())
    }

    /// Counts the entries, also those that [`skip`](Self::skip) leaves out. The cost does not grow with their number
    /// if the list has no filter, or is [`all`](super::States::all) with one filter by one value.
    ///
    /// # Errors
    /// See [`List`].
    pub async fn count(&self) -> Result<u64, Fault> {
        self.untyped.count().await
    }

    /// Adds up an integer of the aggregate of each entry, also of those that [`skip`](Self::skip) leaves out.
    ///
    /// # Errors
    /// `answer-too-large` if the sum does not fit the type of the integer. See also [`List`].
    pub async fn sum<N>(&self, integer: impl Fn(&A) -> N + Sync) -> Result<N, Fault>
    where
        N: TryInto<i128> + TryFrom<i128>,
    {
        let of_state = |state: &AnyState| -> Option<i128> {
            let state = state.downcast_ref().expect("an indexer has the states of its aggregate");
            integer(state).try_into().ok()
        };
        let sum = self.untyped.sum(Summand::OfState(&of_state)).await?;
        N::try_from(sum).ok().ok_or_else(sum_overflows)
    }
}

/// `None` unless the ends of the range are a `Timestamp`. The description of a key is the same for a reference to it,
/// and begins with `-` if its order is reversed.
fn time_encoding<R: IndexRange>(_range: &R) -> Option<EncodeTime> {
    let mut description = String::new();
    R::Key::describe(&mut description);
    let encode: EncodeTime = match description.as_str() {
        "Timestamp;" => |time| encoded_key(&time),
        "-Timestamp;" => |time| encoded_key(&Reverse(time)),
        _ => return None,
    };
    Some(encode)
}

impl UntypedList {
    fn check_bounds(&mut self, from: &Bound<Vec<u8>>, to: &Bound<Vec<u8>>) {
        for end in [from, to] {
            // An encoded text has one byte more than the text.
            if let Bound::Included(value) | Bound::Excluded(value) = end
                && value.len() > TEXT_BYTES_MAX + 1
            {
                self.exceeded = Some(Exceeded::Bound);
            }
        }
    }

    fn filter(
        &mut self,
        index: &'static str,
        values: FilterValues,
        is_tuple: bool,
        describe: fn(&mut String),
    ) {
        let mut kind = if is_tuple { FilterKind::FirstParts } else { FilterKind::Values };
        match &values {
            FilterValues::AnyOf(values) if values.len() > FILTER_VALUES_MAX => {
                self.exceeded = Some(Exceeded::Values);
            }
            FilterValues::AnyOf(_) => {}
            FilterValues::Between(from, to) => {
                self.check_bounds(from, to);
                let mut description = String::new();
                describe(&mut description);
                kind = match description.as_str() {
                    "Timestamp;" => FilterKind::Times,
                    "-Timestamp;" => FilterKind::ReversedTimes,
                    _ => kind,
                };
            }
        }
        self.selection.filters.push(Filter { index, values, kind });
    }

    fn search(&mut self, index: &'static str, text: &str) {
        if text.trim().is_empty() {
            return;
        }
        let any_of =
            |words| Filter { index, values: FilterValues::AnyOf(words), kind: FilterKind::Word };
        let words = Words::of(text).into_encoded();
        let filters = &mut self.selection.filters;
        match words.len() {
            0 => filters.push(any_of(Vec::new())),
            1..=SEARCH_WORDS_MAX => {
                filters.extend(words.into_iter().map(|word| any_of(vec![word])))
            }
            _ => self.exceeded = Some(Exceeded::Words),
        }
    }

    fn count(&self) -> BoxFuture<'_, Result<u64, Fault>> {
        Box::pin(async { self.reader(self.source.node.get()?.commands()).await?.count().await })
    }

    fn sum<'a>(&'a self, summand: Summand<'a>) -> BoxFuture<'a, Result<i128, Fault>> {
        Box::pin(async move {
            let running = self.source.node.get()?;
            let commands = running.commands();
            self.reader(commands).await?.sum(&commands.node, summand).await
        })
    }

    fn read<'a>(
        &'a self,
        after: Option<&'a str>,
        limit: ReadLimit,
    ) -> BoxFuture<'a, Result<TwoWayPaged<AnyState>, Fault>> {
        // A form sends an empty text for the first page.
        let after = after.filter(|cursor| !cursor.is_empty());
        Box::pin(async move {
            let running = self.source.node.get()?;
            let commands = running.commands();
            self.reader(commands).await?.page(commands, after, limit).await
        })
    }

    async fn reader(&self, commands: &Commands) -> Result<Reader<'_>, Fault> {
        let category = self.category;
        if let Some(exceeded) = self.exceeded {
            return Err(exceeded.fault());
        }
        let Some(indexer) = &self.source.declared.indexer else {
            return Err(Fault::internal(format!(
                "this node does not keep the indexes of `{category}`; declare the aggregate with `.aggregate::<…>()` \
                 on the builder, or give a service its `states()`"
            )));
        };
        let caller = self.source.begin_read(&commands.node).await?;
        if let Some(view) = self.source.declared.view
            && caller.needs_guard
        {
            // The reader waits until the indexes have all that the node has applied.
            let offset = commands.node.journal.applied().get();
            let equal = self.selection.shared_values();
            let _entered = self.source.link.enter();
            TxRead::List { view, offset, equal }.note();
        }
        indexer.reader(commands, &self.selection, &caller).await
    }
}

impl Exceeded {
    #[cold]
    fn fault(self) -> Fault {
        Fault::invalid(match self {
            Self::Bound => {
                format!("a prefix or an end of a range has at most {TEXT_BYTES_MAX} bytes")
            }
            Self::Values => format!("a filter has at most {FILTER_VALUES_MAX} values"),
            Self::Words => format!("a search has at most {SEARCH_WORDS_MAX} different words"),
        })
    }
}

impl<A, Parts> Clone for List<A, Parts> {
    fn clone(&self) -> Self {
        Self { untyped: self.untyped.clone(), of: PhantomData }
    }
}

catga_vocabulary::debug_struct!([A, Parts] List<A, Parts>, |list| index: list.untyped.selection.index);
