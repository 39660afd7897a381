//! The cause of a saga that the code of a subscriber, a send or a step calls.

use catga_core::{Fault, MessageId, Outcome};
use catga_journal::Journal;

use crate::command::sends::{Cause, CurrentJob};
use crate::sagas::SagaId;
use crate::sagas::records::instance::Instance;

/// The cause of the saga of `command` that the call `id` begins; none unless a job calls it.
pub(super) async fn cause(
    job: Option<&CurrentJob>,
    journal: &dyn Journal,
    (command, id): (&str, MessageId),
) -> Result<Option<Cause>, Fault> {
    let Some(job) = job else { return Ok(None) };
    let mut cause = Box::pin(job.cause(journal, command, id)).await?;
    if !cause.add(command) {
        cause.begin_again(None);
    }
    Ok(Some(cause))
}

/// Keeps the events that the saga `id` has got from the next sagas of the job, or one payment would count for all. If
/// they are not known, those count from their own start.
pub(super) async fn note_answer(
    job: &CurrentJob,
    journal: &dyn Journal,
    id: &SagaId,
) -> Result<(), Fault> {
    let saga = Instance::load(journal, id).await.map_err(|it| it.with_outcome(Outcome::Unknown))?;
    job.change_cause(|cause| match saga.filter(Instance::has_all_cursors) {
        Some(saga) => {
            saga.skip_remote(cause);
            cause.skip(saga.history.began.cursors.into_iter().map(|(name, it)| (name, it.version)));
        }
        None => cause.begin_again(None),
    });
    Ok(())
}
