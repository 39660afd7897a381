//! Decides which events a saga gets if a work item calls it. Here an item is the code of a subscriber, a job or a step.
//!
//! Suppose a subscriber of `Placed` calls two sagas in turn, and each waits for a payment. `Placed` is the item's
//! [`Cause`], the event that led to it, so both sagas get the events recorded since `Placed`. But the second saga must
//! not get the payment that the first has received.

use catga_journal::Journal;
use catga_vocabulary::{Fault, MessageId, Outcome};

use crate::command::jobs::{Cause, CurrentWork};
use crate::sagas::SagaId;
use crate::sagas::records::instance::Instance;

/// The call `call_id` begins a saga of `command`. Returns the cause to record for that saga; `None` unless a `work`
/// makes the call.
pub(super) async fn cause(
    work: Option<&CurrentWork>,
    journal: &dyn Journal,
    command: &str,
    call_id: MessageId,
) -> Result<Option<Cause>, Fault> {
    let Some(work) = work else { return Ok(None) };
    let mut cause = Box::pin(work.cause(journal, command, call_id)).await?;

    // If `command` already occurs in the chain of calls that led here, the work is repeating itself. Begin a new
    // *round*, whose sagas skip the events that the chain's earlier sagas have received.
    let is_repeated = !cause.add(command);
    if is_repeated {
        cause.begin_again(None);
    }
    Ok(Some(cause))
}

/// Called once the saga `id` has answered. Makes the sagas that `work` calls later skip the events which this saga has
/// received. Otherwise one payment would count for all of them.
pub(super) async fn note_answer(
    work: &CurrentWork,
    journal: &dyn Journal,
    id: &SagaId,
) -> Result<(), Fault> {
    let saga = Instance::load(journal, id).await;
    let saga = saga.map_err(|fault| fault.with_outcome(Outcome::Unknown))?;
    work.change_cause(|cause| match saga.filter(Instance::has_all_cursors) {
        Some(saga) => {
            saga.skip_remote(cause);
            let cursors = saga.history.began.cursors.into_iter();
            cause.skip(cursors.map(|(name, cursor)| (name, cursor.version)));
        }
        // It is not certain which events the saga has received. Begin a new round instead: a later saga then gets an
        // event from before its own start only if no other saga of the chain has received that event.
        None => cause.begin_again(None),
    });
    Ok(())
}
