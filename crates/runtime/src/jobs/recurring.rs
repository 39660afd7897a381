//! Recurring jobs: the schedules that a handler makes with `tx.schedule`.
//!
//! Such a schedule is one named job, with one record and one pointer, and no task. The record stands for the first
//! *occurrence* that has not ended, whose time is in its context. The effect that ends an occurrence writes the record
//! of the next. So none is lost or repeated, and two never overlap.
//!
//! - [`rule`] has the stored form of a `Calendar`, and computes its times.
//! - [`recurrence`] has the part of the record that makes a job recur.
//! - [`change`] begins or changes a schedule, in the transaction of a handler.
//! - [`advance`] goes on to the next occurrence, and skips missed ones.

mod advance;
mod change;
#[cfg(test)]
mod fuzz;
mod recurrence;
mod rule;

pub(super) use self::advance::{name_of_letter, skip_missed, write_next};
pub use self::change::check_schedule;
pub(super) use self::change::stage;
pub(super) use self::recurrence::Recurrence;
pub use self::recurrence::SendSchedule;
