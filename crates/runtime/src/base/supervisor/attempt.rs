use std::time::Duration;

use super::Work;

/// An attempt that is running. Dropping it shows that it did not end the process.
#[derive(Debug)]
#[must_use = "the attempt ends when this is dropped"]
pub(crate) struct Attempt {
    work: Work,
    /// Where the attempt is written down, if it is.
    slot: Option<usize>,
}

impl Attempt {
    pub(super) fn new(work: Work, slot: Option<usize>) -> Self {
        Self { work, slot }
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        self.work.end_attempt(self.slot);
    }
}

/// Why an attempt has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Interrupted {
    #[error("the attempt timed out after {0:?} (`limits.attempt_timeout`)")]
    TimedOut(Duration),
    #[error("the attempt panicked: {0}")]
    Panicked(String),
    /// The attempt did not begin. Only an operator should repeat it.
    #[error(
        "the process has ended during each of the last {0} attempts, as after a stack overflow, an abort or a lack \
         of memory"
    )]
    Crashed(u16),
}
