//! Moves a module with its data into an application of its own. It decides which jobs run on which side.
//!
//! The monolith [marks](jobs) the jobs of the module, which holds them, and makes a backup. Then it ends them. The new
//! application restores that backup, and [adopts](adopt) only the marked jobs.

mod jobs;

use std::sync::Arc;

use catga_core::{Fault, FaultCode};

use self::jobs::{Job, Jobs};
use super::backup::BackupMaker;
use crate::command::catalog::Handler;
use crate::command::forward::{ReleaseAnswer, release_of};
use crate::jobs::agenda::Agenda;
use crate::jobs::agenda::restore::HANDED_OVER;
use crate::jobs::calls::{HandOverRecord, ImportRecord, Link};
use crate::{Backup, BackupError, Backups};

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
pub(crate) async fn hand_over(
    (agenda, link): (&Agenda, &Link),
    (backups, into): (&Arc<BackupMaker>, Backups),
    send_prefixes: &[&str],
) -> Result<HandedOver, BackupError> {
    let (commands, application) = (&*agenda.commands, &link.application);
    let journal = commands.node.current_journal().await?;
    let (offset, mut record) = ImportRecord::of(link, commands).await?;
    if record.hand_over.as_ref().is_some_and(|it| it.is_done) {
        Jobs::read(agenda)
            .await?
            .end(agenda, |job| job.incarnation == HANDED_OVER, application)
            .await?;
        return Err(refused(format!("the module was handed over to `{application}` before")));
    }
    if record.incarnation.is_some() {
        return Err(refused(format!(
            "`{application}` has already answered, so it has a journal of its own"
        )));
    }
    check_members(agenda).await?;
    let jobs = Jobs::read(agenda).await?;
    let is_moved = |job: &Job| job.is_foreign(agenda) || job.has_name_in(send_prefixes);
    jobs.check_children(agenda).await?;
    jobs.set_incarnation(agenda, is_moved, (HANDED_OVER, application)).await?;

    let own =
        agenda.catalog.handlers().filter(|(_, handler)| !matches!(handler, Handler::Imported(_)));
    let (incarnation, marked_at) = (journal.incarnation(), journal.applied().get().0);
    let commands_left = own.map(|(name, _)| name.to_owned()).collect();
    record.hand_over =
        Some(HandOverRecord { incarnation, marked_at, commands_left, is_done: false });
    record.begins_after = marked_at;
    commands.request_writes(record.writes(link, Some(offset))).await?;
    let backup = backups.make(into).await?;
    let (offset, mut record) = ImportRecord::of(link, commands).await?;
    record.hand_over.iter_mut().for_each(|it| it.is_done = true);
    commands.request_writes(record.writes(link, Some(offset))).await?;

    let jobs = Jobs::read(agenda).await?;
    let (sagas, sends) =
        jobs.end(agenda, |job| job.incarnation == HANDED_OVER, application).await?;
    tracing::info!(application, sagas, sends, backup = backup.number, "handed a module over");
    Ok(HandedOver {
        backup,
        sagas,
        sends,
        named_sends_left: jobs.named_sends_to(agenda, application),
    })
}

/// Runs before `resume`. If this journal is the backup of a hand-over, it keeps only the jobs that were handed over. A
/// program that has the module and the rest again takes them back.
pub(crate) async fn adopt(agenda: &Agenda) -> Result<(), Fault> {
    let commands = &*agenda.commands;
    let journal = commands.node.current_journal().await?;
    for (application, offset, record) in ImportRecord::all(journal).await? {
        let Some(hand_over) = record.hand_over.filter(|_| agenda.links.get(&application).is_err())
        else {
            continue;
        };
        let is_own = |name: &String| {
            agenda.catalog.get(name).is_ok_and(|it| !matches!(it.handler, Handler::Imported(_)))
        };
        let is_monolith = hand_over.commands_left.iter().any(is_own)
            || hand_over.incarnation == journal.incarnation();
        match (hand_over.is_done, is_monolith) {
            (true, true) => continue,
            (true, false) => {
                let message = format!(
                    "this backup was made after the hand-over to `{application}`, and lacks its jobs; restore the one \
                     that the hand-over has made"
                );
                return Err(Fault::new(FaultCode::WrongState, message).of_call());
            }
            (false, _) => {}
        }
        let (jobs, own) = (Jobs::read(agenda).await?, journal.incarnation());
        if !is_monolith {
            jobs.end(
                agenda,
                |job| ![HANDED_OVER, own].contains(&job.incarnation),
                "the former application",
            )
            .await?;
        }
        jobs.set_incarnation(agenda, |job| job.incarnation == HANDED_OVER, (own, &application))
            .await?;
        commands.request_writes(ImportRecord::removal(&application, offset)).await?;
    }
    Ok(())
}

/// Fails unless each member has the commands of this node. One that has the module would go on recording its events.
async fn check_members(agenda: &Agenda) -> Result<(), BackupError> {
    let (node, own) = (&agenda.commands.node, &agenda.commands.releases.own);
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
