//! Lists the names of streams in order, from all layers of the heads.
//!
//! The index is sorted. A memtable is not, since only operators list streams and each commit would pay for the order.
//! So a list walks each memtable once, without the lock of the state. The head of a stream is never deleted, so the
//! layers are simply united.

use std::ops::ControlFlow;

use catga_engine::NameList;
use catga_vocabulary::StreamName;

use super::format::{STREAM, key};
use super::{Heads, OlderLayers, stream_head};
use crate::StreamPattern;
use crate::storage::index::Index;
use crate::storage::segment::SegmentError;

/// How many names a visit reads from each table of the index at once.
const VISITED_AT_ONCE: usize = 1024;

/// The streams of all layers at one moment.
pub(crate) struct StreamLayers {
    active: NameList,
    older: Option<OlderLayers>,
}

impl Heads {
    /// Copies only the newest names, so the caller holds the lock only briefly.
    pub(crate) fn stream_layers(&self) -> StreamLayers {
        StreamLayers {
            active: self.memtable.state.stream_names().clone(),
            older: self.older.clone(),
        }
    }
}

impl StreamLayers {
    /// The first `limit` names that match `pattern`.
    pub(crate) fn names(
        self,
        pattern: &StreamPattern<'_>,
        limit: usize,
    ) -> Result<Vec<StreamName>, SegmentError> {
        let mut first = FirstNames::new(limit);
        first.add_memory(&self.active, pattern);
        if let Some(older) = &self.older {
            for memtable in older.newest_first() {
                first.add_memory(memtable.state.stream_names(), pattern);
            }
            first.add_index(&older.index, pattern)?;
        }
        Ok(first.names)
    }

    /// Calls `visit` with each name that begins with `prefix`, until it breaks. A name in several layers repeats.
    pub(crate) fn visit(
        self,
        prefix: &str,
        visit: &mut dyn FnMut(&str) -> ControlFlow<()>,
    ) -> Result<(), SegmentError> {
        let mut breaks_in = |names: &NameList| {
            names.iter().any(|name| name.starts_with(prefix) && visit(name).is_break())
        };
        if breaks_in(&self.active) {
            return Ok(());
        }
        let Some(older) = &self.older else { return Ok(()) };
        if older.newest_first().any(|memtable| breaks_in(memtable.state.stream_names())) {
            return Ok(());
        }

        let index = &older.index;
        let prefix = key(STREAM, prefix);
        let mut from = Some(prefix.to_vec());
        while let Some(first) = from.take() {
            let ranges = index.ranges(&prefix, &first, VISITED_AT_ONCE)?;
            // The next round begins at the first name that any table has left unread, and visits all from there.
            from = ranges.iter().filter_map(|range| range.unread.as_deref()).min().map(Vec::from);
            for (key, _head) in ranges.iter().flat_map(|range| &range.changes) {
                if from.as_deref().is_some_and(|next| **key >= *next) {
                    continue;
                }
                let name = str::from_utf8(&key[1..]);
                if visit(name.map_err(|_| index.foreign("invalid stream name"))?).is_break() {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}

/// Keeps the first of the names that it is given, in order.
struct FirstNames {
    limit: usize,
    names: Vec<StreamName>,
}

impl FirstNames {
    fn new(limit: usize) -> Self {
        Self { limit, names: Vec::new() }
    }

    fn add_memory(&mut self, names: &NameList, pattern: &StreamPattern<'_>) {
        for name in names.iter() {
            if pattern.matches(name) {
                self.add(name);
            }
        }
    }

    fn add_index(
        &mut self,
        index: &Index,
        pattern: &StreamPattern<'_>,
    ) -> Result<(), SegmentError> {
        let first_parts = match pattern.first {
            Some(first) => vec![first.to_owned()],
            None => first_parts(index, pattern.prefix)?,
        };
        for first in &first_parts {
            for second in pattern.seconds {
                let mut prefix = [pattern.prefix, first, "/", second].concat();
                if pattern.is_whole {
                    if stream_head(index, &StreamName::from_stored(prefix.as_str()))?.is_some() {
                        self.add(&prefix);
                    }
                    prefix.push('/');
                }
                self.add_range(index, &prefix, &prefix)?;
            }
        }
        Ok(())
    }

    /// Adds the names that begin with `prefix` and are not below `from`.
    fn add_range(&mut self, index: &Index, prefix: &str, from: &str) -> Result<(), SegmentError> {
        let prefix = key(STREAM, prefix);
        let mut from = Some(key(STREAM, from).to_vec());
        while let Some(first) = from.take() {
            for range in index.ranges(&prefix, &first, self.limit)? {
                // A table stops short of the limit if the names are very long. The next round reads on from there.
                if range.changes.len() < self.limit {
                    from = from.into_iter().chain(range.unread.map(Vec::from)).min();
                }
                for (key, _) in range.changes {
                    let name = str::from_utf8(&key[1..]);
                    self.add(name.map_err(|_| index.foreign("invalid stream name"))?);
                }
            }
        }
        Ok(())
    }

    fn add(&mut self, name: &str) {
        let is_full = self.names.len() == self.limit;
        if is_full && self.names.last().is_none_or(|last| last.as_str() <= name) {
            return;
        }
        if let Err(place) = self.names.binary_search_by(|known| known.as_str().cmp(name)) {
            self.names.insert(place, StreamName::from_stored(name));
            self.names.truncate(self.limit);
        }
    }
}

/// The different parts that follow `prefix` in the names of `index`. Each takes one short read.
fn first_parts(index: &Index, prefix: &str) -> Result<Vec<String>, SegmentError> {
    let mut parts = Vec::new();
    let mut from = prefix.to_owned();
    loop {
        let mut next = FirstNames::new(1);
        next.add_range(index, prefix, &from)?;
        let Some(name) = next.names.first() else { return Ok(parts) };
        if let Some((part, _)) = name.as_str()[prefix.len()..].split_once('/') {
            parts.push(part.to_owned());
            // `PlaceOrder0` sorts after every `PlaceOrder/…`, since `0` follows `/` in ASCII.
            from = [prefix, part, "0"].concat();
        } else {
            from = [name.as_str(), "\0"].concat();
        }
    }
}
