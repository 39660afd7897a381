//! The longer steps of [`from_tx`](super::from_tx), which turns a handler's `Tx` into an effect. They are listed in the
//! order in which they run.

use catga_core::{Fault, Staged, StreamName, Tx};

use super::HandlerRun;
use crate::command::commit::Writes;
use crate::command::faults::too_late;
use crate::command::sends::names::{Replaced, check_replaced};
use crate::command::streams::boundaries::check_begun;

/// Fails unless all `streams` have events. The check may ask the leader, so for a command it is limited by the
/// deadline.
pub(super) async fn check_begun_in_time(
    run: &HandlerRun<'_>,
    streams: &[StreamName],
) -> Result<(), Fault> {
    let node = &*run.commands.node;
    let check = check_begun(&*node.journal, streams);
    match run.until {
        Some(until) => node.deadlines.by(until, check).await.map_err(|_| too_late())?,
        None => check.await,
    }
}

/// For each waiting send that `tx` replaces, finds the event or command that caused it. Also reports the replacements
/// that look like mistakes.
pub(super) async fn find_replaced(run: &HandlerRun<'_>, tx: &Tx, ran_ahead: bool) -> Replaced {
    // A copy, since the lock of the transaction cannot be held across an await.
    let sends = tx.staged_sends();
    check_replaced(&run.commands.node, run.context, &sends, run.command, ran_ahead).await
}

/// Tightens the conditions from `tx.require` if needed. Returns true if one of the conditions is on a tag.
///
/// Such a condition assumes that the handler's views included all events up to the offset of `run.guard`. If a view
/// may have lacked some, the effect counts only if no event has ever had one of the required tags.
#[inline]
pub(super) fn cover_views(run: &HandlerRun<'_>, staged: &mut Staged) -> Result<bool, Fault> {
    let requires_tag = run.views.finish(run.guard, run.read, &mut staged.conditions)?;
    if requires_tag {
        run.views.check_tags(&run.commands.node, run.decider, run.read, staged);
    } else if run.read.0 != 0 {
        run.views.check_states_guarded(&run.commands.node, run.decider, run.read, staged);
    }
    Ok(requires_tag)
}

/// Removes what a rejection does not record. The conditions stay, since the rejection is right only if they hold.
pub(super) fn discard_changes(staged: &mut Staged) {
    staged.events.clear();
    staged.sends.clear();
    staged.boundaries.clear();
    staged.indexes.clear();
}

/// Merges `added` into `writes`, in the same order as [`Writes::join`]. The added records go first, so that `writes`
/// wins if both have the same key. The added conditions go last, so that those of `writes` keep their indexes.
pub(super) fn join(added: Writes, writes: &mut Writes) {
    writes.events.extend(added.events);
    writes.records.splice(0..0, added.records);
    writes.conditions.extend(added.conditions);
}
