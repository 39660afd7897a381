//! Checks before the first call that the journals of a caller and its callee fit together.
//!
//! This matters when a module moves into an application of its own. `imports hand-over` marks the module's open work
//! items and makes a backup, from which the new application is restored. With any other backup, or with none, an item
//! would run on both sides or on neither. To tell these cases apart, the check looks at the backups from which each
//! journal was restored.
//!
//! This file also records that a move was undone. At the callee, it checks that the journal is the one that the caller
//! knows.

use catga_journal::{Journal, Survives};
use catga_vocabulary::{Fault, FaultCode, Offset, Position, StreamName};

use super::description::Description;
use super::{Calls, HandOverRecord, ImportRecord, Link};
use crate::command::catalog::Handler;
use crate::command::commit::Writes;
use crate::command::handled;
use crate::command::lineage::Lineage;
use crate::command::stored::{encode, read};

fn taken_back_key() -> StreamName {
    StreamName::from_stored("catga.agenda/taken-back")
}

/// If the move of a module was undone in this journal, returns the incarnation that began the move. This journal has
/// then run the work items of both sides.
pub(crate) async fn taken_back(journal: &dyn Journal) -> Result<Option<u64>, Fault> {
    Ok(read(journal, &taken_back_key()).await?.map(|(_, incarnation)| incarnation))
}

/// Adds a record to `writes` which says that the move `hand_over` was undone.
pub(crate) fn take_back(hand_over: &HandOverRecord, writes: &mut Writes) {
    writes.put(taken_back_key(), encode(&hand_over.incarnation));
}

/// For each module that has moved out of this application, the position at which its open work items were marked.
pub(crate) async fn handed_over(journal: &dyn Journal) -> Result<Vec<Position>, Fault> {
    let records = ImportRecord::all(journal).await?.into_iter();
    Ok(records.filter_map(|import| Some(import.record.hand_over?.position())).collect())
}

/// Returns `None` unless `caller` and this application were once one application. Otherwise returns the caller's
/// incarnation as recorded in this journal, or zero if none is recorded yet.
pub(crate) async fn parted_from(calls: &Calls, caller: &str) -> Result<Option<u64>, Fault> {
    let Ok(link) = calls.links.get(caller) else { return Ok(None) };
    let journal = calls.journal();
    let record = ImportRecord::read(journal, caller).await?;
    let is_parted = record.begins_after > 0
        || (record.incarnation.is_none() && link.first_own_event(journal).await?.is_some());
    Ok(is_parted.then(|| record.incarnation.unwrap_or_default()))
}

/// True if one of `restores` used a backup that was made after the position `marked`, in the same incarnation.
pub(super) fn has_backup_after(restores: &[Position], marked: Position) -> bool {
    restores
        .iter()
        .any(|backup| backup.incarnation == marked.incarnation && backup.offset > marked.offset)
}

/// True if one of `restores` used a backup of `incarnation`.
fn has_backup_of(restores: &[Position], incarnation: u64) -> bool {
    restores.iter().any(|backup| backup.incarnation == incarnation)
}

/// Fails if a work item could run on both sides or on neither, or if an event would be missed. Otherwise returns the
/// offset up to which both journals have the same history, which is zero unless a module has moved.
///
/// `hand_over` is set if the module has moved from this application to the `callee`.
pub(super) async fn check(
    calls: &Calls,
    link: &Link,
    hand_over: Option<&HandOverRecord>,
    callee: &Description,
) -> Result<Offset, Fault> {
    let journal = calls.journal();
    let application = &link.application;
    let own = journal.incarnation();
    let restores = Lineage::read(journal).await?.restores();
    let backup_of_callee =
        restores.iter().find(|backup| backup.incarnation == callee.position.incarnation);
    let is_own_or_ancestor =
        |incarnation| incarnation == own || has_backup_of(&restores, incarnation);

    let common = match (hand_over, backup_of_callee) {
        (Some(hand_over), _) => check_new_application(hand_over, callee),
        (None, _) if has_backup_of(&callee.restored_from, own) => {
            Err("was restored from a backup of this application; use `imports hand-over`")
        }
        // This journal was restored from a backup of the callee: the new application is calling the one that its module
        // has left.
        (None, Some(backup)) => {
            let is_of_move =
                callee.handed_over.iter().any(|marked| has_backup_after(&[*backup], *marked));
            if is_of_move && taken_back(journal).await? != Some(backup.incarnation) {
                Ok(backup.offset)
            } else {
                Err(
                    "has jobs that this application would repeat; restore this one from the backup that \
                     `imports hand-over` has made there, and resume it with the new program",
                )
            }
        }
        (None, None) => {
            let knows_other_journal =
                callee.parted_from.is_some_and(|known| !is_own_or_ancestor(known));
            let mut moves = callee.handed_over.iter();
            if knows_other_journal && !moves.any(|marked| has_backup_after(&restores, *marked)) {
                Err(
                    "has the earlier work of this application, which this journal would repeat; give this one its data \
                     directory, or the backup of `imports hand-over`",
                )
            } else {
                Ok(Offset::ZERO)
            }
        }
    };
    let common = common.map_err(|why| refused(format!("`{application}` {why}")))?;
    if common != Offset::ZERO {
        check_events_are_copied(calls, link, callee)?;
        return Ok(common);
    }

    // No module has moved. Fail now if one should have, because no move is possible once the first work item has been
    // sent.
    link.check_first_copy(journal).await?;
    let has_common_ancestor =
        callee.restored_from.iter().any(|backup| is_own_or_ancestor(backup.incarnation));
    if let Some(command) = handled_here(calls, link).await?.first()
        && !has_common_ancestor
    {
        return Err(refused(format!(
            "`{command}` has run in this journal, and `{application}` lacks that data; stop it, and move the \
             module with `imports hand-over`. Only if it is to begin without that data, run `imports resume`"
        )));
    }
    Ok(common)
}

