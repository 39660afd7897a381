//! Decides which streams pass the filters of a list.
//!
//! The [postings](super::postings) of a filter answer without a record, as long as the streams come in the order of
//! their creation. A stream out of that order, and a filter that has no postings, take a read of the stream's record.
//! Most streams need neither, since the [signature](crate::read_models::indexes::signature) in their entry rejects them.

use bytes::Bytes;
use catga_journal::segment::SegmentError;
use catga_journal::store::{Direction, KeyRange, RangeScan};
use catga_vocabulary::{AFTER_ALL_KEYS, Fault};

use super::Source;
use super::postings::{Postings, Rank};
use super::selection::Filter;
use crate::read_models::indexes::layout;
use crate::read_models::indexes::signature::Possible;

/// The filters of one read.
pub(super) struct Sieve<'a> {
    pub(super) source: &'a Source,
    filters: &'a [Filter],
    /// One for each filter by whole values.
    postings: Vec<Postings>,
    /// One for each of those filters too.
    possible: Vec<Possible>,
    /// The postings know nothing of the streams before this rank.
    furthest: Rank,
    direction: Direction,
    /// The entries that pass each filter. Empty until the first record is read.
    passing: Vec<Passing>,
    /// The encoded record of the stream that was examined last, if that took a read of it.
    pub(super) record: Option<Bytes>,
    /// How many entries the read has examined.
    pub(super) examined: u64,
}

/// The entries that pass one filter.
struct Passing {
    index: u8,
    /// See [`Filter::key_bounds`].
    bounds: Vec<(Vec<u8>, Vec<u8>)>,
}

/// What one step through the candidates has found.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Match,
    Miss,
    End,
}

/// An entry of the index that orders a list.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Candidate {
    pub(super) place: Vec<u8>,
    /// Its value, which names the stream. It is only set for a match.
    pub(super) stream: Vec<u8>,
}

impl<'a> Sieve<'a> {
    /// If there are `beginnings`, only their streams can pass.
    pub(super) fn open(
        source: &'a Source,
        filters: &'a [Filter],
        beginnings: Option<&KeyRange>,
        direction: Direction,
    ) -> Result<Self, Fault> {
        let mut postings = Vec::new();
        let mut possible = Vec::new();
        for filter in filters {
            let Some(values) = filter.whole_values() else { continue };
            possible.push(Possible::new(source.number_of(filter.index), values));
            let within = KeyRange {
                prefix: source.prefix_of(filter.index),
                from: beginnings.map_or_else(Vec::new, |range| range.from.clone()),
                to: beginnings.map_or_else(|| vec![AFTER_ALL_KEYS], |range| range.to.clone()),
            };
            postings.push(source.read(Postings::open(
                &source.snapshot,
                &within,
                values,
                direction,
            ))?);
        }
        let furthest = Rank::default();
        Ok(Self {
            source,
            filters,
            postings,
            possible,
            furthest,
            direction,
            passing: Vec::new(),
            record: None,
            examined: 0,
        })
    }

    /// True if all filters keep the `stream` that has an entry with this `key`.
    pub(super) fn admits(&mut self, key: &[u8], stream: &[u8]) -> Result<bool, Fault> {
        self.examined += 1;
        if self.filters.is_empty() {
            return Ok(true);
        }
        if rejects(&self.possible, stream) {
            return Ok(false);
        }
        let rank = Rank::of(key, self.direction);
        if rank < self.furthest {
            return self.admits_record(stream);
        }
        self.furthest = rank;
        let source = self.source;
        if source.read(self.first_possible(rank))? != Some(rank) {
            return Ok(false);
        }
        self.admits_without_postings(stream)
    }

