//! Runs `imports hand-over` in the *monolith*, the application that a module leaves. It marks the module's open work
//! items (sagas and jobs), makes a backup for the new application, and ends the marked items.
//!
//! The order of these steps lets each item run on exactly one side. A marked item does not run, so the backup has the
//! item's last state. The monolith ends its copy of the item only after the backup is recorded. The command may be
//! interrupted after any step, and can then be repeated.

use std::sync::Arc;

use catga_host::BoxFuture;
use catga_journal::Journal;
use catga_vocabulary::{Fault, FaultCode};

use super::open_items::{OpenItem, OpenItems};
use super::{HandedOver, backup_name, moving_aggregates};
use crate::calls::{Calls, HandOverRecord, ImportRecord, Link};
use crate::command::catalog::{Catalog, Handler};
use crate::command::forward::{ReleaseAnswer, release_of};
use crate::maintenance::backups::BackupMaker;
use crate::maintenance::rehearsal::rehearse_again;
use crate::scheduler::listing::ScannedRecord;
use crate::scheduler::restore::{HANDED_OVER, Move};
use crate::{BackupError, Backups};

/// Moves a module to the application that `link` leads to (the *callee*), through a backup that is written to
/// `destination`.
///
/// The work items that move are those that this application can neither run locally nor pass on to an import, and the
/// jobs whose names begin with one of `send_prefixes`.
pub(crate) fn move_out<'a>(
    calls: &'a Calls,
    link: &'a Link,
    backups: &'a Arc<BackupMaker>,
    destination: Backups,
    send_prefixes: &'a [&'a str],
) -> BoxFuture<'a, Result<HandedOver, BackupError>> {
    Box::pin(async move {
        let commands = &*calls.commands;
        let scheduler = &calls.scheduler;
        let application = &link.application;
        if link.shard.is_some() {
            let why = "a module moves into one application, and not into shards";
            return Err(refused(why.to_owned()));
        }

        let journal = commands.node.current_journal().await?;
        let (offset, mut record) = ImportRecord::of(link, commands).await?;
        if let Some(number) = record.hand_over.as_ref().and_then(|hand_over| hand_over.backup) {
            // An earlier `imports hand-over` has already recorded its backup. Repeat its last step in case it was
            // interrupted, and then refuse.
            end_marked_items(calls, application).await?;
            let backup = backup_name(number);
            return Err(refused(format!(
                "the module was handed over to `{application}` before, in {backup}"
            )));
        }
        if record.incarnation.is_some() {
            return Err(refused(format!(
                "`{application}` has already answered, so it has a journal of its own"
            )));
        }
        check_release(calls, link).await?;

        let items = OpenItems::read(scheduler).await?;
        let moves = |item: &OpenItem| item.is_foreign(scheduler) || item.has_name_in(send_prefixes);
        items.check_children(scheduler).await?;
        items.change(scheduler, &moves, Move::Mark(HANDED_OVER, application)).await?;

        // The move is recorded before the backup, so that the new application finds the record in its journal.
        let hand_over = record_of_move(journal, &calls.catalog, application);
        let marked_at = hand_over.marked_at;
        record.hand_over = Some(hand_over);
        // Both journals will have the events up to here, so the import must copy only later ones from the new
        // application.
        record.begins_after = marked_at;
        commands.request_writes(record.writes(link, Some(offset))).await?;

        let backup = backups.make(destination).await?;
        // A node may have started meanwhile in a release that still has the module, and the backup may lack its work.
        // Such a node overwrites `marked_at`, so check that it is unchanged.
        let (offset, mut record) = ImportRecord::of(link, commands).await?;
        let hand_over = record.hand_over.as_mut();
        let Some(hand_over) = hand_over.filter(|hand_over| hand_over.marked_at == marked_at) else {
            return Err(refused("a release with the module has started meanwhile".to_owned()));
        };
        hand_over.backup = Some(backup.number);
        commands.request_writes(record.writes(link, Some(offset))).await?;

        // The list is read again, since the earlier one does not show the marks.
        let items = OpenItems::read(scheduler).await?;
        let (sagas, sends) =
            items.change(scheduler, &OpenItem::is_marked, Move::End(application)).await?;
        rehearse_again(scheduler).await;
        tracing::info!(application, sagas, sends, backup = backup.number, "handed a module over");

        let named_sends_left = items.named_sends_to(scheduler, application);
        Ok(HandedOver { backup, sagas, sends, named_sends_left })
    })
}

/// Fails unless the release that the members run is ready for the move.
async fn check_release(calls: &Calls, link: &Link) -> Result<(), BackupError> {
    check_members(calls).await?;
    check_other_imports(calls, link).await?;
    check_read_events(calls, link).await
}

/// Creates the record of a move to `application` whose work items have just been marked.
///
/// The record lists the commands that move and those that stay. A node later compares its own commands with these lists
/// to find out whether it is the monolith or the new application.
fn record_of_move(journal: &dyn Journal, catalog: &Catalog, application: &str) -> HandOverRecord {
    let mut hand_over = HandOverRecord {
        incarnation: journal.incarnation(),
        marked_at: journal.applied().get().0,
        ..HandOverRecord::default()
    };
    for (name, handler) in catalog.handlers() {
        match handler {
            Handler::Imported(imported) if imported.application == application => {
                hand_over.commands_moved.push(name.to_owned());
            }
            Handler::Imported(_) => {}
            _ => hand_over.commands_left.push(name.to_owned()),
        }
    }
    hand_over
}

