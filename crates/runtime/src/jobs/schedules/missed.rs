//! Decides which occurrence runs next when a schedule is behind. The schedules of the builder and of handlers share it.

use std::ops::Range;

use catga_vocabulary::{Missed, Timestamp};

use super::LATE_MAX_MS;

/// Chooses among the occurrences after `from` and up to `to`, which skips any earlier ones; `None` if there is none.
///
/// `after` returns the first occurrence after a time. `delayed` has the wall times that a pause of the command's jobs
/// covers, earliest first: such a pause only delays work, so [`Missed::One`] keeps its occurrences.
///
/// A backlog needs no limit, since an occurrence is chosen only after the one before it has ended.
pub(in crate::jobs) fn choose(
    missed: Missed,
    after: impl Fn(Timestamp) -> Option<Timestamp>,
    from: Timestamp,
    to: Timestamp,
    delayed: &[Range<u64>],
) -> Option<Timestamp> {
    let first_in = |span: &Range<u64>| {
        let start = from.max(Timestamp::from_millis(span.start.saturating_sub(1)));
        after(start).filter(|at| span.contains(&at.as_millis()))
    };
    let oldest_kept = match missed {
        Missed::All => after(from),
        Missed::One => delayed.iter().filter(|span| !span.is_empty()).find_map(first_in),
        _ => None,
    };
    oldest_kept.filter(|at| *at <= to).or_else(|| last_between(after, from, to, 1).pop())
}

/// True if an occurrence runs even though a later one is due too.
pub(super) fn is_kept(missed: Missed, is_delayed: bool) -> bool {
    missed == Missed::All || (missed == Missed::One && is_delayed)
}

/// True if the chosen occurrence `at` is skipped too.
pub(in crate::jobs) fn is_too_late(missed: Missed, at: Timestamp, now: Timestamp) -> bool {
    missed == Missed::None && now.as_millis() > at.as_millis() + LATE_MAX_MS
}

/// The last `count` occurrences after `from` and up to `to`, oldest first.
pub(super) fn last_between(
    after: impl Fn(Timestamp) -> Option<Timestamp>,
    from: Timestamp,
    to: Timestamp,
    count: usize,
) -> Vec<Timestamp> {
    // Search a window that ends at `to`, and double it until it has enough occurrences or reaches back to `from`. The
    // work thus depends on `count`, and not on the length of an outage.
    let mut window_ms = 1000;
    loop {
        let start = from.max(Timestamp::from_millis(to.as_millis().saturating_sub(window_ms)));
        let all = std::iter::successors(after(start), |time| after(*time));
        let mut found: Vec<_> = all.take_while(|time| *time <= to).collect();
        if found.len() >= count || start == from {
            return found.split_off(found.len().saturating_sub(count));
        }
        window_ms *= 2;
    }
}
