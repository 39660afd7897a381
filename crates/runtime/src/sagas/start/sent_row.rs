//! Waits for the start of a saga whose command was sent by a transaction in the program's own database.
//!
//! Such a saga begins in three stages: the transaction inserts a row, an inbox turns the row into a job, and the job
//! begins the saga. Suppose a customer cancels an order right after its commit, when the saga is still a row or a job.
//! `not-found` would tell the program that there is nothing to cancel, and the saga would then run. So the cancel
//! waits until the saga has begun.

use std::time::Duration;

use catga_broker::Unavailable;
use catga_host::{Backoff, timeout};
use catga_vocabulary::{Context, Fault, FaultCode};

use crate::command::jobs::ids::SagaParts;
use crate::sagas::{SagaId, SagaRuntime};

/// The pauses between two checks. The first pauses are about as long as the inbox waits between its polls.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));

/// Waits until no row and no job is left that would begin the saga `id`, and then returns true. The caller should look
/// for the saga again. Returns false at once if a row cannot begin such a saga at all.
///
/// # Errors
/// A retryable fault if a row or a job is still there after `limits.deadline`, or if the database is unavailable.
pub(crate) async fn wait_for_sent_row(sagas: &SagaRuntime, id: &SagaId) -> Result<bool, Fault> {
    let scheduler = &*sagas.scheduler;
    let SagaParts { command, key, principal } = id.parts();
    let tables = &scheduler.commands.command_tables;
    // The key of a row's saga belongs to the program, within the row's tenant if it has one. It never belongs to a
    // caller, even if the row names a principal.
    let is_of_program = principal.as_deref().is_none_or(is_program_of_tenant);
    if !is_of_program || !tables.may_send(&command) {
        return Ok(false);
    }

    let host = &*scheduler.node.host;
    let cannot_tell = |error: Unavailable| {
        let message = format!("cannot tell whether a transaction has sent saga {id}: {error}");
        Fault::new(FaultCode::DependencyUnavailable, message).of_call()
    };
    let wait = async {
        let mut repeated = 0;
        // Check for the row first, then for the job. The inbox records the job before it removes the row, so the
        // opposite order could miss both.
        while tables.has_row(&command, &key).await.map_err(cannot_tell)?
            || sagas.jobs.will_begin(&command, &key).await?
        {
            host.sleep(BACKOFF.delay(repeated, host.random())).await;
            repeated += 1;
        }
        Ok::<bool, Fault>(true)
    };

    timeout(host, scheduler.node.limits.deadline, wait).await.unwrap_or_else(|_| {
        let message = format!(
            "a transaction may have sent saga {id}, and the inbox has not begun it yet; try again"
        );
        Err(Fault::new(FaultCode::DeadlineBeforeStart, message).of_call())
    })
}

/// True if `owner` is the [owner](Context::owner_of_key) of the program's keys in some tenant: `the program (acme)`.
fn is_program_of_tenant(owner: &str) -> bool {
    let parts = owner.strip_suffix(')').and_then(|owner| owner.split_once(" ("));
    let Some((_, tenant)) = parts else { return false };
    let mut program = Context::default();
    program.tenant = Some(tenant.into());
    program.owner_of_key().as_deref() == Some(owner)
}
