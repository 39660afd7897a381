//! I3: all nodes apply the same entries in the same order, and committed entries never change.
//!
//! *Source.* etcd #13766 (different data at one revision); log matching in the Raft paper and in
//! openraft's simulator. *Observed:* the rolling hash at every observed offset and the bytes of
//! every applied entry, in all processes of all nodes, each compared with the first node that
//! reached it. Offsets in a history rise. *When:* hashes at each tick, entries when they are
//! applied, histories at the end and at every start of a single node.

use std::collections::BTreeMap;

use bytes::Bytes;
use catga_journal::LogIndex;
use catga_vocabulary::{Offset, RecordedEvent};

use super::{Evaluations, Invariant};
use crate::Violation;

/// The rolling hash at each offset, with the first node observed there.
#[derive(Debug, Default)]
pub(crate) struct RollingHashes(BTreeMap<Offset, (u64, String)>);

impl RollingHashes {
    /// Checks `hash` against the first hash observed at `offset`.
    pub(crate) fn observe(
        &mut self,
        name: impl FnOnce() -> String,
        (offset, hash): (Offset, u64),
        evaluated: &mut Evaluations,
    ) -> Result<(), Violation> {
        if offset == Offset::ZERO {
            return Ok(());
        }
        evaluated.count(Invariant::TotalOrder);
        let Some((known, by)) = self.0.get(&offset) else {
            self.0.insert(offset, (hash, name()));
            return Ok(());
        };
        match *known == hash {
            true => Ok(()),
            false => {
                let what = format!("at {offset} {by} has {known:x} and {} {hash:x}", name());
                Err(Invariant::TotalOrder.broken(what))
            }
        }
    }
}

/// Every applied entry and its term, by log index.
#[derive(Debug, Default)]
pub(crate) struct AppliedEntries(BTreeMap<u64, (u64, Bytes)>);

impl AppliedEntries {
    pub(crate) fn applied(
        &mut self,
        name: &str,
        index: LogIndex,
        entry: &Bytes,
        evaluated: &mut Evaluations,
    ) -> Result<(), Violation> {
        evaluated.count(Invariant::TotalOrder);
        let (term, known) =
            self.0.entry(index.index).or_insert_with(|| (index.term, entry.clone()));
        match *term == index.term && known == entry {
            true => Ok(()),
            false => {
                let what = format!(
                    "{name} applied another entry at {index:?} than the one of term {term}"
                );
                Err(Invariant::TotalOrder.broken(what))
            }
        }
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = (LogIndex, &Bytes)> {
        self.0.iter().map(|(index, (term, entry))| (LogIndex { term: *term, index: *index }, entry))
    }
}

/// Checks that offsets in a history do not fall.
pub(crate) fn check_offsets_rise(last: Offset, event: &RecordedEvent) -> Result<(), Violation> {
    let position = event.meta.position.offset;
    match position < last {
        true => {
            let what = format!("the history goes back from {last} to {position}");
            Err(Invariant::TotalOrder.broken(what))
        }
        false => Ok(()),
    }
}
