//! What an event of a saga says to operators alone. Replay does not read it, and earlier builds skip it.

use prost::Message;

use super::instance::Instance;
use crate::base::error_texts::ErrorTexts;
use crate::scheduler::failures::Failures;
use crate::scheduler::time::Now;

/// The most bytes of an error in a note, before it is encrypted.
const ERROR_BYTES_MAX: usize = 256;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Note {
    /// The failed attempts at the step or at its compensation, since its previous note.
    #[prost(uint32, tag = "1")]
    pub(crate) failures: u32,
    #[prost(string, tag = "2")]
    pub(crate) last_error: String,
    /// The wall time at which the attempt after the last failure was due.
    #[prost(uint64, tag = "3")]
    pub(crate) retried_ms: u64,
    /// Some in a repair; empty if it has no name.
    #[prost(string, optional, tag = "4")]
    pub(crate) operator: Option<String>,
}

impl Note {
    /// The failures that the next event of `step` removes; none if it has had none.
    #[inline]
    pub(crate) fn of_step(
        saga: &Instance,
        step: u32,
        texts: &ErrorTexts,
        now: Now,
    ) -> Option<Box<Self>> {
        Self::of_failures(saga.failures.get(step)?, texts, now)
    }

    #[cold]
    fn of_failures(failures: &Failures, texts: &ErrorTexts, now: Now) -> Option<Box<Self>> {
        (failures.attempts > 0).then(|| {
            Box::new(Self {
                failures: failures.attempts,
                last_error: texts.abridged(&failures.last_error, ERROR_BYTES_MAX),
                retried_ms: now.wall_at(failures.next_attempt).min(now.wall).as_millis(),
                operator: None,
            })
        })
    }
}
