//! Jobs: commands that a transaction records with `tx.send`, and that the [scheduler](crate::scheduler) runs when they
//! are due.
//!
//! The state of a job is its record in the journal. An attempt that is running does not change that record.
//!
//! | state | what happens | next state |
//! |---|---|---|
//! | no record | a transaction, a schedule or a saga makes the job | waiting |
//! | waiting | its time comes, or an operator runs it now | due |
//! | due | the handler replies, or the command's saga begins | no record |
//! | due | the attempt is postponed, or fails and may be repeated | waiting |
//! | due | the handler rejects, or the attempt fails permanently or was the last one | dead letter |
//! | due | the same, and the program has taken that end, as with `or_else` | no record |
//! | due | the job has expired | no record |
//! | dead letter | an operator retries it | due |
//! | any | a transaction makes another job with the same name | waiting, as the new job |
//! | any | `tx.unsend` removes it, or an operator discards it | no record |
//!
//! A due job is not attempted while an operator has paused it, or while it is [held](crate::scheduler::restore), as
//! after the restore of a backup.
//!
//! # The path of a job that fails
//!
//! Each step leads to the next:
//!
//! 1. [`staging`] turns a `tx.send` into the job's [`record`], with the options of its [`policy`], and into a
//!    *pointer*: a small record whose key says when the job is due.
//! 2. When the pointer is due, the scheduler calls [`scheduled`], which runs the job's [`worker`].
//! 3. The worker reads the [`stored`] job, and `worker/due_job.rs` makes one attempt. A success removes the job.
//! 4. `worker/failure.rs` adds a failure to the job's [`Failures`](crate::scheduler::failures::Failures), and
//!    [`retry`](crate::retry) decides what follows. A retry moves the pointer to a later time, which leads to step 2.
//! 5. After the last attempt, `worker/ending.rs` writes the dead letter: the same record, without a pointer.
//! 6. [`handle`] has [`Sends`], with which an operator lists, retries and discards it. A retry gives it a pointer
//!    again. [`dead_letters`](crate::dead_letters) does the same for the failed work of all features.
//!
//! # Other modules
//!
//! Beside that path:
//!
//! - [`saga_start`] begins the saga of a job, and [`remote`] passes a job to another application.
//! - [`runtime`] has the state that all jobs share on a node, and [`backlog`] the metrics of those that are due.
//!
//! Features that are built on jobs:
//!
//! - [`schedules`] makes a job at each time of a cron expression of the builder.
//! - [`recurring`] has the schedules of handlers, each of which is one job that recurs.
//! - [`kept_status`] keeps the result of a job after its end, and [`state`] returns it to the program.
//! - [`progress`] records how far a running attempt is.
//! - [`follow_up`] checks and sends the command of `or_else`.
//! - [`concurrency`] limits how many jobs with the same key run at once.
//!
//! What other parts of the node need from jobs:
//!
//! - [`for_sagas`] implements the port through which sagas reach jobs and schedules.
//! - [`of_shard`] begins a saga when another shard has passed its job to this one.
//! - [`module_move`] changes a job when its module moves to another application.
//! - [`part`] adds overdue schedules to the health of the node.

mod backlog;
pub(crate) mod concurrency;
pub(crate) mod follow_up;
mod for_sagas;
mod handle;
pub(crate) mod kept_status;
pub(crate) mod module_move;
pub(crate) mod of_shard;
mod part;
mod policy;
pub(crate) mod progress;
mod record;
mod recurring;
mod remote;
mod runtime;
mod saga_start;
mod scheduled;
pub(crate) mod schedules;
mod staging;
mod state;
pub(crate) mod stored;
mod worker;

pub use self::handle::{SendFilter, SendStatus, Sends};
pub use self::progress::{Progress, ProgressReporter};
pub(crate) use self::record::{JobRecord, PREFIX, key};
pub use self::recurring::{SendSchedule, check_schedule};
pub(crate) use self::runtime::JobRuntime;
pub(crate) use self::scheduled::ScheduledJobs;
pub(crate) use self::staging::stage;
pub use self::state::{SendState, ServedState};
