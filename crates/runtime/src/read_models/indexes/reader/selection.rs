//! What a list selects: a range of the index that orders it, and the filters that narrow it. All values are encoded.

use std::ops::Bound;

use catga_journal::store::{Direction, KeyRange};
use catga_vocabulary::{AFTER_ALL_KEYS, FilterValues};

use crate::read_models::indexes::walk_start::EncodeTime;

/// How many entries one read examines, unless its list has another limit.
const EXAMINED_MAX: u64 = 1_000_000;

/// The entries that a list selects.
#[derive(Clone, Debug)]
pub(crate) struct Selection {
    /// The name of the index method that orders the list. `None` for the order of creation.
    pub(crate) index: Option<&'static str>,
    /// The first parts of the values, which all selected entries share.
    pub(crate) equal: Vec<u8>,
    /// The bounds of what follows those parts. A bound includes or excludes all values that begin with it.
    pub(crate) from: Bound<Vec<u8>>,
    pub(crate) to: Bound<Vec<u8>>,
    /// `None` unless the bounds are times. A query may compute those from the clock, so they may move between pages.
    pub(crate) encode_time: Option<EncodeTime>,
    pub(crate) filters: Vec<Filter>,
    pub(crate) direction: Direction,
    /// How many entries are left out before the first page.
    pub(crate) skip: u64,
    pub(crate) examined_max: u64,
}

/// Keeps the aggregates that have one of some values in an index.
#[derive(Clone, Debug)]
pub(crate) struct Filter {
    /// The name of the index method.
    pub(crate) index: &'static str,
    pub(crate) values: FilterValues,
    pub(crate) kind: FilterKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FilterKind {
    /// Whole values of the index.
    Values,
    /// The first parts of tuples.
    FirstParts,
    /// A word of a search.
    Word,
    /// A range of times, which may move between pages.
    Times,
    /// Such a range in an index of `Reverse<Timestamp>`.
    ReversedTimes,
}

impl Selection {
    /// All entries of the index, in ascending order.
    pub(crate) fn all(index: Option<&'static str>) -> Self {
        Self {
            index,
            equal: Vec::new(),
            from: Bound::Unbounded,
            to: Bound::Unbounded,
            encode_time: None,
            filters: Vec::new(),
            direction: Direction::Ascending,
            skip: 0,
            examined_max: EXAMINED_MAX,
        }
    }

    /// The values that all selected aggregates have, each after the name of its index. A tag may stand for one.
    pub(crate) fn shared_values(&self) -> Vec<(&'static str, Vec<u8>)> {
        let mut shared = Vec::from_iter(self.index.map(|index| (index, self.equal.clone())));
        for filter in &self.filters {
            // A word stands for several spellings, each of which has its own tag.
            if let FilterValues::AnyOf(values) = &filter.values
                && let [value] = values.as_slice()
                && filter.kind != FilterKind::Word
            {
                shared.push((filter.index, value.clone()));
            }
        }
        shared
    }

    pub(super) fn key_range(&self, prefix: Vec<u8>) -> KeyRange {
        let (from, to) = key_bounds(&self.equal, &self.from, &self.to);
        KeyRange { prefix, from, to }
    }
}

impl Filter {
    /// The values whose entries are each in the order of creation; none for a range, or for parts of tuples.
    pub(super) fn whole_values(&self) -> Option<&[Vec<u8>]> {
        match &self.values {
            FilterValues::AnyOf(values) if self.kind != FilterKind::FirstParts => Some(values),
            _ => None,
        }
    }

    /// The least key and the first key beyond it, for each range of passing entries. The ranges ascend.
    pub(super) fn key_bounds(&self) -> Vec<(Vec<u8>, Vec<u8>)> {
        let of_value = |value: &Vec<u8>| key_bounds(value, &Bound::Unbounded, &Bound::Unbounded);
        match &self.values {
            FilterValues::AnyOf(values) => values.iter().map(of_value).collect(),
            FilterValues::Between(from, to) => vec![key_bounds(&[], from, to)],
        }
    }
}

fn key_bounds(equal: &[u8], from: &Bound<Vec<u8>>, to: &Bound<Vec<u8>>) -> (Vec<u8>, Vec<u8>) {
    let before = |value: &[u8]| [equal, value].concat();
    let after = |value: &[u8]| [equal, value, &[AFTER_ALL_KEYS]].concat();
    let from = match from {
        Bound::Included(value) => before(value),
        Bound::Excluded(value) => after(value),
        Bound::Unbounded => before(&[]),
    };
    let to = match to {
        Bound::Included(value) => after(value),
        Bound::Excluded(value) => before(value),
        Bound::Unbounded => after(&[]),
    };
    (from, to)
}

pub(crate) fn reversed(direction: Direction) -> Direction {
    match direction {
        Direction::Ascending => Direction::Descending,
        Direction::Descending => Direction::Ascending,
    }
}
