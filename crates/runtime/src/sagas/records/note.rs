//! The part of a saga's event that is only for operators: earlier failures, and who has requested a repair.
//!
//! The failed attempts at a step are deleted when the step ends. A note in the event that ends the step keeps their
//! number and the last error, so that the status can still show them. A replay reads no notes.

use prost::Message;

use super::instance::Instance;
use crate::base::error_texts::ErrorTexts;
use crate::scheduler::failures::Failures;
use crate::scheduler::time::Now;

/// The maximum length of a note's error text in bytes, before encryption.
const ERROR_BYTES_MAX: usize = 256;

/// What an event tells operators in addition to its change.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Note {
    /// The number of failed attempts at the step or at its compensation, since the previous note about that step.
    #[prost(uint32, tag = "1")]
    pub(crate) failures: u32,
    #[prost(string, tag = "2")]
    pub(crate) last_error: String,
    /// When the attempt after the last failure was due, as a wall-clock timestamp in ms. It is never later than the
    /// note. An operator's repair overwrites it with the time of the repair.
    #[prost(uint64, tag = "3")]
    pub(crate) retried_ms: u64,
    /// The operator who has requested the change; empty if the request had no name. `None` if no operator was involved.
    #[prost(string, optional, tag = "4")]
    pub(crate) operator: Option<String>,
}

impl Note {
    /// A note with the current failures of `step`, for the event that removes them. `None` if no attempt has failed.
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
        // A step that was only postponed, and has never failed, also has a `Failures` entry. It needs no note.
        if failures.attempts == 0 {
            return None;
        }

        Some(Box::new(Self {
            failures: failures.attempts,
            last_error: texts.abridged(&failures.last_error, ERROR_BYTES_MAX),
            // Never later than now: the step may end before its retry is due, for example if the function drops it.
            retried_ms: now.wall_at(failures.next_attempt).min(now.wall).as_millis(),
            operator: None,
        }))
    }
}
