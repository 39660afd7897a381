//! Waits for a saga that a transaction of the program's own database has sent.
//!
//! A customer may cancel an order right after its commit. The saga is then still a row of that database, or the send
//! that the inbox has made of the row. `not-found` would tell the program that there is nothing to cancel.

use std::time::Duration;

use catga_broker::Unavailable;
use catga_core::{Fault, FaultCode};
use catga_host::{Backoff, timeout};

use crate::sagas::{SagaId, SagaRuntime};

/// The waits between two searches. The first ones are about a poll of the inbox.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));

/// Waits until no row and no send can begin the saga `id` any more. Returns false at once if no row could.
///
/// # Errors
/// A retryable fault if one still can after `limits.deadline`, or the database cannot be asked.
pub(crate) async fn wait_for_sent_row(sagas: &SagaRuntime, id: &SagaId) -> Result<bool, Fault> {
    let scheduler = &*sagas.scheduler;
    let (command, key, principal) = id.parts();
    let tables = &scheduler.commands.command_tables;
    // The key of a row belongs to the program, even if the row has a principal.
    if principal.is_some() || !tables.may_send(&command) {
        return Ok(false);
    }
    let host = &*scheduler.node.host;
    let cannot_tell = |error: Unavailable| {
        let message = format!("cannot tell whether a transaction has sent saga {id}: {error}");
        Fault::new(FaultCode::DependencyUnavailable, message).of_call()
    };
    let wait = async {
        let mut repeated = 0;
        // In this order, since the inbox records the send before it removes the row.
        while tables.has_row(&command, &key).await.map_err(cannot_tell)?
            || sagas.sends.will_begin(&command, &key).await?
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
