use std::io;

use bytes::Bytes;
use catga_journal::{Applier, Delivered, LogIndex};
use openraft::storage::ApplyResponder;

use crate::{LogId, TypeConfig};

/// The largest batch in entries: replaying a long log at startup must not fill the memory.
const ENTRIES_MAX: usize = 1024;
/// The largest batch in bytes, roughly, for the same reason.
const BYTES_MAX: usize = 4 << 20;

/// Committed entries to apply, with the callers that wait for them.
#[derive(Default)]
pub(crate) struct ApplyBatch {
    entries: Vec<Delivered>,
    answers: Vec<ApplyResponder<TypeConfig>>,
    bytes: usize,
}

impl ApplyBatch {
    pub(crate) fn push(&mut self, id: &LogId, entry: Bytes) {
        self.bytes += entry.len();
        let index = log_index(id);
        self.entries.push(Delivered { index, entry });
    }

    /// Adds a caller to answer once everything pushed before is applied.
    pub(crate) fn answer(&mut self, answer: ApplyResponder<TypeConfig>) {
        self.answers.push(answer);
    }

    /// True if there is nothing to apply and no caller to answer.
    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.answers.is_empty()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.entries.len() >= ENTRIES_MAX || self.bytes >= BYTES_MAX
    }

    /// Applies the entries that are not applied yet, then answers the callers.
    ///
    /// After a restart an applier may be ahead of the last snapshot. Replayed entries up to its
    /// position are skipped: they were committed, so they have not changed.
    pub(crate) fn apply(&mut self, applier: &mut dyn Applier) -> io::Result<()> {
        let applied = applier.applied();
        let new = self.entries.partition_point(|delivered| Some(delivered.index) <= applied);
        if let Some(entries) = self.entries.get(new..).filter(|new| !new.is_empty()) {
            applier.apply(entries).map_err(io::Error::other)?;
        }
        self.entries.clear();
        self.bytes = 0;
        // An entry must be applied before it is acknowledged.
        for answer in self.answers.drain(..) {
            answer.send(());
        }
        Ok(())
    }
}

/// Converts a log id to the applier's index. Both order committed entries in the same way.
pub(crate) fn log_index(id: &LogId) -> LogIndex {
    LogIndex { term: id.leader_id.term, index: id.index }
}
