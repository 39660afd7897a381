//! Selects the backups that are older than [`Backups::keep_for`](super::Backups::keep_for) allows.
//!
//! An age also removes the backups of another journal, once that has been silent for a day. Its newest backup stays
//! until it has been silent for the whole age. An overlapping journal that began earlier keeps all its backups, since
//! it may be the original.

use std::time::Duration;

use catga_vocabulary::Timestamp;

use super::catalog::{Catalog, Entry};
use super::cleanup::DAY_MS;
use super::journals::JournalSpan;

/// The ages of the backups, at the time of the newest one.
pub(super) struct Expiry<'a> {
    catalog: &'a Catalog,
    now_ms: u64,
    keep_ms: u64,
    jump: Option<Jump>,
}

/// The newest gap between two backups that is longer than the whole time to keep. It counts as no time.
///
/// A clock that is suddenly a year ahead would otherwise remove all backups but the newest. If the gap was a real
/// pause, the backups before it only stay longer.
#[derive(Clone, Copy)]
struct Jump {
    /// The number of the backup after the gap.
    number: u64,
    length_ms: u64,
}

impl<'a> Expiry<'a> {
    pub(super) fn new(catalog: &'a Catalog, now: Timestamp, keep: Duration) -> Self {
        let now_ms = now.as_millis();
        let keep_ms = u64::try_from(keep.as_millis()).unwrap_or(u64::MAX);
        let mut pairs = catalog.newest_first().zip(catalog.newest_first().skip(1));
        let jump = pairs.find_map(|(later, earlier)| {
            let length_ms = later.at_ms.saturating_sub(earlier.at_ms);
            // A jump into the future has been corrected since, and has made no backup look older.
            let is_jump = length_ms > keep_ms && later.at_ms <= now_ms;
            is_jump.then_some(Jump { number: later.number, length_ms })
        });
        Self { catalog, now_ms, keep_ms, jump }
    }

    /// The expired backups of the journal `incarnation`, newest first.
    pub(super) fn of_journal(&self, incarnation: u64) -> Vec<u64> {
        let backups = self.catalog.of_journal(incarnation);
        let expired = backups.filter(|entry| self.age_ms(entry) > self.keep_ms);
        expired.map(|entry| entry.number).collect::<Vec<_>>()
    }

    /// The corrupt manifests before the backup `number`. They have no age, and each would stop the sweeps for ever.
    pub(super) fn corrupt_before(&self, number: u64) -> Vec<u64> {
        let mut corrupt = Vec::new();
        for (earlier, entry) in self.catalog.backups.iter() {
            if *earlier < number && entry.as_ref().is_err_and(|error| error.is_corruption()) {
                corrupt.push(*earlier);
            }
        }
        corrupt
    }

    /// The expired backups of the journals that the journal `incarnation` has replaced.
    pub(super) fn of_former_journals(&self, incarnation: u64) -> Vec<u64> {
        let Some(own) = self.catalog.journal(incarnation) else { return Vec::new() };
        let mut expired = Vec::new();
        for other in self.catalog.journals() {
            // `other` began first and has run beside this journal, so it may be production, and this its staging copy.
            let may_be_original = other.first < own.first && other.overlaps(&own);
            if other.incarnation == incarnation || may_be_original {
                continue;
            }
            // Production answers the backup of a staging copy within minutes if it has a schedule, and within a day if
            // it makes nightly backups. So a copy that keeps its own backups for an hour must wait for that day too.
            let silence_ms = self.silence_ms(&other, incarnation);
            if silence_ms <= DAY_MS {
                continue;
            }
            let mut numbers = self.of_journal(other.incarnation);
            if silence_ms > self.keep_ms {
                expired.extend(numbers);
            } else if !other.overlaps(&own) {
                numbers.retain(|number| *number != other.last);
                expired.extend(numbers);
            }
        }
        expired
    }

    /// For how long the journal `incarnation` has made backups since the last one of `other`.
    fn silence_ms(&self, other: &JournalSpan, incarnation: u64) -> u64 {
        let mut oldest_first = self.catalog.of_journal(incarnation).rev();
        let next = oldest_first.find(|entry| entry.number > other.last);
        next.map_or(0, |entry| self.age_ms(&entry))
    }

    fn age_ms(&self, entry: &Entry) -> u64 {
        let skipped_ms = match self.jump {
            Some(jump) if entry.number < jump.number => jump.length_ms,
            _ => 0,
        };
        self.now_ms.saturating_sub(entry.at_ms).saturating_sub(skipped_ms)
    }
}
