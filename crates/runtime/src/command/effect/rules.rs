//! The longer steps of [`from_tx`](super::from_tx), which turns a handler's `Tx` into an effect. They are listed in the
//! order in which they run.

use catga_vocabulary::{Fault, Staged, StreamName, Tx};

use super::{Author, HandlerRun};
use crate::command::commit::Writes;
use crate::command::faults::too_late;
use crate::command::jobs::names::{Replaced, check_replaced, give_owners, read_schedules};
use crate::command::jobs::owners::check_owners;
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

/// Runs the index methods of the aggregates that `tx` changes, which may have to read a stream. A panic becomes the
/// fault of `tx`.
pub(super) async fn check_indexes_in_time(run: &HandlerRun<'_>, tx: &Tx) -> Result<(), Fault> {
    let node = &*run.commands.node;
    // The source of `tx` would wait for the commands that queue at the stream.
    let streams = &*run.commands.streams;
    let check = async {
        if tx.check_indexes(streams).await.is_ok() {
            return Ok(());
        }
        // This node may lack an event that the appended ones rely on.
        node.confirmed_head(node.limits.deadline).await?;
        if let Err(fault) = tx.check_indexes(streams).await {
            if node.has_tenants() {
                // The panic may quote a state that has just arrived, and that belongs to another tenant.
                streams.tenants.admit_writes(tx).await?;
            }
            tx.with_staged(|staged| staged.fail(fault));
        }
        Ok::<(), Fault>(())
    };
    match run.until {
        Some(until) => node.deadlines.by(until, check).await.map_err(|_| too_late())?,
        None => check.await,
    }
}

/// Gives the named jobs of `tx` their stored names. For each waiting job that they replace, finds the event or
/// command that caused it.
pub(super) async fn find_replaced(
    run: &HandlerRun<'_>,
    tx: &Tx,
    author: &mut impl Author,
) -> Result<Replaced, Fault> {
    let node = &run.commands.node;
    // A copy, since the lock of the transaction cannot be held across an await.
    let mut sends = tx.staged_sends();
    if node.has_tenants() {
        let conditions = give_owners(node, tx.context(), &mut sends, author.work()).await?;
        tx.with_staged(|staged| {
            staged.sends.clone_from(&sends);
            staged.conditions.extend(conditions);
        });
    }

    let mut replaced = check_replaced(node, tx.context(), &sends, run.command).await;
    if replaced.is_err() {
        // An effect from which the handler has started may have removed the job that is in the way.
        author.wait_for_start_state().await;
        replaced = check_replaced(node, tx.context(), &sends, run.command).await;
    }
    let mut replaced = replaced?;
    let mut conditions = read_schedules(node, &sends, &mut replaced).await?;
    conditions.extend(check_owners(run.commands, tx.context(), &sends).await?);
    tx.with_staged(|staged| staged.conditions.extend(conditions));
    Ok(replaced)
}

/// Adds the conditions for the reads of the handler to `tx`. Returns how many conditions it had before.
#[inline(never)]
pub(super) fn add_guards(run: &HandlerRun<'_>, tx: &Tx, author: &mut impl Author) -> usize {
    let views = run.commands.views();
    let guards = tx.with_staged(|staged| views.guard(run.reads, run.has_succeeded, staged));
    let own_conditions = guards.added.start;
    author.note_guards(guards);
    own_conditions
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
