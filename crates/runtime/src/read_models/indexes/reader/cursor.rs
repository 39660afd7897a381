//! The cursors of a list.
//!
//! A cursor has these parts, which are [encrypted](CursorCipher) together:
//! 1. a *mark* of four bytes, which is a hash of the list, and whose last two bits also tell the [`Side`];
//! 2. if a filter is a range of times: the clock, and each end of such a filter;
//! 3. if the order is by a range of times: the [`WalkStart`];
//! 4. the place of an entry.

use std::ops::Bound;

use catga_journal::store::{Direction, KeyRange};
use catga_vocabulary::{
    AFTER_ALL_KEYS, CursorCipher, Fault, FilterValues, decode_integer, payload_hash,
};

use super::Source;
use super::selection::{Filter, FilterKind, Selection, reversed};
use crate::read_models::indexes::walk_start::{PRESENT_MS, WalkStart};

/// Which entries a cursor selects, seen from its place in the order of the list.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    After = 0,
    From = 1,
    Before = 2,
    Upto = 3,
}

impl Side {
    const ALL: [Self; 4] = [Self::After, Self::From, Self::Before, Self::Upto];

    pub(super) fn is_backward(self) -> bool {
        matches!(self, Self::Before | Self::Upto)
    }

    /// The side with all other entries.
    pub(super) fn opposite(self) -> Self {
        Self::ALL[3 - self as usize]
    }
}

/// A cursor that belongs to its list.
pub(super) struct Cursor {
    pub(super) side: Side,
    pub(super) place: Vec<u8>,
}

impl Cursor {
    /// Narrows the `range` of a list with this `order`. Returns the direction in which to read from the cursor.
    pub(super) fn narrow(&self, range: &mut KeyRange, order: Direction) -> Direction {
        let direction = if self.side.is_backward() { reversed(order) } else { order };
        let is_ascending = direction == Direction::Ascending;
        let includes_place = matches!(self.side, Side::From | Side::Upto);
        let mut bound = self.place.clone();
        if is_ascending != includes_place {
            bound.push(AFTER_ALL_KEYS);
        }
        if is_ascending {
            range.from = bound.max(std::mem::take(&mut range.from));
        } else {
            range.to = bound.min(std::mem::take(&mut range.to));
        }
        direction
    }
}

/// Writes and reads the cursors of one list.
pub(super) struct Cursors<'a> {
    source: &'a Source,
    selection: &'a Selection,
    range: &'a KeyRange,
    mark: u32,
    cipher: CursorCipher,
    wall_ms: u64,
    /// The ends of the filters by times.
    times: Vec<u64>,
    start: Option<WalkStart>,
}

impl<'a> Cursors<'a> {
    /// `order` describes the journal, the aggregate and the index that orders the list. `range` has its entries.
    pub(super) fn new(
        source: &'a Source,
        selection: &'a Selection,
        range: &'a KeyRange,
        order: String,
        cipher: CursorCipher,
        wall_ms: u64,
    ) -> Self {
        let description = describe(selection, order.into_bytes(), source.tenant.as_deref());
        let mark = payload_hash(&description) as u32;
        let first_end = match selection.direction {
            Direction::Ascending => &range.from,
            Direction::Descending => &range.to,
        };
        let first_end = &first_end[selection.equal.len()..];
        let start = selection.encode_time.map(|encode| WalkStart::new(first_end, encode, wall_ms));
        let times = selection.filters.iter().flat_map(time_ends).flatten().collect();
        Self { source, selection, range, mark, cipher, wall_ms, times, start }
    }

    pub(super) fn write(&self, side: Side, place: &[u8]) -> String {
        let mut cursor = (self.mark ^ side as u32).to_be_bytes().to_vec();
        if !self.times.is_empty() {
            cursor.extend(self.wall_ms.to_be_bytes());
            cursor.extend(self.times.iter().flat_map(|time| time.to_be_bytes()));
        }
        if let Some(start) = &self.start {
            start.write(&mut cursor);
        }
        cursor.extend(place);
        self.cipher.encrypt(cursor)
    }

    pub(super) fn read(&self, text: &str) -> Result<Cursor, Fault> {
        let bytes = self.cipher.decrypt(text.trim()).unwrap_or_default();
        // A cursor beyond the end of the list would hide all of it.
        let is_in_list = |cursor: &Cursor| {
            let is_before_end = match self.selection.direction {
                Direction::Ascending => cursor.place < self.range.to,
                Direction::Descending => cursor.place >= self.range.from,
            };
            is_before_end && cursor.place.starts_with(&self.selection.equal)
        };
        self.parse(&bytes)?.filter(is_in_list).ok_or_else(|| {
            Fault::invalid("the cursor `after` is not from this list; begin with the first page")
        })
    }

