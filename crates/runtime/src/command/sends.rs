//! What a command knows of the sends of its transaction. The jobs know their records, and run them.

mod cause;
mod count;
mod current_job;
mod forbidden;
mod got_events;
pub(crate) mod ids;
pub(crate) mod names;
mod passed_cause;
mod remote_cause;

use catga_core::{Context, Fault, MessageId, StagedSend};

pub(crate) use self::cause::{Cause, Chain};
pub(crate) use self::count::SendCount;
pub(crate) use self::current_job::{CurrentJob, cause_of_call};
pub(crate) use self::forbidden::report_forbidden;
pub(crate) use self::got_events::GotEvents;
pub(crate) use self::passed_cause::PassedCause;
pub(crate) use self::remote_cause::{CauseOfJob, Earlier, RemoteCause};
use crate::command::Commands;
use crate::command::commit::Writes;

/// Makes the records for the sends of a transaction.
pub(crate) type StageSends = fn(&Commands, &[StagedSend], &SendOrigin<'_>) -> Result<Writes, Fault>;

/// The command or delivery whose transaction has sends.
pub(crate) struct SendOrigin<'a> {
    pub(crate) context: &'a Context,
    pub(crate) id: MessageId,
    /// The seed for the [`ids`] of its sends.
    pub(crate) origin: String,
    /// True if a send or a saga runs it.
    pub(crate) is_job: bool,
    /// None if the transaction itself is the cause of its sends.
    pub(crate) cause: Option<&'a Cause>,
    pub(crate) replaced: Option<&'a names::Replaced>,
}
