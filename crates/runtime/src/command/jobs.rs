//! Tracks causes: which event or job has led to a command. It also has the little that the command path must know about
//! sends.
//!
//! Sends are not stored or run here. The feature folder [`sends`](crate::jobs) owns their records, their schedules,
//! their retries and their dead letters. A command reaches that folder only through the function [`StageSends`].
//!
//! Most of this module is about causes. Each send records its cause, and the cause decides which events a saga gets
//! while it waits with `saga.next`. For example, a subscriber of `Placed` sends a command that begins a saga. That saga
//! gets all events since `Placed`, however late it begins.
//!
//! - [`cause`] has [`Cause`], and explains chains, links and rounds. Read it first.
//! - [`chain`] identifies all the work that goes back to one cause.
//! - [`current_job`] passes a cause from a running job to the commands and sagas that its code calls.
//! - [`passed_cause`] records a cause in an effect, for the subscribers of the effect's events.
//! - [`remote_cause`] translates a cause into wall times, for another application.
//! - [`got_events`] lists the events that sagas have already received, for another application.
//!
//! The other children are about the sends themselves:
//!
//! - [`ids`] derives the ids of sends, and the names of the streams of sagas.
//! - [`names`] checks the named sends that a transaction replaces or removes.
//! - [`count`] estimates the number of sends, for their limit.
//! - [`served`] remembers the sends whose status a route serves.
//! - [`owners`] keeps such a send from replacing that of another principal.

mod cause;
mod chain;
mod count;
mod current_job;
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
pub(crate) use self::count::SendCount;
pub(crate) use self::current_job::{CurrentJob, cause_of_call};
pub(crate) use self::got_events::GotEvents;
pub(crate) use self::passed_cause::PassedCause;
pub(crate) use self::remote_cause::{CauseOfJob, EarlierEvent, RemoteCause};
pub(crate) use self::served::ServedStatuses;
use crate::command::Commands;
use crate::command::commit::Writes;

/// Makes the records for the sends of a transaction.
///
/// The function is defined in the feature folder `sends`. It is passed in when the node starts, so that `command` does
/// not depend on that folder.
pub(crate) type StageSends = fn(&Commands, &[StagedSend], &SendOrigin<'_>) -> Result<Writes, Fault>;

/// The command or delivery whose transaction has sends.
pub(crate) struct SendOrigin<'a> {
    pub(crate) context: &'a Context,
    /// The id that the sends record as their `causation`: the message that caused them.
    pub(crate) id: MessageId,
    /// The text from which the sends' [`ids`] are derived. It names this command or delivery.
    pub(crate) origin: String,
    /// True if a job, such as a send or a saga, runs the command.
    pub(crate) is_job: bool,
    /// The cause that the sends pass on; `None` if the transaction itself is their cause.
    pub(crate) cause: Option<&'a Cause>,
    /// The causes of the waiting sends that the transaction replaces; `None` if it has no named sends.
    pub(crate) replaced: Option<&'a names::Replaced>,
}