/// Makes the operator choose which named jobs move, since the new application cannot replace or remove those that
/// stay.
///
/// The choice is needed only if a pending job of one of the module's commands has a name. The check then fails if
/// `prefixes` is empty, or if one of them matches no job.
pub(crate) async fn check_named_sends(
    calls: &Calls,
    link: &Link,
    prefixes: &[&str],
) -> Result<(), BackupError> {
    let (_, record) = ImportRecord::of(link, &calls.commands).await?;
    let items = OpenItems::read(&calls.scheduler).await?;
    let left = items.named_sends_to(&calls.scheduler, &link.application);

    let has_chosen =
        !prefixes.is_empty() && prefixes.iter().all(|prefix| items.has_name_with(prefix));
    // Skip the check if a move has already begun, since the choice was made then. Also skip it if the callee has
    // already answered: `move_out` then refuses with a clearer message.
    let is_too_late = record.hand_over.is_some() || record.incarnation.is_some();
    if has_chosen || left.is_empty() || is_too_late {
        return Ok(());
    }
    Err(refused(format!(
        "the named jobs {left:?} would stay here, and `{}` could neither replace nor remove them; move its own with \
         `--with-sends PREFIX`, where each prefix matches a job, or keep all with `--with-sends none`",
        link.application
    )))
}

/// Ends the work items that an interrupted move has left marked. Called once the callee of `link` has answered, and has
/// turned out to be restored from the backup of that move.
pub(crate) async fn finish_interrupted(calls: &Calls, link: &Link) -> Result<(), Fault> {
    for other in &calls.links.0 {
        // End nothing while any imported application has never answered. Some marked work items may be waiting to move
        // there, and a mark does not say which module its item belongs to.
        if ImportRecord::has_never_answered(calls.journal(), &other.application).await? {
            return Ok(());
        }
    }
    end_marked_items(calls, &link.application).await
}

/// Ends every work item that is still marked, without compensation, since the item continues in `application`.
pub(super) async fn end_marked_items(calls: &Calls, application: &str) -> Result<(), Fault> {
    let items = OpenItems::read(&calls.scheduler).await?;
    items.change(&calls.scheduler, &OpenItem::is_marked, Move::End(application)).await?;
    rehearse_again(&calls.scheduler).await;
    Ok(())
}

/// Fails unless every member has the same commands as this node. A member that still had the module would go on
/// recording the module's events after the backup.
async fn check_members(calls: &Calls) -> Result<(), BackupError> {
    let node = &calls.node;
    let own = &calls.commands.releases.own;
    let Some(peers) = &node.peers else { return Ok(()) };

    for member in peers.members().into_iter().filter(|member| member.name != node.name) {
        let why = match release_of(&**peers, &member.name).await {
            ReleaseAnswer::Announced { release, .. } if release.has_commands_of(own) => continue,
            ReleaseAnswer::Announced { .. } => "has other commands than this node",
            ReleaseAnswer::Silent | ReleaseAnswer::Stopping => "does not answer",
        };
        let name = member.name;
        return Err(refused(format!(
            "{name} {why}, so it may still have the module; finish the release, or remove it"
        )));
    }
    Ok(())
}

/// Fails if another import may have replaced a module too. The work items of the two modules could not be told apart.
async fn check_other_imports(calls: &Calls, link: &Link) -> Result<(), BackupError> {
    // An earlier release may have handed a module over through an import that this release has renamed or removed.
    // Refuse while that new application has not answered yet.
    for ScannedRecord { name: application, record, .. } in
        ImportRecord::of_former_imports(calls).await?
    {
        if let Some(number) = record.awaited_hand_over().and_then(|hand_over| hand_over.backup) {
            return Err(refused(format!(
                "a module was handed over to `{application}` in backup {number}; start it from there, under any name"
            )));
        }
    }

    for other in calls.links.0.iter().filter(|other| other.application != link.application) {
        let (_, record) = ImportRecord::of(other, &calls.commands).await?;
        if record.incarnation.is_none() && record.hand_over.is_none() {
            return Err(refused(format!(
                "`{}` has never answered either, so some jobs may be its own; start it, or move one module in each release",
                other.application
            )));
        }
    }
    Ok(())
}

/// Fails if the program reads an event of a stream that moves, and does not import that event. The reader would never
/// get another one.
async fn check_read_events(calls: &Calls, link: &Link) -> Result<(), BackupError> {
    let application = &link.application;
    let moving = moving_aggregates::find(calls, application).await?;
    let uncopied = calls.links.uncopied_events(&calls.commands);
    let events = calls.commands.releases.catalog.used_events();
    for event in events.iter().filter(|event| uncopied.contains(&event.name)) {
        let Some(&category) = event.categories.first() else { continue };
        let name = event.name;
        let why = format!(
            "this application reads `{name}`, which only `{application}` would record; export and import it, or \
             remove its readers"
        );
        let source = calls.node.copied.source_of(category);
        if source == Some(application.as_str()) {
            return Err(refused(why));
        }

        let is_of_both = link.recorded_by_both.iter().any(|names| names.contains(&name));
        if source.is_none() && moving.contains(category) && !is_of_both {
            return Err(refused(format!(
                "{why}. If this application records it too and needs only its own, add \
                 `.recorded_by_both::<(…,)>()` to the import"
            )));
        }
    }
    Ok(())
}

fn refused(why: String) -> BackupError {
    Fault::new(FaultCode::WrongState, format!("cannot hand over: {why}")).of_call().into()
}
