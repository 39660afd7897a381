//! Finds the entries of a list in its order, in one of three ways.
//!
//! | the way | when | its cost |
//! |---|---|---|
//! | *gather* the streams of the smallest filter, and sort their entries | that filter has fewer entries than a walk would examine | a record for each match |
//! | *leap* through the postings of the filters | else, in the order of creation | a seek for each run of misses |
//! | *walk* the index that orders the list | else | a step for each entry |
//!
//! All three find the same entries, so the pages of one list may take different ways.

use std::vec;

use bytes::Bytes;
use catga_journal::store::{Direction, KeyRange, RangeScan};
use catga_vocabulary::Fault;

use super::selection::{Filter, Selection};
use super::sieve::{Candidate, Sieve, Step};
use super::{Source, entries_of};
use crate::base::race::yield_now;
use crate::read_models::indexes::layout::{self, CREATED};

/// A long read lets other tasks run after it has examined this many entries.
const ENTRIES_PER_TURN: u64 = 2048;

/// A read stops [dropping](RangeScan::drop_rejected) entries when it may examine only this many more. Dropped entries
/// lie up to a block ahead in each layer, so they could use up the limit before the read has reached them.
const DROP_MARGIN: u64 = 10_000;

/// The part of a list that one read goes through.
pub(super) struct Scope<'a> {
    pub(super) source: &'a Source,
    pub(super) selection: &'a Selection,
    /// The entries of the index that orders the list.
    pub(super) range: KeyRange,
    pub(super) direction: Direction,
    /// How many matches are left out.
    pub(super) skip: u64,
    /// How many further matches the read will probably ask for.
    pub(super) wanted: u64,
    pub(super) examined_max: u64,
}

/// The matches that a read has not asked for yet.
pub(super) struct Matches<'a> {
    way: Way,
    sieve: Sieve<'a>,
    examined_max: u64,
    /// The count of examined entries at which other tasks run next.
    next_turn: u64,
    /// How many matches are still to be left out.
    pub(super) skip: u64,
    /// The entry that was examined last.
    pub(super) current: Candidate,
}

enum Way {
    Gathered(vec::IntoIter<Candidate>),
    Leap,
    Walk(Box<RangeScan>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Found {
    /// See [`Matches::current`].
    Match,
    End,
    /// The read has examined as many entries as it may.
    Limit,
}

impl<'a> Scope<'a> {
    pub(super) async fn matches(&self) -> Result<Matches<'a>, Fault> {
        let Self { source, selection, direction, .. } = *self;
        let filters = selection.filters.as_slice();
        if let Some(gathered) = self.gathered().await? {
            return Ok(gathered);
        }
        if selection.index.is_none() && filters.iter().any(has_postings) {
            let sieve = Sieve::open(source, filters, Some(&self.range), direction)?;
            return Ok(self.by(Way::Leap, sieve, self.skip));
        }
        // Without a filter, the store skips by its counts.
        let skipped = if filters.is_empty() { self.skip } else { 0 };
        let scan = source.read(source.snapshot.scan(self.range.clone(), direction, skipped))?;
        let sieve = Sieve::open(source, filters, None, direction)?;
        Ok(self.by(Way::Walk(Box::new(scan)), sieve, self.skip - skipped))
    }

    /// The matches among the streams of the smallest filter; none if another way is better, or they are too many.
    pub(super) async fn gathered(&self) -> Result<Option<Matches<'a>>, Fault> {
        let Some(smallest) = self.filter_to_gather()? else { return Ok(None) };
        let Some(gathered) = Box::pin(self.gather(smallest)).await? else { return Ok(None) };
        let sieve = Sieve::open(self.source, &[], None, self.direction)?;
        Ok(Some(self.by(Way::Gathered(gathered.into_iter()), sieve, self.skip)))
    }

    fn by(&self, way: Way, sieve: Sieve<'a>, skip: u64) -> Matches<'a> {
        Matches {
            way,
            sieve,
            examined_max: self.examined_max,
            next_turn: ENTRIES_PER_TURN,
            skip,
            current: Candidate::default(),
        }
    }

    /// The smallest filter, if it has fewer entries than a walk would examine among independent filters.
    fn filter_to_gather(&self) -> Result<Option<&'a Filter>, Fault> {
        let Self { source, selection, .. } = *self;
        let filters = &selection.filters;
        // A leap never examines more entries than the smallest postings have.
        let leaps_well = |filter: &Filter| selection.index.is_none() && has_postings(filter);
        if filters.iter().all(leaps_well) {
            return Ok(None);
        }

        let streams = source.count(&Selection::all(None).key_range(source.prefix(CREATED)))?;
        let mut walked = self.skip.saturating_add(self.wanted) as f64;
        let mut smallest = (u64::MAX, &filters[0]);
        for filter in filters {
            let mut entries = 0;
            for range in source.ranges_of(filter) {
                entries += source.count(&range)?;
            }
            walked *= (streams as f64 / entries.max(1) as f64).max(1.0);
            if entries < smallest.0 {
                smallest = (entries, filter);
            }
        }
        let (entries, filter) = smallest;
        let walked = source.count(&self.range)?.min(walked as u64);
        let is_smaller = entries < walked && entries <= self.examined_max;
        Ok((is_smaller && !leaps_well(filter)).then_some(filter))
    }

