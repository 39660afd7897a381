//! Says why a replica is degraded.

use super::shared::ReplicaShared;
use super::{history_scrub, index_repair};

/// All reasons in one text. Those that may last must neither hide another one nor be hidden.
pub(super) fn degraded(shared: &ReplicaShared, of_log: Option<String>) -> Option<String> {
    let first = match shared.failure.get() {
        Some(fault) => Some(format!("the journal has stopped: {fault}")),
        None => of_log.or_else(|| index_repair::degraded(shared)).or_else(|| of_compactor(shared)),
    };
    let removals =
        shared.disk.as_ref().and_then(|disk| disk.checkpoints.removals.degraded(&*disk.host));
    let reasons = [
        first,
        of_checkpoints(shared),
        history_scrub::degraded(shared),
        of_compressor(shared),
        removals,
    ];
    let reasons = reasons.iter().filter_map(Option::as_deref).collect::<Vec<_>>();
    (!reasons.is_empty()).then(|| reasons.join("; "))
}

fn of_compactor(shared: &ReplicaShared) -> Option<String> {
    let fault = shared.disk.as_ref()?.compactor_fault.lock().clone()?;
    Some(format!("cannot compact the history: {fault}"))
}

fn of_compressor(shared: &ReplicaShared) -> Option<String> {
    let fault = shared.disk.as_ref()?.compressor_fault.lock().clone()?;
    Some(format!("cannot compress the history: {fault}"))
}

fn of_checkpoints(shared: &ReplicaShared) -> Option<String> {
    let fault = shared.disk.as_ref()?.checkpoint_fault()?;
    Some(format!("no checkpoint can be written, so the log cannot be trimmed: {fault}"))
}
