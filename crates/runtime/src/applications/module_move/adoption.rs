//! Completes or undoes the move of a module when an operator runs `resume`.
//!
//! If the journal has a move that is not complete, the result depends on the program that runs on the journal:
//!
//! - The new application keeps the marked jobs, and ends the jobs that stayed in the monolith.
//! - The monolith, in a release that has the module again, takes the marked jobs back and keeps all others.
//!
//! Either way, the record of the move is then removed.

use catga_core::{Fault, FaultCode};
use catga_host::BoxFuture;
use catga_journal::failpoints::Failpoint;

use super::jobs::{OpenJob, OpenJobs};
use super::move_out::end_marked_jobs;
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

/// Gives the marked jobs of each incomplete move to the running program. `resume` calls this before it lets any job
/// run.
pub(crate) fn adopt(calls: &Calls) -> BoxFuture<'_, Result<(), Fault>> {
    Box::pin(async move {
        let mut conflicts = Conflicts::default();
        while conflicts.must_repeat(try_adopt(calls).await)? {}
        Ok(())
    })
}

/// One try of [`adopt`]. It conflicts if the record of an import changes meanwhile.
async fn try_adopt(calls: &Calls) -> Result<(), Fault> {
    let commands = &*calls.commands;
    let scheduler = &calls.scheduler;
    let journal = commands.node.current_journal().await?;
    let imports = ImportRecord::all(journal).await?;
    let mut moves = imports.iter().filter_map(|import| import.record.hand_over.as_ref());
    let any_move_is_incomplete = moves.any(|hand_over| hand_over.backup.is_none());

    for ScannedRecord { name: application, offset, record } in imports {
        let Some(hand_over) = record.hand_over else { continue };
        // This program imports the module, so it has nothing to adopt. It only ends the jobs that a complete move has
        // left marked. That must wait while any move is incomplete, since the marks may then belong to that move.
        if calls.links.get(&application).is_ok() {
            if hand_over.backup.is_some() && !any_move_is_incomplete {
                end_marked_jobs(calls, &application).await?;
            }
            continue;
        }
        // This move was completed earlier.
        if hand_over.backup.is_some() {
            continue;
        }

        let is_new = running_program(calls, &application, &hand_over)? == Program::NewApplication;
        if is_new && origin::taken_back(journal).await? == Some(hand_over.incarnation) {
            let message = "the former program has run on this journal since its restore, so work would be \
                           repeated; restore the backup of the hand-over again";
            return Err(Fault::new(FaultCode::WrongState, message).of_call());
        }

        let jobs = OpenJobs::read(scheduler).await?;
        let own_incarnation = journal.incarnation();
        if is_new && !Failpoint::JobOnBothSides.is_active() {
            // A job with this journal's incarnation has begun since the restore, or was adopted by an earlier try.
            let runs_in_monolith =
                |job: &OpenJob| ![HANDED_OVER, own_incarnation].contains(&job.incarnation);
            jobs.change(scheduler, &runs_in_monolith, Move::End("the former application")).await?;
        }
        let unmark = Move::Mark(own_incarnation, &application);
        jobs.change(scheduler, &OpenJob::is_marked, unmark).await?;

        // The record is removed last, so that an interrupted adoption is repeated.
        let mut writes = ImportRecord::removal(&application, offset);
        if is_new {
            // The keys of jobs are derived from the secret of their import. Each restore of this backup must give a job
            // the same key, so the random secret of each unused import is replaced by one derived from the backup.
            for link in &calls.links.0 {
                let (offset, mut import) = ImportRecord::of(link, commands).await?;
                if import.incarnation.is_none() {
                    import.secret = request::key_of(&[&record.secret]).into_bytes();
                    writes.append(import.writes(link, Some(offset)));
                }
            }
        } else if hand_over.incarnation != own_incarnation {
            // The monolith runs on the backup, so this journal can no longer become the new application.
            origin::take_back(&hand_over, &mut writes);
        }
        commands.request_writes(writes).await?;
        rehearse_again(scheduler).await;
    }
    Ok(())
}

/// Tells by its commands which program this node runs. Fails if the program is too unlike both.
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
