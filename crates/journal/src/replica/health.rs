//! Says why a replica is degraded.

use super::shared::ReplicaShared;
use super::{history_scrub, index_repair};

/// All reasons in one text. Those that may last must neither hide another one nor be hidden.
pub(super) fn degraded(shared: &ReplicaShared, of_log: Option<String>) -> Option<String> {
    let first = match shared.failure.get() {
        Some(fault) => Some(format!("the journal has stopped: {fault}")),
        None => of_log.or_else(|| index_repair::degraded(shared)).or_else(|| of_upkeep(shared)),
    };
    let removals =
        shared.disk.as_ref().and_then(|disk| disk.checkpoints.removals.degraded(&*disk.host));
    let reasons = [first, history_scrub::degraded(shared), removals].into_iter().flatten();
    reasons.reduce(|all, next| format!("{all}; {next}"))
}

fn of_upkeep(shared: &ReplicaShared) -> Option<String> {
    let disk = shared.disk.as_ref()?;
    Some(match disk.checkpoint_fault() {
        Some(fault) => {
            format!("no checkpoint can be written, so the log cannot be trimmed: {fault}")
        }
        None => format!("cannot compact the history: {}", disk.compactor.fault()?),
    })
}
