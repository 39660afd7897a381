use std::collections::VecDeque;
use std::time::Duration;

const PART: Duration = Duration::from_secs(10);
const PARTS: u64 = 6;

/// Counts of the last minute, in parts of 10 s. The newest part is incomplete.
#[derive(Debug)]
pub(super) struct LastMinute<T> {
    /// Each with the number of its part since the start of the host, oldest first.
    parts: VecDeque<(u64, T)>,
}

impl<T> Default for LastMinute<T> {
    fn default() -> Self {
        Self { parts: VecDeque::new() }
    }
}

impl<T> LastMinute<T> {
    /// The time that the parts cover at `now`, if counting began at `since`.
    pub(super) fn length(since: Duration, now: Duration) -> Duration {
        let first = (now.as_secs() / PART.as_secs()).saturating_sub(PARTS - 1);
        now.saturating_sub(since.max(Duration::from_secs(first * PART.as_secs())))
    }

    /// The part of `now`, which `begin` creates.
    pub(super) fn current(&mut self, now: Duration, begin: impl FnOnce() -> T) -> &mut T {
        let number = now.as_secs() / PART.as_secs();
        if self.parts.back().is_none_or(|(last, _)| *last < number) {
            self.retain(now, |_| true);
            self.parts.push_back((number, begin()));
        }
        &mut self.parts.back_mut().expect("a part was just added").1
    }

    /// Drops the parts that are too old, and those that `keep` refuses.
    pub(super) fn retain(&mut self, now: Duration, keep: impl Fn(&T) -> bool) {
        let number = now.as_secs() / PART.as_secs();
        self.parts.retain(|(part, counts)| part + PARTS > number && keep(counts));
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        self.parts.iter().map(|(_, counts)| counts)
    }
}