/// Checks that the `callee` continues from the backup of `hand_over`, and returns the end of the common history.
fn check_new_application(
    hand_over: &HandOverRecord,
    callee: &Description,
) -> Result<Offset, &'static str> {
    if !has_backup_after(&callee.restored_from, hand_over.position()) {
        return Err("was not restored from the backup that `imports hand-over` has made");
    }
    if callee.taken_back == Some(hand_over.incarnation) {
        return Err(
            "has run as the whole program since its restore; restore the backup of the hand-over again",
        );
    }
    Ok(Offset(hand_over.marked_at))
}

/// After a move, fails if this program reads an event type that the `callee` now records, but the import does not copy
/// that type. Adding the type in a later release would be too late, since the events until then would be missing.
fn check_events_are_copied(calls: &Calls, link: &Link, callee: &Description) -> Result<(), Fault> {
    let application = &link.application;
    let is_exported = |name: &&str| {
        callee.events.iter().any(|event| event.names.iter().any(|exported| exported == name))
    };
    match calls.links.uncopied_events(&calls.commands).into_iter().find(is_exported) {
        Some(event) => Err(refused(format!(
            "`{application}` exports `{event}`, which this application reads; add it to the events of the import"
        ))),
        None => Ok(()),
    }
}

/// The imported commands that this application once ran itself, with an effect in its own journal.
async fn handled_here(calls: &Calls, link: &Link) -> Result<Vec<&'static str>, Fault> {
    let mut found = Vec::new();
    for (name, handler) in calls.catalog.handlers() {
        if matches!(handler, Handler::Imported(imported) if imported.application == *link.import())
            && calls.node.journal.record(&handled::key(name)).await?.is_some()
        {
            found.push(name);
        }
    }
    Ok(found)
}

/// Forgets that the commands of `link` have run in this journal, for `imports resume`. The callee may then begin
/// without the data of those commands.
pub(crate) async fn abandon_handled(calls: &Calls, link: &Link) -> Result<(), Fault> {
    let mut writes = Writes::default();
    for command in handled_here(calls, link).await? {
        writes.delete(handled::key(command));
    }
    if writes.records.is_empty() {
        return Ok(());
    }
    // Fail unless the callee is running: an operator can only accept the callee's data once that data exists.
    link.describe(calls).await?;
    calls.commands.request_writes(writes).await
}

/// Returns the name of an import that still needs `imports hand-over`. The commands of such an import have run in this
/// journal, and their module has not moved yet.
pub(crate) async fn awaiting_hand_over(calls: &Calls) -> Result<Option<&str>, Fault> {
    for link in &calls.links.0 {
        let record = ImportRecord::read(calls.journal(), &link.application).await?;
        if record.incarnation.is_none()
            && record.awaited_hand_over().is_none()
            && !handled_here(calls, link).await?.is_empty()
        {
            return Ok(Some(&link.application));
        }
    }
    Ok(None)
}

/// Runs at the callee. Fails unless `journal` is the incarnation `known` to the caller, or was restored from it.
///
/// A mismatch suggests that the callee was started on the wrong directory, where recorded commands would be lost.
pub(crate) async fn check_descends(journal: &dyn Journal, known: u64) -> Result<(), Fault> {
    if known == journal.incarnation()
        || journal.guarantees().survives == Survives::Nothing
        || has_backup_of(&Lineage::read(journal).await?.restores(), known)
    {
        return Ok(());
    }
    Err(refused(
        "the callee has another journal than before; give it the right one, or run `imports resume` at the caller"
            .to_owned(),
    ))
}

fn refused(why: String) -> Fault {
    Fault::new(FaultCode::DependencyUnavailable, why)
}
