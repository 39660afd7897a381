//! Cuts the head of the tape, and handles records that were removed from it.
//!
//! The chain does not depend on cuts: a node whose next place is missing fetches a snapshot. The rules here keep the
//! state on at least two disks, of which one may be a backup, and ensure that members need no snapshot.

use std::sync::atomic::Ordering;

use crate::shared::TapeShared;
use crate::{Ends, snapshots};

/// The place up to which this node allows a cut; 0 for none.
pub(crate) fn allowed_place(shared: &TapeShared) -> u64 {
    if is_allowed(shared) { shared.checkpointed.load(Ordering::Acquire) } else { 0 }
}

fn is_allowed(shared: &TapeShared) -> bool {
    shared.options.cuts_tape && shared.options.data_dir.is_some()
}

/// As the leader, removes the records up to the place that all members allow. The next check repeats a failed cut.
pub(crate) async fn cut(shared: &TapeShared, ends: Ends) {
    let backed_up = shared.backed_up.load(Ordering::Acquire);
    let of_peers = shared.members.lock().cut_place(shared.host.now(), backed_up);
    let (node, place) = (shared.name(), allowed_place(shared).min(of_peers));
    // A tape that is too short is being repaired.
    if place < ends.first || place >= ends.last || !shared.leads_at(&shared.view().cursor) {
        return;
    }
    match shared.tape().cut(place + 1).await {
        Ok(()) => tracing::debug!(%node, place, "cut the log"),
        Err(error) => tracing::warn!(%node, place, %error, "cannot cut the log; retrying"),
    }
}

/// Writes a checkpoint if barriers have moved the bookmark, so that restarts and cuts need not wait for another entry.
/// The next check retries after a failure.
pub(crate) async fn checkpoint_barriers(shared: &TapeShared) {
    let due = shared.checkpoint_due.load(Ordering::Acquire);
    if shared.checkpointed.load(Ordering::Acquire) < due
        && let Err(fault) = snapshots::make(shared).await
    {
        tracing::warn!(node = %shared.name(), %fault, "cannot write a checkpoint; retrying");
    }
}

/// Makes sure that a restart does not need the records below `first`, and reports their removal unless this node
/// allows cuts. The next check repeats a failed checkpoint.
pub(crate) async fn note_first_place(shared: &TapeShared, first: u64) {
    let is_new = first > shared.view().removed_below.unwrap_or(1);
    if !is_new || first <= allowed_place(shared) + 1 {
        return;
    }
    let node = shared.name();
    if !is_allowed(shared) {
        tracing::error!(%node, "{}", removed_records(shared, first));
    }
    if shared.options.data_dir.is_some()
        && let Err(fault) = snapshots::make(shared).await
    {
        tracing::error!(%node, %fault, "cannot write a checkpoint of the removed records");
        return;
    }
    shared.view().removed_below = Some(first);
}

/// The warning of a node that does not allow cuts, if records were removed.
pub(crate) fn warning(shared: &TapeShared) -> Option<String> {
    let first = shared.view().removed_below.filter(|_| !is_allowed(shared))?;
    Some(removed_records(shared, first))
}

fn removed_records(shared: &TapeShared, first: u64) -> String {
    format!(
        "the records before place {first} were removed from {}, so only the nodes have them: keep the data \
         directories, and make a backup",
        shared.store
    )
}
