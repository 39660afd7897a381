//! Decides whether two journals may call each other, by the backups from which they were restored.
//!
//! After a move, a job runs on one side only if the new application has the backup of the hand-over.

use catga_core::{Fault, FaultCode, Offset, Position, StreamName};
use catga_journal::{Journal, Survives};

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

/// The incarnation whose hand-over was undone in this journal, which has then run the jobs of both sides.
pub(crate) async fn taken_back(journal: &dyn Journal) -> Result<Option<u64>, Fault> {
    Ok(read(journal, &taken_back_key()).await?.map(|(_, incarnation)| incarnation))
}

pub(crate) fn take_back(hand_over: &HandOverRecord, writes: &mut Writes) {
    writes.put(taken_back_key(), encode(&hand_over.incarnation));
}

/// The positions at which this journal has marked the jobs of a module.
pub(crate) async fn handed_over(journal: &dyn Journal) -> Result<Vec<Position>, Fault> {
    let records = ImportRecord::all(journal).await?.into_iter();
    Ok(records.filter_map(|(_, _, record)| Some(record.hand_over?.position())).collect())
}

/// The incarnation that this journal knows of `caller`, or zero; none unless it has the earlier events of `caller`.
pub(crate) async fn parted_from(calls: &Calls, caller: &str) -> Result<Option<u64>, Fault> {
    let (Ok(link), journal) = (calls.links.get(caller), calls.journal()) else {
        return Ok(None);
    };
    let record = ImportRecord::read(journal, caller).await?;
    let is_parted = record.begins_after > 0
        || (record.incarnation.is_none() && link.first_own_event(journal).await?.is_some());
    Ok(is_parted.then(|| record.incarnation.unwrap_or_default()))
}

/// True if one of `restores` had a backup that was made after the jobs were `marked`.
pub(super) fn has_backup_after(restores: &[Position], marked: Position) -> bool {
    restores.iter().any(|it| it.incarnation == marked.incarnation && it.offset > marked.offset)
}

/// Fails if a job could run on both sides or on none, or an event would be missed. It runs before the first call.
/// Returns the offset up to which both journals are the same one.
pub(super) async fn check(
    (calls, link): (&Calls, &Link),
    hand_over: Option<&HandOverRecord>,
    callee: &Description,
) -> Result<Offset, Fault> {
    let journal = calls.journal();
    let application = &link.application;
    let own = journal.incarnation();
    let restores = Lineage::read(journal).await?.restores();
    let backup = restores.iter().find(|it| it.incarnation == callee.position.incarnation);
    let is_undone = |incarnation, taken_back| taken_back == Some(incarnation);
    let has_backup_of_callee =
        || callee.handed_over.iter().flatten().any(|it| has_backup_after(&restores, *it));
    let is_known = |known| known == own || restores.iter().any(|it| it.incarnation == known);
    let common = match (hand_over, backup) {
        (Some(it), _) if !has_backup_after(&callee.restored_from, it.position()) => {
            Err("was not restored from the backup that `imports hand-over` has made")
        }
        (Some(it), _) if is_undone(it.incarnation, callee.taken_back) => Err(
            "has run as the whole program since its restore; restore the backup of the hand-over again",
        ),
        (Some(it), _) => Ok(Offset(it.marked_at)),
        (None, _) if callee.restored_from.iter().any(|it| it.incarnation == own) => {
            Err("was restored from a backup of this application; use `imports hand-over`")
        }
        (None, Some(backup)) => {
            let is_of_hand_over =
                |all: &Vec<_>| all.iter().any(|it| has_backup_after(&[*backup], *it));
            match callee.handed_over.as_ref().is_none_or(is_of_hand_over)
                && !is_undone(backup.incarnation, taken_back(journal).await?)
            {
                true => Ok(backup.offset),
                false => Err(
                    "has jobs that this application would repeat; restore this one from the backup that \
                     `imports hand-over` has made there, and resume it with the new program",
                ),
            }
        }
        (None, None)
            if callee.parted_from.is_some_and(|it| !is_known(it)) && !has_backup_of_callee() =>
        {
            Err(
                "has the earlier work of this application, which this journal would repeat; give this one its data \
                 directory, or the backup of `imports hand-over`",
            )
        }
        (None, None) => Ok(Offset::ZERO),
    };
    let common = common.map_err(|why| refused(format!("`{application}` {why}")))?;
    if common == Offset::ZERO {
        // Before any job, so that a hand-over stays possible.
        link.check_first_copy(journal).await?;
        let is_kin = callee.restored_from.iter().any(|it| is_known(it.incarnation));
        return match handled_here(calls, link).await?.first().filter(|_| !is_kin) {
            None => Ok(common),
            Some(command) => Err(refused(format!(
                "`{command}` has run in this journal, and `{application}` lacks that data; stop it, and move the \
                 module with `imports hand-over`. Only if it is to begin without that data, run `imports resume`"
            ))),
        };
    }
    // A type that is imported later would lack the events in between.
    let is_exported =
        |name: &&str| callee.events.iter().any(|it| it.names.iter().any(|it| it == name));
    match calls.links.uncopied_events(&calls.commands).into_iter().find(is_exported) {
        Some(event) => Err(refused(format!(
            "`{application}` exports `{event}`, which this application reads; add it to the events of the import"
        ))),
        None => Ok(common),
    }
}

/// The commands of the import that have had an effect in this journal.
async fn handled_here(calls: &Calls, link: &Link) -> Result<Vec<&'static str>, Fault> {
    let mut found = Vec::new();
    for (name, handler) in calls.catalog.handlers() {
        if matches!(handler, Handler::Imported(it) if it.application == *link.import())
            && calls.node.journal.record(&handled::key(name)).await?.is_some()
        {
            found.push(name);
        }
    }
    Ok(found)
}

/// Lets the first call go to a callee that lacks the effects of its commands in this journal.
pub(crate) async fn abandon_handled(calls: &Calls, link: &Link) -> Result<(), Fault> {
    let mut writes = Writes::default();
    handled_here(calls, link).await?.into_iter().for_each(|it| writes.delete(handled::key(it)));
    if writes.records.is_empty() {
        return Ok(());
    }
    // An operator decides that only about a callee that runs.
    link.describe(calls).await?;
    calls.commands.request_writes(writes).await
}

/// The application of an import whose module has run in this journal, and is not handed over yet.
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

/// Fails if the callee's `journal` does not go on from the incarnation that its caller knows. It may be the wrong
/// directory, whose commands would be lost.
pub(crate) async fn check_descends(journal: &dyn Journal, known: u64) -> Result<(), Fault> {
    if known == journal.incarnation()
        || journal.guarantees().survives == Survives::Nothing
        || Lineage::read(journal).await?.restores().iter().any(|it| it.incarnation == known)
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
