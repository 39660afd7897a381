//! Checks at the start of a node that the program fits any module move that the journal has recorded.
//!
//! A move takes a module out of its program (the *monolith*) into a new application, which is restored from a backup of
//! the monolith. A journal records the move before that backup is made, and adds the backup's number afterwards. The
//! move is *incomplete* in any journal that lacks the number, including one that was just restored from that backup.
//!
//! Commands and subscribers run as soon as a node has started, and do not wait for the operator's `resume`. So these
//! checks cannot be left to the [adoption](super::adoption) of the moved work items, which runs only at `resume`.

use catga_journal::Journal;
use catga_vocabulary::{Fault, FaultCode};

use super::{backup_name, handles, is_new_program};
use crate::calls::{HandOverRecord, ImportRecord, origin};
use crate::command::Commands;
use crate::command::catalog::Catalog;
use crate::command::commit::Writes;
use crate::scheduler::listing::ScannedRecord;

/// Invalidates the backup of an incomplete move, once the module runs in this journal again. It replaces
/// `HandOverRecord::marked_at`, the offset at which the move began. A backup is accepted only if its offset exceeds
/// `marked_at`, and no offset exceeds `u64::MAX`.
const OUTDATED: u64 = u64::MAX;

/// Fails if the program has a module that has moved out of this journal. The module would record events that the new
/// application never gets.
pub(crate) async fn check_not_handed_over(
    journal: &dyn Journal,
    catalog: &Catalog,
) -> Result<(), Fault> {
    for ScannedRecord { name: application, record, .. } in ImportRecord::all(journal).await? {
        if let Some(HandOverRecord { backup: Some(number), commands_moved, .. }) = record.hand_over
            && let Some(command) = commands_moved.iter().find(|command| handles(catalog, command))
        {
            let message = format!(
                "this program handles `{command}`, and this journal has handed that module over to `{application}`; \
                 run a release that imports it, or restore {} if this is the new application",
                backup_name(number)
            );
            return Err(Fault::new(FaultCode::WrongState, message));
        }
    }
    Ok(())
}

/// Records that the monolith's program starts on a journal with an incomplete move. There are two such cases:
///
/// - The journal was restored from the backup of the move. The program then repeats work of the real monolith in this
///   journal, so the journal must never become the new application.
/// - The move was interrupted, and the program has the module again. A backup of that move then lacks the module's new
///   work, and so must never be accepted.
pub(crate) async fn note_former_program(
    commands: &Commands,
    catalog: &Catalog,
) -> Result<(), Fault> {
    let journal = &*commands.node.journal;
    for ScannedRecord { name: application, offset, mut record } in
        ImportRecord::all(journal).await?
    {
        let incomplete = record.hand_over.as_mut().filter(|hand_over| hand_over.backup.is_none());
        let Some(hand_over) = incomplete else { continue };
        let mut writes = Writes::default();

        let is_restored = hand_over.incarnation != journal.incarnation();
        if is_restored {
            // Record nothing if this program is the new application, since the backup was made for it.
            if is_new_program(catalog, hand_over) {
                continue;
            }
            if origin::taken_back(journal).await? != Some(hand_over.incarnation) {
                origin::take_back(hand_over, &mut writes);
            }
        }

        let has_module = hand_over.commands_moved.iter().any(|command| handles(catalog, command));
        if has_module && hand_over.marked_at != OUTDATED {
            hand_over.marked_at = OUTDATED;
            writes.append(record.writes_of(&application, Some(offset)));
        }

        if writes.records.is_empty() {
            continue;
        }
        match commands.request_writes(writes).await {
            // Another node has started at the same time, and has changed the record first.
            Err(fault) if fault.code() == FaultCode::Contention => {}
            written => written?,
        }
    }
    Ok(())
}
