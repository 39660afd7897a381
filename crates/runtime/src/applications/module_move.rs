//! Moves a module with its data into an application of its own. It decides which jobs run on which side.
//!
//! The monolith [marks](jobs) the jobs of the module, which holds them, and makes a backup. Then it ends them. The new
//! application restores that backup, and [adopts](adopt) only the marked jobs.

pub(crate) mod event_use;
mod jobs;

use std::sync::Arc;

use catga_core::{Fault, FaultCode};
use catga_host::BoxFuture;
use catga_journal::Journal;
use catga_journal::failpoints::Failpoint;

use self::jobs::{Job, Jobs};
use crate::calls::{Calls, HandOverRecord, ImportRecord, Link, origin, request};
use crate::command::Commands;
use crate::command::catalog::{Catalog, Handler};
use crate::command::commit::Writes;
use crate::command::forward::{ReleaseAnswer, release_of};
use crate::maintenance::backups::BackupMaker;
use crate::maintenance::rehearsal::rehearse_again;
use crate::scheduler::conflicts::Conflicts;
use crate::scheduler::restore::{HANDED_OVER, Move};
use crate::{Backup, BackupError, Backups};

const LOG_TARGET: &str = "catga_runtime::upkeep::hand_over";

/// The mark of an interrupted hand-over after which the module has run here again. No backup exceeds it.
const OUTDATED: u64 = u64::MAX;

/// What a [hand-over](crate::ImportHandle::hand_over) has done.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct HandedOver {
    /// The backup from which the new application must be restored.
    pub backup: Backup,
    /// The number of open sagas that go on there.
    pub sagas: usize,
    /// The number of sends that run there.
    pub sends: usize,
    /// Up to 100 named sends of imported commands that stay here. The new application cannot replace or remove them.
    pub named_sends_left: Vec<String>,
}

/// Hands the jobs that this application can neither run nor call to the callee of `link`, and the sends whose names begin
/// with one of `send_prefixes`. After a failure it can be repeated.
pub(crate) fn hand_over<'a>(
    (calls, link): (&'a Calls, &'a Link),
    (backups, into): (&'a Arc<BackupMaker>, Backups),
    send_prefixes: &'a [&'a str],
) -> BoxFuture<'a, Result<HandedOver, BackupError>> {
    Box::pin(async move {
        let commands = &*calls.commands;
        let application = &link.application;
        if link.shard.is_some() {
            let why = "a module moves into one application, and not into shards";
            return Err(refused(why.to_owned()));
        }
        let journal = commands.node.current_journal().await?;
        let (offset, mut record) = ImportRecord::of(link, commands).await?;
        if let Some(number) = record.hand_over.as_ref().and_then(|it| it.backup) {
            end_marked(calls, application).await?;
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
        check_members(calls).await?;
        check_other_imports(calls, link).await?;
        let jobs = Jobs::read(&calls.scheduler).await?;
        let is_moved =
            |job: &Job| job.is_foreign(&calls.scheduler) || job.has_name_in(send_prefixes);
        jobs.check_children(&calls.scheduler).await?;
        jobs.change(&calls.scheduler, &is_moved, Move::Mark(HANDED_OVER, application)).await?;

        let incarnation = journal.incarnation();
        let marked_at = journal.applied().get().0;
        let hand_over = record.hand_over.insert(HandOverRecord {
            incarnation,
            marked_at,
            ..HandOverRecord::default()
        });
        for (name, handler) in calls.catalog.handlers() {
            match handler {
                Handler::Imported(it) if it.application == *application => {
                    hand_over.commands_moved.push(name.to_owned())
                }
                Handler::Imported(_) => {}
                _ => hand_over.commands_left.push(name.to_owned()),
            }
        }
        record.begins_after = marked_at;
        commands.request_writes(record.writes(link, Some(offset))).await?;
        let backup = backups.make(into).await?;
        let (offset, mut record) = ImportRecord::of(link, commands).await?;
        let Some(hand_over) = record.hand_over.as_mut().filter(|it| it.marked_at == marked_at)
        else {
            return Err(refused("a release with the module has started meanwhile".to_owned()));
        };
        hand_over.backup = Some(backup.number);
        commands.request_writes(record.writes(link, Some(offset))).await?;

        let jobs = Jobs::read(&calls.scheduler).await?;
        let (sagas, sends) =
            jobs.change(&calls.scheduler, &Job::is_handed_over, Move::End(application)).await?;
        rehearse_again(&calls.scheduler).await;
        tracing::info!(target: LOG_TARGET, application, sagas, sends, backup = backup.number, "handed a module over");
        Ok(HandedOver {
            backup,
            sagas,
            sends,
            named_sends_left: jobs.named_sends_to(&calls.scheduler, application),
        })
    })
}