    fn parse(&self, bytes: &[u8]) -> Result<Option<Cursor>, Fault> {
        let Some((mark, rest)) = bytes.split_first_chunk() else { return Ok(None) };
        let mark = u32::from_be_bytes(*mark);
        let Some(&side) = Side::ALL.get((mark ^ self.mark) as usize) else { return Ok(None) };
        let Some(rest) = self.after_times(rest) else { return Ok(None) };
        Ok(self.after_start(rest)?.map(|place| Cursor { side, place: place.to_vec() }))
    }

    /// What follows the times of the filters. `None` unless each has stayed, or has moved with the clock.
    fn after_times<'c>(&self, cursor: &'c [u8]) -> Option<&'c [u8]> {
        if self.times.is_empty() {
            return Some(cursor);
        }
        let (then, mut rest) = cursor.split_first_chunk()?;
        let elapsed = self.wall_ms.wrapping_sub(u64::from_be_bytes(*then));
        for &time in &self.times {
            let (earlier, further) = rest.split_first_chunk()?;
            let earlier = u64::from_be_bytes(*earlier);
            if time != earlier && time.abs_diff(earlier.wrapping_add(elapsed)) > PRESENT_MS {
                return None;
            }
            rest = further;
        }
        Some(rest)
    }

    /// What follows the start of the walk. `None` if the range has gained entries before the cursor.
    fn after_start<'c>(&self, cursor: &'c [u8]) -> Result<Option<&'c [u8]>, Fault> {
        let Some(start) = &self.start else { return Ok(Some(cursor)) };
        let Some((earlier, place)) = WalkStart::read(cursor) else { return Ok(None) };
        if earlier.is_present && start.is_present {
            return Ok(Some(place));
        }

        let earlier_end = [self.selection.equal.as_slice(), earlier.key.as_slice()].concat();
        let mut gained = self.range.clone();
        match self.selection.direction {
            Direction::Ascending => gained.to = earlier_end.min(gained.to),
            Direction::Descending => gained.from = earlier_end.max(gained.from),
        }
        let hides_nothing = gained.from >= gained.to || self.source.count(&gained)? == 0;
        Ok(hides_nothing.then_some(place))
    }
}

/// Appends to `description` all that distinguishes this list of `tenant` from other lists in its order.
fn describe(selection: &Selection, mut description: Vec<u8>, tenant: Option<&str>) -> Vec<u8> {
    description.push(u8::from(selection.direction == Direction::Descending));
    let mut add = |part: &[u8]| {
        description.extend((part.len() as u64).to_be_bytes());
        description.extend(part);
    };
    add(tenant.unwrap_or_default().as_bytes());
    add(&selection.equal);
    if selection.encode_time.is_none() {
        let KeyRange { from, to, .. } = selection.key_range(Vec::new());
        add(&from);
        add(&to);
    }
    for filter in &selection.filters {
        add(filter.index.as_bytes());
        match &filter.values {
            FilterValues::AnyOf(values) => {
                add(&(values.len() as u64).to_be_bytes());
                values.iter().for_each(|value| add(value));
            }
            FilterValues::Between(..)
                if matches!(filter.kind, FilterKind::Times | FilterKind::ReversedTimes) =>
            {
                add(&time_ends(filter).map(|end| u8::from(end.is_some())));
            }
            FilterValues::Between(..) => {
                for (from, to) in filter.key_bounds() {
                    add(&from);
                    add(&to);
                }
            }
        }
    }
    description
}

/// The lower and the upper end in milliseconds, if `filter` is a range of times that has them.
fn time_ends(filter: &Filter) -> [Option<u64>; 2] {
    let FilterValues::Between(from, to) = &filter.values else { return [None; 2] };
    let decode = |time: &[u8]| match filter.kind {
        FilterKind::Times => decode_integer(time),
        FilterKind::ReversedTimes => {
            // `Reverse` writes a leading byte, and then the inverted key.
            let key: Vec<u8> = time.iter().skip(1).map(|byte| !byte).collect();
            decode_integer(&key)
        }
        FilterKind::Values | FilterKind::FirstParts | FilterKind::Word => None,
    };
    [from, to].map(|end| match end {
        Bound::Included(time) | Bound::Excluded(time) => decode(time.as_slice())?.try_into().ok(),
        Bound::Unbounded => None,
    })
}
