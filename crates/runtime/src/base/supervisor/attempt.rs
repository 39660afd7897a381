use std::time::Duration;

use super::Work;
use super::suspects::Noted;
use crate::base::retry_hints::text::TIMED_OUT;
use crate::base::stored_texts::QUOTE;

/// An attempt that is running. Dropping it shows that it did not end the process.
#[derive(Debug)]
#[must_use = "the attempt ends when this is dropped"]
pub(crate) struct Attempt {
    pub(super) work: Work,
    /// Where the attempt is written down, if it is.
    pub(super) slot: Option<Noted>,
    /// True if the program lets it take long.
    pub(super) is_long: bool,
    /// Its group in the [`Ages`](super::ages::Ages); none while it rests.
    pub(super) group: Option<u64>,
}

impl Attempt {
    /// Notes progress of an attempt with several parts, and of its work.
    pub(crate) fn advanced(&mut self) {
        self.work.advance(|progress| progress.set_ageing(self.is_long, &mut self.group, true));
    }

    /// A harmless attempt only waits for another application, so a crash is not held against it.
    pub(crate) fn set_harmless(&self, is_harmless: bool) {
        if let Some(noted) = self.slot {
            self.work.set_harmless(noted, is_harmless);
        }
    }

    /// A resting attempt does not age: it waits for parts that are [watched](Work::watch) themselves.
    pub(crate) fn set_resting(&mut self, is_resting: bool) {
        if self.group.is_none() != is_resting {
            self.work.change(|it| it.set_ageing(self.is_long, &mut self.group, !is_resting));
        }
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        self.work.end_attempt(self);
    }
}

/// Why an attempt has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Interrupted {
    #[error("{text} {0:?} (`limits.attempt_timeout`)", text = TIMED_OUT)]
    TimedOut(Duration),
    #[error("the attempt panicked{mark}{0}", mark = QUOTE)]
    Panicked(String),
    /// The attempt did not begin. Only an operator should repeat it.
    #[error(
        "the process has ended during each of the last {0} attempts, as after a stack overflow, an abort or a lack \
         of memory"
    )]
    Crashed(u16),
}
