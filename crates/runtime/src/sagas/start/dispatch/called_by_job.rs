//! Decides which events a saga gets if a job calls it. Here a job is the code of a subscriber, a send or a step.
//!
//! Suppose a subscriber of `Placed` calls two sagas in turn, and each waits for a payment. Both get the events since
//! `Placed`, which is the [`Cause`] of the job. But the second must not get the payment that the first has received.

use catga_core::{Fault, MessageId, Outcome};
use catga_journal::Journal;

use crate::command::sends::{Cause, CurrentJob};
use crate::sagas::SagaId;
use crate::sagas::records::instance::Instance;

/// The cause of the saga that the call `call_id` of `command` begins; none unless a `job` makes the call.
pub(super) async fn cause(
    job: Option<&CurrentJob>,
    journal: &dyn Journal,
    command: &str,
    call_id: MessageId,
) -> Result<Option<Cause>, Fault> {
    let Some(job) = job else { return Ok(None) };
    let mut cause = Box::pin(job.cause(journal, command, call_id)).await?;

    // A command that recurs in its chain is repeated work, so it begins a round.
    let is_repeated = !cause.add(command);
    if is_repeated {
        cause.begin_again(None);
    }
    Ok(Some(cause))
}

/// Makes the next sagas that `job` calls skip the events that the answered saga `id` has received. Otherwise one
/// payment would count for all of those sagas.
pub(super) async fn note_answer(
    job: &CurrentJob,
    journal: &dyn Journal,
    id: &SagaId,
) -> Result<(), Fault> {
    let saga = Instance::load(journal, id).await;
    let saga = saga.map_err(|fault| fault.with_outcome(Outcome::Unknown))?;
    job.change_cause(|cause| match saga.filter(Instance::has_all_cursors) {
        Some(saga) => {
            saga.skip_remote(cause);
            let cursors = saga.history.began.cursors.into_iter();
            cause.skip(cursors.map(|(name, cursor)| (name, cursor.version)));
        }
        // The received events are not known, so each of the next sagas begins a round at its own start.
        None => cause.begin_again(None),
    });
    Ok(())
}