/// Fails if named sends to the module would stay here, and the operator has named no prefix or a mistyped one.
pub(crate) async fn check_named_sends(
    calls: &Calls,
    link: &Link,
    prefixes: &[&str],
) -> Result<(), BackupError> {
    let (_, record) = ImportRecord::of(link, &calls.commands).await?;
    let jobs = Jobs::read(&calls.scheduler).await?;
    let left = jobs.named_sends_to(&calls.scheduler, &link.application);
    let are_known = !prefixes.is_empty() && prefixes.iter().all(|it| jobs.has_name_with(it));
    if are_known || left.is_empty() || record.hand_over.is_some() || record.incarnation.is_some() {
        return Ok(());
    }
    Err(refused(format!(
        "the named sends {left:?} would stay here, and `{}` could neither replace nor remove them; move its own with \
         `--with-sends PREFIX`, where each prefix matches a send, or keep all with `--with-sends none`",
        link.application
    )))
}

/// Ends the jobs of a hand-over that this journal has not seen to its end, once the new application has answered.
pub(crate) async fn finish_answered(calls: &Calls, link: &Link) -> Result<(), Fault> {
    for other in &calls.links.0 {
        // The jobs of another module may be marked for its hand-over.
        if ImportRecord::has_never_answered(calls.journal(), &other.application).await? {
            return Ok(());
        }
    }
    end_marked(calls, &link.application).await
}

/// Ends the jobs that an interrupted hand-over has left.
async fn end_marked(calls: &Calls, application: &str) -> Result<(), Fault> {
    let jobs = Jobs::read(&calls.scheduler).await?;
    jobs.change(&calls.scheduler, &Job::is_handed_over, Move::End(application)).await?;
    rehearse_again(&calls.scheduler).await;
    Ok(())
}

fn backup_name(number: u64) -> String {
    match number {
        0 => "the backup of the hand-over".to_owned(),
        _ => format!("backup {number}"),
    }
}

/// Runs before `resume`. If this journal is the backup of a hand-over, it keeps only the jobs that were handed over. A
/// program that has the module and the rest again takes them back.
pub(crate) fn adopt(calls: &Calls) -> BoxFuture<'_, Result<(), Fault>> {
    Box::pin(async move {
        let mut conflicts = Conflicts::default();
        while conflicts.must_repeat(try_adopt(calls).await)? {}
        Ok(())
    })
}

async fn try_adopt(calls: &Calls) -> Result<(), Fault> {
    let commands = &*calls.commands;
    let journal = commands.node.current_journal().await?;
    let all = ImportRecord::all(journal).await?;
    let is_under_way =
        all.iter().any(|(.., it)| it.hand_over.as_ref().is_some_and(|it| it.backup.is_none()));
    for (application, offset, record) in all {
        let Some(hand_over) = record.hand_over else { continue };
        if calls.links.get(&application).is_ok() {
            // The jobs of another module may be marked for a hand-over that is under way.
            if hand_over.backup.is_some() && !is_under_way {
                end_marked(calls, &application).await?;
            }
            continue;
        }
        let Some(is_monolith) = is_monolith(calls, &application, &hand_over)? else { continue };
        if !is_monolith && origin::taken_back(journal).await? == Some(hand_over.incarnation) {
            let message = "the former program has run on this journal since its restore, so work would be \
                           repeated; restore the backup of the hand-over again";
            return Err(Fault::new(FaultCode::WrongState, message).of_call());
        }
        let jobs = Jobs::read(&calls.scheduler).await?;
        let own = journal.incarnation();
        if !is_monolith && !Failpoint::JobOnBothSides.is_active() {
            let has_stayed = |job: &Job| ![HANDED_OVER, own].contains(&job.incarnation);
            jobs.change(&calls.scheduler, &has_stayed, Move::End("the former application")).await?;
        }
        jobs.change(&calls.scheduler, &Job::is_handed_over, Move::Mark(own, &application)).await?;
        let mut writes = ImportRecord::removal(&application, offset);
        if is_monolith && hand_over.incarnation != own {
            origin::take_back(&hand_over, &mut writes);
        }
        for link in calls.links.0.iter().filter(|_| !is_monolith) {
            // Each restore of this backup must give a job the same key.
            let (offset, mut import) = ImportRecord::of(link, commands).await?;
            if import.incarnation.is_none() {
                import.secret = request::key_of(&[&record.secret]).into_bytes();
                writes.append(import.writes(link, Some(offset)));
            }
        }
        commands.request_writes(writes).await?;
        rehearse_again(&calls.scheduler).await;
    }
    Ok(())
}

