//! Finds out whether retention has forgotten events that a reader, such as a view or a subscriber, would have read.
//!
//! The journal can search its forgotten events, but a compaction removes their names. Without a name, the journal has
//! to assume that every reader wanted the event. Each ended saga leaves such nameless events behind, so that search
//! alone would make nearly every reader seem incomplete.
//!
//! So this file first looks at the *marks*. Each stream with forgotten events has one: a [`KeptFrom`] record that names
//! the stream's first kept event. If no stream in the reader's categories (such as `order` for the stream `order/7`)
//! has a mark, the reader has missed nothing.

use catga_journal::{Journal, KeptFrom};
use catga_vocabulary::{Fault, Offset, StreamName};
use parking_lot::Mutex;

use crate::base::misses::Wants;
use crate::base::race::yield_now;

/// The number of marks in one read from the journal.
const PAGE: usize = 256;

/// Searches for the forgotten events of one reader.
#[derive(Debug)]
pub(crate) struct ForgottenEvents {
    /// The key prefix of the marks in each of the reader's categories, such as `catga.forgotten/order`. Empty if the
    /// categories are unknown.
    prefixes: Vec<String>,
    /// The result of the last search that found no mark. It is cached so that the reader's further pages need no
    /// search.
    unmarked: Mutex<UnmarkedRange>,
}

/// A range of offsets in which no event of the reader's categories is forgotten.
#[derive(Clone, Copy, Debug, Default)]
struct UnmarkedRange {
    after: Offset,
    /// The journal's `forgotten_upto` at the time of the search. The result is used only while that stays the same.
    forgotten_upto: Offset,
}

impl ForgottenEvents {
    /// Creates the search for a reader whose events are in streams of these `categories`.
    pub(crate) fn of(categories: &[&str]) -> Self {
        let prefix = |category: &&str| {
            // Building a stream name escapes the category as stored names do.
            let escaped = StreamName::from_stored(StreamName::new(category, "").category());
            KeptFrom::key(&escaped).as_str().to_owned()
        };
        Self { prefixes: categories.iter().map(prefix).collect(), unmarked: Mutex::default() }
    }

    /// True if `stream` is in one of the reader's categories, or if the categories are unknown. Once events of such a
    /// stream are forgotten, [`any`](Self::any) searches the history.
    pub(crate) fn watches(&self, stream: &StreamName) -> bool {
        let key = KeptFrom::key(&StreamName::from_stored(stream.category()));
        self.prefixes.is_empty() || self.prefixes.iter().any(|prefix| prefix == key.as_str())
    }

    /// False if no stream in the reader's categories has forgotten events. This reads only marks, and no history.
    pub(crate) async fn may_exist(&self, journal: &dyn Journal) -> bool {
        journal.forgotten_upto() > Offset::ZERO
            && (self.prefixes.is_empty()
                || self.has_mark_after(journal, Offset::ZERO).await != Ok(false))
    }

    /// True if `wants` accepts a forgotten event in the offsets `(after, upto]` of `range`.
    pub(crate) async fn any(
        &self,
        journal: &dyn Journal,
        range: (Offset, Offset),
        wants: Wants<'_>,
    ) -> Result<bool, Fault> {
        let (after, _) = range;
        let forgotten_upto = journal.forgotten_upto();
        if after >= forgotten_upto {
            return Ok(false);
        }

        let unmarked = *self.unmarked.lock();
        if after >= unmarked.after && unmarked.forgotten_upto == forgotten_upto {
            return Ok(false);
        }

        // The search is rare. It is boxed so that it does not enlarge the future of every caller.
        if !self.prefixes.is_empty() && !Box::pin(self.has_mark_after(journal, after)).await? {
            *self.unmarked.lock() = UnmarkedRange { after, forgotten_upto };
            return Ok(false);
        }
        journal.has_forgotten(range, wants).await
    }

    /// True if a stream in the reader's categories has a mark whose first kept event is later than `after`. Only such a
    /// stream can have forgotten events after that offset.
    async fn has_mark_after(&self, journal: &dyn Journal, after: Offset) -> Result<bool, Fault> {
        for prefix in &self.prefixes {
            let mut next_key = Some(prefix.clone());
            while let Some(from) = next_key {
                let page = journal.records(prefix, &from, PAGE).await?;
                let has_mark = page.records.iter().any(|(key, mark)| {
                    // The prefix of the category `order` also matches the keys of the category `orders`.
                    let byte_after_prefix = key.as_str().as_bytes().get(prefix.len());
                    matches!(byte_after_prefix, None | Some(b'/'))
                        && KeptFrom::decode(&mark.value).is_some_and(|kept| kept.offset > after)
                });
                if has_mark {
                    return Ok(true);
                }
                next_key = page.next;
                yield_now().await;
            }
        }
        Ok(false)
    }
}
