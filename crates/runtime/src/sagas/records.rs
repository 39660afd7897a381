//! What the journal stores of a saga, and how a node reads and changes that data.
//!
//! A saga has a stream of events and, until it ends, a record of the same name. The stream says what has happened:
//! which steps were planned, and with which results they ended. The record holds the current state: when the saga is
//! due, which steps are failing, and whether the saga is blocked.
//!
//! A **run** is one execution of the saga's function, from an input to an answer or to `saga.again`, which begins the
//! next run. The steps of a run are numbered from zero, in the order in which they were planned.
//!
//! The stored data:
//! - [`id`] builds the name that the stream and the record share.
//! - [`event`] has the events of the stream, among them the plan of a step.
//! - [`stored_result`] has the result of a step, and the answer of the saga.
//! - [`note`] has the part of an event that is only for operators.
//! - [`record`] has the record, and derives the state of the saga from it.
//! - [`failure_records`] stores the failed attempts of steps, in the saga's record or beside it.
//!
//! What a node makes of that data:
//! - [`run_history`] folds the events into the current run.
//! - [`remote_step`] is the part of that fold which tracks steps that run in another application.
//! - [`run_details`] is a second fold, for the status that operators see.
//! - [`instance`] loads a saga, collects changes to it, and turns them into one effect.
//! - [`upcast`] reads inputs and results that were recorded under a past version of a command.
//!
//! The tests in `golden` check that stored bytes keep their meaning.

pub(crate) mod event;
pub(crate) mod failure_records;
#[cfg(test)]
mod golden;
pub(crate) mod id;
pub(crate) mod instance;
pub(crate) mod note;
pub(crate) mod record;
pub(crate) mod remote_step;
pub(crate) mod run_details;
pub(crate) mod run_history;
pub(crate) mod stored_result;
pub(crate) mod upcast;
