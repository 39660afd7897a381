use catga_core::{Fault, Offset, StreamName};
use catga_journal::{Journal, KeptFrom};
use parking_lot::Mutex;

use crate::base::misses::Wants;
use crate::base::race::yield_now;

/// The number of marks per read.
const PAGE: usize = 256;

/// Finds out whether events of a view or a subscriber are forgotten.
///
/// The journal counts each compacted event as wanted, since its name is gone, and each ended saga leaves such events.
/// So a stream in one of the reader's categories must have a mark too.
#[derive(Debug)]
pub(crate) struct ForgottenEvents {
    /// The key of the marks of each category, up to the key of the stream. Empty if the categories are unknown.
    prefixes: Vec<String>,
    /// A range without a mark, which ends at the journal's `forgotten_upto` of that time. Its pages need no search.
    unmarked: Mutex<(Offset, Offset)>,
}

impl ForgottenEvents {
    pub(crate) fn of(categories: &[&str]) -> Self {
        let prefix = |category: &&str| {
            let stream = StreamName::from_stored(StreamName::new(category, "").category());
            KeptFrom::key(&stream).as_str().to_owned()
        };
        Self { prefixes: categories.iter().map(prefix).collect(), unmarked: Mutex::default() }
    }

    /// True if a mark of `stream` makes [`any`](Self::any) search.
    pub(crate) fn watches(&self, stream: &StreamName) -> bool {
        let key = KeptFrom::key(&StreamName::from_stored(stream.category()));
        self.prefixes.is_empty() || self.prefixes.iter().any(|prefix| prefix == key.as_str())
    }

    /// False if no stream of the reader's categories has forgotten events. It reads no history.
    pub(crate) async fn may_exist(&self, journal: &dyn Journal) -> bool {
        journal.forgotten_upto() > Offset::ZERO
            && (self.prefixes.is_empty()
                || self.has_mark_after(journal, Offset::ZERO).await != Ok(false))
    }

    /// True if `wants` accepts a forgotten event in `range`.
    pub(crate) async fn any(
        &self,
        journal: &dyn Journal,
        range: (Offset, Offset),
        wants: Wants<'_>,
    ) -> Result<bool, Fault> {
        let forgotten_upto = journal.forgotten_upto();
        if range.0 >= forgotten_upto {
            return Ok(false);
        }
        let (after, upto) = *self.unmarked.lock();
        if range.0 >= after && upto == forgotten_upto {
            return Ok(false);
        }
        // Boxed, since it is rare.
        if !self.prefixes.is_empty() && !Box::pin(self.has_mark_after(journal, range.0)).await? {
            *self.unmarked.lock() = (range.0, forgotten_upto);
            return Ok(false);
        }
        journal.has_forgotten(range, wants).await
    }

    async fn has_mark_after(&self, journal: &dyn Journal, after: Offset) -> Result<bool, Fault> {
        for prefix in &self.prefixes {
            let mut next = Some(prefix.clone());
            while let Some(from) = next {
                let page = journal.records(prefix, &from, PAGE).await?;
                let is_found = page.records.iter().any(|(key, head)| {
                    matches!(key.as_str().as_bytes().get(prefix.len()), None | Some(b'/'))
                        && KeptFrom::decode(&head.value).is_some_and(|kept| kept.offset > after)
                });
                if is_found {
                    return Ok(true);
                }
                next = page.next;
                yield_now().await;
            }
        }
        Ok(false)
    }
}
