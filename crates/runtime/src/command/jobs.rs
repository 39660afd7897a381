//! Tracks causes: which event or work item has led to a command. It also has the little that the command path must know
//! about jobs.
//!
//! Jobs are not stored or run here. The feature folder [`jobs`](crate::jobs) owns their records, their schedules,
//! their retries and their dead letters. A command reaches that folder only through the function [`StageJobs`].
//!
//! Most of this module is about causes. Each job records its cause, and the cause decides which events a saga gets
//! while it waits with `saga.next`. For example, a subscriber of `Placed` sends a command that begins a saga. That saga
//! gets all events since `Placed`, however late it begins.
//!
//! - [`cause`] has [`Cause`], and explains chains, links and rounds. Read it first.
//! - [`chain`] identifies all the work that goes back to one cause.
//! - [`current_work`] passes a cause from a running item to the commands and sagas that its code calls.
//! - [`passed_cause`] records a cause in an effect, for the subscribers of the effect's events.
//! - [`remote_cause`] translates a cause into wall times, for another application.
//! - [`got_events`] lists the events that sagas have already received, for another application.
//!
//! The other children are about the jobs themselves:
//!
//! - [`ids`] derives the ids of jobs, and the names of the streams of sagas.
//! - [`names`] checks the named jobs that a transaction replaces or removes.
//! - [`count`] estimates the number of jobs, for their limit.
//! - [`served`] remembers the jobs whose status a route serves.
//! - [`owners`] keeps such a job from replacing that of another principal.

mod cause;
mod chain;
mod count;
mod current_work;
mod got_events;
pub(crate) mod ids;
pub(crate) mod names;
pub(crate) mod owners;
mod passed_cause;
mod remote_cause;
mod served;

use catga_vocabulary::{Context, Fault, MessageId, StagedSend};

pub(crate) use self::cause::Cause;
pub(crate) use self::chain::Chain;
pub(crate) use self::count::JobCount;
pub(crate) use self::current_work::{CurrentWork, cause_of_call};
pub(crate) use self::got_events::GotEvents;
pub(crate) use self::passed_cause::PassedCause;
pub(crate) use self::remote_cause::{CauseOfWork, EarlierEvent, RemoteCause};
pub(crate) use self::served::ServedStatuses;
use crate::command::Commands;
use crate::command::commit::Writes;

/// Makes the records for the jobs of a transaction.
///
/// The function is defined in the feature folder `jobs`. It is passed in when the node starts, so that `command` does
/// not depend on that folder.
pub(crate) type StageJobs = fn(&Commands, &[StagedSend], &JobOrigin<'_>) -> Result<Writes, Fault>;

/// The command or delivery whose transaction has jobs.
pub(crate) struct JobOrigin<'a> {
    pub(crate) context: &'a Context,
    /// The id that the jobs record as their `causation`: the message that caused them.
    pub(crate) id: MessageId,
    /// The text from which the jobs' [`ids`] are derived. It names this command or delivery.
    pub(crate) origin: String,
    /// True if a work item, such as a job or a saga, runs the command.
    pub(crate) is_joined: bool,
    /// The cause that the jobs pass on; `None` if the transaction itself is their cause.
    pub(crate) cause: Option<&'a Cause>,
    /// The causes of the waiting jobs that the transaction replaces; `None` if it has no named jobs.
    pub(crate) replaced: Option<&'a names::Replaced>,
}