    /// All matches in their order; none if that takes more entries than the read may examine.
    async fn gather(&self, smallest: &Filter) -> Result<Option<Vec<Candidate>>, Fault> {
        let Self { source, selection, .. } = *self;
        let index = selection.index.map_or(CREATED, |name| source.number_of(name));
        let is_listed =
            |key: &&[u8]| self.range.from.as_slice() <= *key && *key < self.range.to.as_slice();
        let sieve = Sieve::open(source, &selection.filters, None, Direction::Ascending)?;
        let mut streams = self.by(Way::Leap, sieve, 0);

        let mut gathered = Vec::new();
        for range in source.ranges_of(smallest) {
            let scan = source.read(source.snapshot.scan(range, Direction::Ascending, 0))?;
            streams.way = Way::Walk(Box::new(scan));
            loop {
                match streams.next().await? {
                    Found::Match => {}
                    Found::End => break,
                    Found::Limit => return Ok(None),
                }
                let stream = &streams.current.stream;
                let record = streams.record()?;
                for key in entries_of(&layout::entries_in(&record), index).filter(is_listed) {
                    let place = layout::without_version(key).to_vec();
                    gathered.push(Candidate { place, stream: stream.clone() });
                }
                if gathered.len() as u64 > self.examined_max {
                    return Ok(None);
                }
            }
        }
        // A stream with several of the filter's values was found for each.
        gathered.sort_unstable();
        gathered.dedup();
        if self.direction == Direction::Descending {
            gathered.reverse();
        }
        Ok(Some(gathered))
    }
}

fn has_postings(filter: &Filter) -> bool {
    filter.whole_values().is_some()
}

impl Matches<'_> {
    /// Moves to the next match.
    pub(super) async fn next(&mut self) -> Result<Found, Fault> {
        loop {
            if self.sieve.examined >= self.next_turn {
                self.next_turn = self.sieve.examined + ENTRIES_PER_TURN;
                yield_now().await;
            }
            if self.sieve.examined >= self.examined_max && !self.has_ended() {
                return Ok(Found::Limit);
            }
            match self.step()? {
                Step::Match if self.skip == 0 => return Ok(Found::Match),
                Step::Match => self.skip -= 1,
                Step::Miss => {}
                Step::End => return Ok(Found::End),
            }
        }
    }

    /// The encoded record of the current match. The filters may have read it already.
    pub(super) fn record(&self) -> Result<Bytes, Fault> {
        match &self.sieve.record {
            Some(record) => Ok(record.clone()),
            None => self.sieve.source.record(&self.current.stream),
        }
    }

    fn has_ended(&self) -> bool {
        match &self.way {
            Way::Gathered(rest) => rest.as_slice().is_empty(),
            Way::Leap => self.sieve.has_ended(),
            Way::Walk(scan) => scan.key().is_none(),
        }
    }

    fn step(&mut self) -> Result<Step, Fault> {
        self.sieve.record = None;
        let may_drop = self.sieve.examined + DROP_MARGIN < self.examined_max;
        match &mut self.way {
            Way::Gathered(rest) => {
                let Some(candidate) = rest.next() else { return Ok(Step::End) };
                self.current = candidate;
                Ok(Step::Match)
            }
            Way::Leap => {
                if may_drop {
                    self.sieve.pass_rejected()?;
                }
                self.sieve.leap(&mut self.current)
            }
            Way::Walk(scan) => {
                let Some(key) = scan.key() else { return Ok(Step::End) };
                layout::without_version(key).clone_into(&mut self.current.place);
                let is_match = self.sieve.admits(key, scan.value())?;
                if is_match {
                    scan.value().clone_into(&mut self.current.stream);
                }
                self.sieve.advance(scan, may_drop)?;
                Ok(if is_match { Step::Match } else { Step::Miss })
            }
        }
    }
}
