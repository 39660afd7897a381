//! Hands the work items of a moved module to the running program when an operator runs `resume`. That carries the move
//! through, or undoes it.
//!
//! A move takes a module out of its program (the *monolith*) into a new application, which is restored from a backup of
//! the monolith. Before that backup, the module's open items (sagas and jobs) are *marked*, which stops them from
//! running. After the backup, its number is recorded in the monolith's journal. A move is *complete* in a journal that
//! has this number, and *incomplete* in one that lacks it.
//!
//! The restored journal always has an incomplete move, since the backup was made before its number was recorded. What
//! `resume` does with an incomplete move depends on which program runs on the journal:
//!
//! - The new application unmarks the marked items so that they run. It ends its copies of the monolith's other items.
//! - The monolith, in a release that has the module again, unmarks the marked items and keeps all others.
//!
//! Either way, the record of the move is then removed.

use catga_host::BoxFuture;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{Fault, FaultCode};

use super::move_out::end_marked_items;
use super::open_items::{OpenItem, OpenItems};
use super::{commands_left_in, is_new_program};
use crate::calls::{Calls, HandOverRecord, ImportRecord, origin, request};
use crate::maintenance::rehearsal::rehearse_again;
use crate::scheduler::conflicts::Conflicts;
use crate::scheduler::listing::ScannedRecord;
use crate::scheduler::restore::{HANDED_OVER, Move};

/// The program that runs on a journal whose move is not complete.
#[derive(Clone, Copy, PartialEq)]
enum Program {
    /// The monolith, in a release that has the module again.
    Monolith,
    NewApplication,
}

/// For each incomplete move, unmarks the marked work items so that the running program takes them over. `resume` calls
/// this before it lets any item run.
pub(crate) fn adopt(calls: &Calls) -> BoxFuture<'_, Result<(), Fault>> {
    Box::pin(async move {
        let mut conflicts = Conflicts::default();
        while conflicts.must_repeat(try_adopt(calls).await)? {}
        Ok(())
    })
}

/// One try of [`adopt`]. It fails with a conflict if an `ImportRecord` changes meanwhile.
async fn try_adopt(calls: &Calls) -> Result<(), Fault> {
    let commands = &*calls.commands;
    let scheduler = &calls.scheduler;
    let journal = commands.node.current_journal().await?;
    let imports = ImportRecord::all(journal).await?;
    let mut moves = imports.iter().filter_map(|import| import.record.hand_over.as_ref());
    let any_move_is_incomplete = moves.any(|hand_over| hand_over.backup.is_none());

    for ScannedRecord { name: application, offset, record } in imports {
        let Some(hand_over) = record.hand_over else { continue };
        // This program imports the module, so it is the monolith after the move, and adopts nothing. If the move is
        // complete, the marked work items belong to the new application, so end those that are left here. But not while
        // another move is incomplete: a mark does not name its move, so the items of that move would end too.
        if calls.links.get(&application).is_ok() {
            if hand_over.backup.is_some() && !any_move_is_incomplete {
                end_marked_items(calls, &application).await?;
            }
            continue;
        }
        // Only an incomplete move has work items to adopt.
        if hand_over.backup.is_some() {
            continue;
        }

        let is_new = running_program(calls, &application, &hand_over)? == Program::NewApplication;
        if is_new && origin::taken_back(journal).await? == Some(hand_over.incarnation) {
            let message = "the former program has run on this journal since its restore, so work would be \
                           repeated; restore the backup of the hand-over again";
            return Err(Fault::new(FaultCode::WrongState, message).of_call());
        }

        let items = OpenItems::read(scheduler).await?;
        let own_incarnation = journal.incarnation();
        if is_new && !Failpoint::JobOnBothSides.is_active() {
            // End the work items that stay in the monolith. Keep the marked ones, and those with this journal's
            // incarnation: they began after the restore, or were adopted by an earlier try.
            let runs_in_monolith =
                |item: &OpenItem| ![HANDED_OVER, own_incarnation].contains(&item.incarnation);
            items.change(scheduler, &runs_in_monolith, Move::End("the former application")).await?;
        }
        let unmark = Move::Mark(own_incarnation, &application);
        items.change(scheduler, &OpenItem::is_marked, unmark).await?;

        // The record is removed last, so that an interrupted adoption is repeated.
        let mut writes = ImportRecord::removal(&application, offset);
        if is_new {
            // A work item that calls an import gets an idempotency key derived from that import's secret. If the backup
            // lacks the import, its secret is drawn at random after the restore. A second restore of the same backup
            // would draw another, so the item would get another key and run twice. So for each import that has never
            // answered, derive the secret from one that is in the backup.
            for link in &calls.links.0 {
                let (offset, mut import) = ImportRecord::of(link, commands).await?;
                if import.incarnation.is_none() {
                    import.secret = request::key_of(&[&record.secret]).into_bytes();
                    writes.append(import.writes(link, Some(offset)));
                }
            }
        } else if hand_over.incarnation != own_incarnation {
            // The monolith's program runs on the restored backup. Record that, so that this journal can never become
            // the new application.
            origin::take_back(&hand_over, &mut writes);
        }
        commands.request_writes(writes).await?;
        rehearse_again(scheduler).await;
    }
    Ok(())
}

/// Works out which of the two programs this node runs, from the commands that it handles. Fails if they fit neither.
fn running_program(
    calls: &Calls,
    application: &str,
    hand_over: &HandOverRecord,
) -> Result<Program, Fault> {
    // The new application always runs on a restored journal.
    let is_restored = hand_over.incarnation != calls.node.journal.incarnation();
    if !is_restored {
        return Ok(Program::Monolith);
    }
    if is_new_program(&calls.catalog, hand_over) {
        return Ok(Program::NewApplication);
    }

    let left = hand_over.commands_left.len();
    let own_left = commands_left_in(&calls.catalog, hand_over);
    if own_left == left {
        return Ok(Program::Monolith);
    }
    let message = format!(
        "this is the backup of the hand-over to `{application}`, and this program has {own_left} of the {left} \
         commands that stayed behind; resume it with all of them to go back, or with at most half to go on"
    );
    Err(Fault::new(FaultCode::WrongState, message).of_call())
}
