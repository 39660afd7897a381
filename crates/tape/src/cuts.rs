//! Cuts the head of the tape, and handles records that were removed from it.
//!
//! The chain does not depend on cuts: a node whose next place is missing fetches a snapshot. The rules here keep the
//! state on at least two disks, of which one may be a backup, and ensure that members need no snapshot. Cuts behind a
//! [checkpoint in the store](crate::stored_checkpoint) have rules of their own.
//!
//! Without a running peer, the leader also keeps the window of its last backup, for a refill. A node with
//! `journal.checkpoint_in_database` reports no place for `journal.cut_log`, so an older leader never cuts.

use std::sync::atomic::Ordering;

use crate::peers::heartbeats;
use crate::shared::TapeShared;
use crate::{Ends, snapshots, stored_checkpoint};

/// The place up to which this node allows a cut that leaves the history only on the disks of nodes; 0 for none.
pub(crate) fn allowed_place(shared: &TapeShared) -> u64 {
    if shared.options.keeps_checkpoint_in_store { 0 } else { unneeded_place(shared) }
}

/// The place up to which this node allows a cut behind a checkpoint in the store; none without that option.
pub(crate) fn allowed_behind_stored(shared: &TapeShared) -> Option<u64> {
    shared.options.keeps_checkpoint_in_store.then(|| unneeded_place(shared))
}

/// The last place that a restart of this node does not read; 0 if the node allows no kind of cut.
fn unneeded_place(shared: &TapeShared) -> u64 {
    if is_allowed(shared) { shared.checkpointed.load(Ordering::Acquire) } else { 0 }
}

fn is_allowed(shared: &TapeShared) -> bool {
    let options = &shared.options;
    (options.cuts_tape || options.keeps_checkpoint_in_store) && options.data_dir.is_some()
}

/// Makes this node known to the leader, whose later cuts then spare it. Returns a place that no earlier cut has passed,
/// or none if the leader does not answer.
pub(crate) async fn ask_to_be_spared(shared: &TapeShared) -> Option<u64> {
    let cursor = shared.view().cursor.clone();
    if !is_allowed(shared) || shared.leads_at(&cursor) {
        return Some(0);
    }
    let Some(leader) = &cursor.leader else { return Some(0) };
    let within = shared.options.timing.election_timeout * 2;
    let status = heartbeats::ask(shared, leader, within).await.ok()?;
    status.leads.then_some(status.place)
}

/// As the leader, removes the records up to the place that all members allow. The next check repeats a failed cut.
pub(crate) async fn cut(shared: &TapeShared, ends: Ends) {
    let backed_up = shared.backed_up.load(Ordering::Acquire);
    let of_peers = shared.members.lock().cut_place(shared.host.now(), backed_up);
    let node = shared.name();
    let place = allowed_place(shared).min(of_peers);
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
/// allows cuts or the store has a checkpoint of them. The next check repeats a failed checkpoint.
pub(crate) async fn note_first_place(shared: &TapeShared, first: u64) {
    let is_new = first > shared.view().removed_below.unwrap_or(1);
    if !is_new || first <= unneeded_place(shared) + 1 {
        return;
    }
    let node = shared.name();
    if !is_allowed(shared) {
        // The next check asks again after a failure.
        let Ok(is_covered) = stored_checkpoint::covers_cut(shared, first).await else { return };
        shared.view().is_cut_covered = is_covered;
        if !is_covered {
            tracing::error!(%node, "{}", removed_records(shared, first));
        }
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
    if is_allowed(shared) || shared.view().is_cut_covered {
        return None;
    }
    let first = shared.view().removed_below?;
    Some(removed_records(shared, first))
}

fn removed_records(shared: &TapeShared, first: u64) -> String {
    format!(
        "the records before place {first} were removed from {}, so only the nodes have them: keep the data \
         directories, and make a backup",
        shared.store
    )
}