    /// Moves `scan` to its next entry. If it `may_drop`, it also passes entries that their signatures reject.
    pub(super) fn advance(&mut self, scan: &mut RangeScan, may_drop: bool) -> Result<(), Fault> {
        let counted = scan.dropped();
        if may_drop && !self.possible.is_empty() {
            scan.drop_rejected(|stream| rejects(&self.possible, stream));
        }
        self.source.read(scan.advance())?;
        self.examined = self.examined + scan.dropped() - counted;
        Ok(())
    }

    /// Moves the first postings past the streams that their signatures reject, at most to the end of a block. That
    /// costs about as much as one seek, so it belongs to the following [`leap`](Self::leap).
    pub(super) fn pass_rejected(&mut self) -> Result<(), Fault> {
        let is_rejected = |stream: &[u8]| rejects(&self.possible[1..], stream);
        let first = &mut self.postings[0];
        if !is_rejected(first.stream()) {
            return Ok(());
        }
        first.drop_rejected(is_rejected);
        self.source.read(first.advance(&mut self.examined))
    }

    /// Examines the current stream of the first postings, and moves them to the next stream that may pass. So a run of
    /// streams that another filter lacks takes one step.
    pub(super) fn leap(&mut self, candidate: &mut Candidate) -> Result<Step, Fault> {
        let source = self.source;
        let Some(rank) = self.postings[0].rank() else { return Ok(Step::End) };
        let Some(possible) = source.read(self.first_possible(rank))? else { return Ok(Step::End) };
        self.examined += 1;
        let (beginning, length) = rank.beginning(self.direction);
        beginning[..length].clone_into(&mut candidate.place);

        let first = &mut self.postings[0];
        if possible > rank {
            source.read(first.seek(possible, &mut self.examined))?;
            return Ok(Step::Miss);
        }
        first.stream().clone_into(&mut candidate.stream);
        source.read(first.advance(&mut self.examined))?;
        Ok(if self.admits_without_postings(&candidate.stream)? { Step::Match } else { Step::Miss })
    }

    /// True if a filter has no further stream.
    pub(super) fn has_ended(&self) -> bool {
        self.postings.iter().any(|postings| postings.rank().is_none())
    }

    /// Returns `rank` if all postings have it. Otherwise it returns a later rank before which no stream passes, or
    /// none if no further stream does.
    fn first_possible(&mut self, rank: Rank) -> Result<Option<Rank>, SegmentError> {
        for postings in &mut self.postings {
            postings.seek(rank, &mut self.examined)?;
            if postings.rank() != Some(rank) {
                return Ok(postings.rank());
            }
        }
        Ok(Some(rank))
    }

    /// Applies the other filters to a stream that all postings have.
    fn admits_without_postings(&mut self, stream: &[u8]) -> Result<bool, Fault> {
        Ok(self.postings.len() == self.filters.len() || self.admits_record(stream)?)
    }

    fn admits_record(&mut self, stream: &[u8]) -> Result<bool, Fault> {
        let source = self.source;
        if self.passing.is_empty() {
            let passing = |filter: &Filter| Passing {
                index: source.number_of(filter.index),
                bounds: filter.key_bounds(),
            };
            self.passing = self.filters.iter().map(passing).collect();
        }
        let record = source.record(stream)?;
        let entries = layout::entries_in(&record);
        let is_passed = |passing: &Passing| {
            super::entries_of(&entries, passing.index).any(|key| passing.contains(key))
        };
        let is_admitted = self.passing.iter().all(is_passed);
        self.record = Some(record);
        Ok(is_admitted)
    }
}

/// True if the signature in the entry of `stream` shows that a filter rejects it.
#[inline]
fn rejects(possible: &[Possible], stream: &[u8]) -> bool {
    let (signature, _) = layout::split_signature(stream);
    possible.iter().any(|possible| possible.rejects(signature))
}

impl Passing {
    fn contains(&self, key: &[u8]) -> bool {
        let below = self.bounds.partition_point(|(_, to)| to.as_slice() <= key);
        self.bounds.get(below).is_some_and(|(from, _)| from.as_slice() <= key)
    }
}
