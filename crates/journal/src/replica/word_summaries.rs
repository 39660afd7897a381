//! Builds the summaries of words, and removes those that may have the words of forgotten events.
//!
//! Words need the payloads decoded, so only a background run of the [summarizer](super::summarizer) builds them. No
//! checkpoint and no compaction waits for that run.
//!
//! The name of each file has the [stamp](Archive::compaction_stamp) of its effects. A compacted segment changes that
//! stamp, also if the segment came from a peer.

use std::sync::OnceLock;

use catga_vocabulary::{Fault, Offset};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::disk::ReplicaDisk;
use super::shared::ReplicaShared;
use super::summarizer::Gap;
use crate::storage::archive::Archive;
use crate::storage::checkpoint::{decode, storage_fault};
use crate::storage::summaries::{Summaries, SummaryBuilder, Words};
use crate::{Search, WordsOf};

#[derive(Debug)]
pub(super) struct WordSummaries {
    files: Summaries<Words>,
    /// Unset if the program needs no summaries of words.
    words_of: OnceLock<WordsOf>,
    /// The incomplete summary at the end of the history. A run takes it out while it adds to it.
    begun: Mutex<Option<BegunWords>>,
    /// Wakes the summarizer when files may be missing or outdated, although there was no checkpoint.
    pub(super) due: Notify,
}

#[derive(Debug)]
struct BegunWords {
    builder: SummaryBuilder<Words>,
    stamp: u64,
}

impl WordSummaries {
    pub(super) fn new(files: Summaries<Words>) -> Self {
        Self { files, words_of: OnceLock::new(), begun: Mutex::default(), due: Notify::new() }
    }

    /// See [`Journal::summarize_words`](crate::Journal::summarize_words).
    pub(super) fn begin(&self, words_of: WordsOf) {
        if self.words_of.set(words_of).is_ok() {
            self.due.notify_one();
        }
    }

    pub(super) fn are_wanted(&self) -> bool {
        self.words_of.get().is_some()
    }

    /// Skips the effects before `before` that lack the words of `search`.
    pub(super) fn skip_before(&self, before: Offset, search: &Search) -> Offset {
        if search.words.is_empty() {
            return before;
        }
        // The incomplete summary has up to 65,000 events, and a search would have to decode each of them.
        let skipped = match &*self.begun.lock() {
            Some(begun) => begun.builder.ended_blocks().skip_before(before, search),
            None => before,
        };
        self.files.skip_before(skipped, search)
    }

    /// Removes the summaries that were built before a compaction of their effects. True if there were any.
    pub(super) fn remove_outdated(&self, archive: &Archive) -> bool {
        if archive.compaction_stamp(1, archive.last().0) == 0 {
            return false;
        }
        let stamp_of = |first, last| archive.compaction_stamp(first, last);
        let is_outdated = |begun: &mut BegunWords| {
            begun.stamp != stamp_of(begun.builder.first(), begun.builder.last().0)
        };
        let had_outdated_begun = self.begun.lock().take_if(is_outdated).is_some();
        self.files.remove_outdated(&stamp_of) || had_outdated_begun
    }

    /// Fills the gaps between the files, and continues after the last one.
    pub(super) async fn add_archive(
        &self,
        shared: &ReplicaShared,
        disk: &ReplicaDisk,
    ) -> Result<(), Fault> {
        let Some(words_of) = self.words_of.get() else { return Ok(()) };
        loop {
            // A file and its stamp come from the same archive, even if a compaction replaces a segment meanwhile.
            let archive = shared.archive()?;
            self.remove_outdated(&archive);
            let begun = self.begun.lock().take().map(|begun| begun.builder);
            let mut gap = Gap::first_of(&self.files, begun, *words_of);
            for next in archive.records_after(gap.builder.last()) {
                disk.check_open()?;
                let (offset, bytes) = next.map_err(storage_fault)?;
                gap.offer(offset, &decode(offset, bytes)?.effect);
                if gap.is_filled() {
                    break;
                }
            }

            let stamp = archive.compaction_stamp(gap.builder.first(), gap.builder.last().0);
            if !gap.is_filled() {
                *self.begun.lock() = Some(BegunWords { builder: gap.builder, stamp });
                return Ok(());
            }
            self.files.add(gap.builder, Some(stamp)).await.map_err(storage_fault)?;
        }
    }
}