/// Fails if the program has a module that was handed over. It would record events that the new application never gets.
pub(crate) async fn check_not_handed_over(
    journal: &dyn Journal,
    catalog: &Catalog,
) -> Result<(), Fault> {
    for (application, _, record) in ImportRecord::all(journal).await? {
        if let Some(HandOverRecord { backup: Some(number), commands_moved, .. }) = record.hand_over
            && let Some(command) = commands_moved.iter().find(|it| handles(catalog, it))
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

/// Notes that the former program starts on the backup of a hand-over, or after an interrupted one. Either way that
/// backup would repeat or lack work, since commands and subscribers run before `resume`.
pub(crate) async fn note_former_program(
    commands: &Commands,
    catalog: &Catalog,
) -> Result<(), Fault> {
    let journal = &*commands.node.journal;
    for (application, offset, mut record) in ImportRecord::all(journal).await? {
        let Some(hand_over) = record.hand_over.as_mut().filter(|it| it.backup.is_none()) else {
            continue;
        };
        let mut writes = Writes::default();
        if hand_over.incarnation != journal.incarnation() {
            if 2 * commands_left_in(catalog, hand_over) <= hand_over.commands_left.len() {
                continue;
            }
            if origin::taken_back(journal).await? != Some(hand_over.incarnation) {
                origin::take_back(hand_over, &mut writes);
            }
        }
        if hand_over.marked_at != OUTDATED
            && hand_over.commands_moved.iter().any(|it| handles(catalog, it))
        {
            hand_over.marked_at = OUTDATED;
            writes.append(record.writes_of(&application, Some(offset)));
        }
        if writes.records.is_empty() {
            continue;
        }
        match commands.request_writes(writes).await {
            // Another node has started at the same time.
            Err(fault) if fault.code() == FaultCode::Contention => {}
            written => written?,
        }
    }
    Ok(())
}

fn commands_left_in(catalog: &Catalog, hand_over: &HandOverRecord) -> usize {
    hand_over.commands_left.iter().filter(|name| handles(catalog, name)).count()
}

fn handles(catalog: &Catalog, command: &str) -> bool {
    catalog.handler(command).is_some_and(|it| !matches!(it, Handler::Imported(_)))
}

/// Whether this program is the monolith with the module again, or the new application; none if the hand-over is over.
/// Both may have a few commands in common.
fn is_monolith(
    calls: &Calls,
    application: &str,
    hand_over: &HandOverRecord,
) -> Result<Option<bool>, Fault> {
    let left = hand_over.commands_left.len();
    let own_left = commands_left_in(&calls.catalog, hand_over);
    let is_restored = hand_over.incarnation != calls.node.journal.incarnation();
    let is_new = is_restored && 2 * own_left <= left;
    let message = match hand_over.backup {
        Some(_) => return Ok(None),
        None if is_new => return Ok(Some(false)),
        None if own_left == left || !is_restored => return Ok(Some(true)),
        None => format!(
            "this is the backup of the hand-over to `{application}`, and this program has {own_left} of the {left} \
             commands that stayed behind; resume it with all of them to go back, or with at most half to go on"
        ),
    };
    Err(Fault::new(FaultCode::WrongState, message).of_call())
}

/// Fails if another import may have replaced a module too. The jobs of the two modules could not be told apart.
async fn check_other_imports(calls: &Calls, link: &Link) -> Result<(), BackupError> {
    for (application, _, record) in ImportRecord::of_former_imports(calls).await? {
        if let Some(number) = record.awaited_hand_over().and_then(|it| it.backup) {
            return Err(refused(format!(
                "a module was handed over to `{application}` in backup {number}; start it from there, under any name"
            )));
        }
    }
    for other in calls.links.0.iter().filter(|it| it.application != link.application) {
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

/// Fails unless each member has the commands of this node. One that has the module would go on recording its events.
async fn check_members(calls: &Calls) -> Result<(), BackupError> {
    let node = &calls.node;
    let own = &calls.commands.releases.own;
    let Some(peers) = &node.peers else { return Ok(()) };
    for member in peers.members().into_iter().filter(|it| it.name != node.name) {
        let why = match release_of(&**peers, &member.name).await {
            ReleaseAnswer::Announced { release, .. } if release.has_commands_of(own) => continue,
            ReleaseAnswer::Announced { .. } | ReleaseAnswer::FormerBuild => {
                "has other commands than this node"
            }
            ReleaseAnswer::Silent | ReleaseAnswer::Stopping => "does not answer",
        };
        let name = member.name;
        return Err(refused(format!(
            "{name} {why}, so it may still have the module; finish the release, or remove it"
        )));
    }
    Ok(())
}

fn refused(why: String) -> BackupError {
    Fault::new(FaultCode::WrongState, format!("cannot hand over: {why}")).of_call().into()
}
