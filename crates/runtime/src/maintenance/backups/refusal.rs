//! The rule of the [gate](super::gate): in which cases a journal does not continue its backups, and what to do then.

use catga_journal::{Ancestry, Journal, Replacement, Survey};
use catga_vocabulary::{Fault, FaultCode, Offset, StreamName, Timestamp};
use prost::Message;

use crate::command::lineage::is_resumed;
use crate::command::stored::read;
use crate::{Backup, Backups};

/// The key of the [`Founding`].
pub(super) const FOUNDED: &str = "catga.agenda/founded-with-backups";

/// The record that a journal gets if it is founded with a directory for backups.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Founding {
    #[prost(uint64, tag = "1")]
    pub(super) incarnation: u64,
    /// The wall time. Earlier releases have not stored it.
    #[prost(uint64, optional, tag = "2")]
    pub(super) at_ms: Option<u64>,
}

/// Why a journal must not serve beside its backups.
#[derive(Clone, Debug)]
pub(super) enum Refusal {
    /// A restored journal has taken its place, or its original still served when it was resumed.
    Replaced(Replacement),
    /// It lacks effects of its own newest backup.
    Behind(Backup),
    /// It was founded in the belief that there are no backups, and all are older ones of unrelated journals. This is the newest.
    Unrelated(Backup),
    /// It was restored and resumed, but its original has made this backup since the restore.
    Overtaken(Backup),
}

impl Refusal {
    /// Compares what this node has applied with `survey`. A node that lags must catch up before it trusts a refusal.
    /// `is_new` is true if this process has started on an empty journal.
    pub(super) async fn find(
        journal: &dyn Journal,
        ancestry: &Ancestry,
        survey: &Survey,
        is_new: bool,
    ) -> Result<Option<Self>, Fault> {
        if let Some(replacement) = survey.replacement(ancestry) {
            return Ok(Some(Self::Replaced(replacement)));
        }
        if let Some(own) = &survey.own
            && !has_effect(journal, own.position.offset, own.stamp)?
            && !is_waived(journal, survey, own)?
        {
            return Ok(Some(Self::Behind(own.clone())));
        }
        if let Some(newest) = unrelated(journal, ancestry, survey)?
            && was_founded_after(journal, newest).await?.unwrap_or(is_new)
        {
            return Ok(Some(Self::Unrelated(newest.clone())));
        }
        if let Some(later) = overtaking(ancestry, survey)
            && is_resumed(journal).await?
        {
            return Ok(Some(Self::Overtaken(later.clone())));
        }
        Ok(None)
    }

    /// True if no effect that this node has yet to apply can lift the refusal. The node then needs no quorum, which it
    /// may not get, since its peers stop for the same reason. `applied` is from before the refusal was found.
    pub(super) fn is_final(&self, applied: Offset, incarnation: u64, survey: &Survey) -> bool {
        match self {
            Self::Replaced(_) => true,
            Self::Behind(backup) => {
                applied >= backup.position.offset && survey.waiver(backup, incarnation).is_none()
            }
            Self::Unrelated(_) | Self::Overtaken(_) => false,
        }
    }

    /// What is wrong, in a clause.
    pub(super) fn cause(&self, backups: &Backups) -> String {
        let dir = backups.dir().display();
        match self {
            Self::Replaced(Replacement { by, at_ms, .. }) => format!(
                "the backups in {dir} say that the journal {by:x} has replaced this one at {}",
                Timestamp::from_millis(*at_ms)
            ),
            Self::Behind(Backup { number, at, node, .. }) => format!(
                "backup {number} of {at} in {dir}, which `{node}` has made, has commands that this journal lacks, as on \
                 an older copy of its disks or of its database"
            ),
            Self::Unrelated(Backup { number, at, .. }) => format!(
                "{dir} has only backups of another journal, and the newest is {number} of {at}"
            ),
            Self::Overtaken(Backup { number, at, .. }) => format!(
                "this journal is a restored one, and its original has made backup {number} of {at} in {dir} since \
                 that restore"
            ),
        }
    }

    /// The fault with which a node of `journal` refuses to start, or stops.
    pub(super) fn fault(&self, backups: &Backups, survey: &Survey, journal: &dyn Journal) -> Fault {
        let remedy = match self {
            Self::Replaced(_) => {
                "If this is a copy, unset BACKUP_DIR, or set another. Otherwise send all clients to that journal, and \
                 keep this data directory, which may have commands that it lacks. A node of this machine joins it with \
                 an empty directory"
                    .to_owned()
            }
            Self::Behind(backup) => format!(
                "If the newer data is left, start on that: check DATA_DIR and the addresses of the servers. If a copy \
                 has made that backup, stop the copy, and insist as below. Otherwise {}. For a trial, unset BACKUP_DIR, \
                 and set CATGA_HOLD_JOBS=true. Erased people may be readable there",
                restore_steps(backups, backup, journal)
            ),
            Self::Unrelated(backup) => format!(
                "If that is another service, set another directory or prefix in BACKUP_DIR. If these nodes have begun \
                 empty after a loss, {}",
                restore_steps(backups, backup, journal)
            ),
            Self::Overtaken(backup) => overtaken_remedy(backups, backup, journal),
        };
        let insist = if backups.insists() && survey.was_insisted {
            "BACKUP_FOUND_ANYWAY is ignored, since it is left from an earlier start. It counts again after one start \
             without it"
        } else {
            "To serve this journal as it is, and give up the commands that it lacks, start once with \
             BACKUP_FOUND_ANYWAY=true"
        };
        let message =
            format!("this node does not serve: {}. {remedy}. {insist}", self.cause(backups));
        Fault::new(FaultCode::WrongState, message)
    }
}

/// The newest backup, if all are of unrelated journals, and no operator has let this journal follow them.
pub(super) fn unrelated<'s>(
    journal: &dyn Journal,
    ancestry: &Ancestry,
    survey: &'s Survey,
) -> Result<Option<&'s Backup>, Fault> {
    match survey.unrelated(ancestry) {
        Some(newest) if !is_waived(journal, survey, newest)? => Ok(Some(newest)),
        _ => Ok(None),
    }
}

/// True if the journal was new when it got its directory, and `backup` is older: the journal may have begun empty while
/// the volume of the backups was missing. Otherwise it only shares the directory with another service. `None` if the
/// journal has no record of a founding.
async fn was_founded_after(journal: &dyn Journal, backup: &Backup) -> Result<Option<bool>, Fault> {
    let founded = read::<Founding>(journal, &StreamName::from_stored(FOUNDED)).await?;
    Ok(founded.map(|(_, Founding { incarnation, at_ms })| {
        let is_later = at_ms.is_none_or(|at_ms| backup.at.as_millis() <= at_ms);
        incarnation == journal.incarnation() && is_later
    }))
}

/// A backup that the original of a restored journal has made since the restore, unless it is replaced already.
pub(super) fn overtaking<'s>(ancestry: &Ancestry, survey: &'s Survey) -> Option<&'s Backup> {
    if survey.awaits_succession(ancestry) { survey.since_restore(ancestry) } else { None }
}

/// The fault of a `resume` that would leave `journal` [overtaken](Refusal::Overtaken) by `backup`.
pub(super) fn resume_fault(backups: &Backups, backup: &Backup, journal: &dyn Journal) -> Fault {
    let message = format!(
        "nothing was resumed: {}. {}. To resume this journal as it is, stop all nodes of the original, restart this \
         node with BACKUP_FOUND_ANYWAY=true, and run `resume` on it. That loses nothing if no client has reached the \
         original since the restore",
        Refusal::Overtaken(backup.clone()).cause(backups),
        overtaken_remedy(backups, backup, journal)
    );
    Fault::new(FaultCode::WrongState, message)
}

fn overtaken_remedy(backups: &Backups, backup: &Backup, journal: &dyn Journal) -> String {
    format!(
        "If this is a copy, unset BACKUP_DIR, or set another. Only if the original has taken commands since the restore \
         that you prefer to this journal's, {}",
        restore_steps(backups, backup, journal)
    )
}

/// The steps that put `backup` in the place of `journal`, and keep the commands that only the journal has.
fn restore_steps(backups: &Backups, backup: &Backup, journal: &dyn Journal) -> String {
    let id = journal.incarnation();
    let to_servers = match journal.guarantees().log {
        "raft" | "memory" => String::new(),
        "postgres" => format!(
            " with `--replace {id:x}` and `--to postgres`, or `--to nats` if the nodes use NATS"
        ),
        _ => format!(" with `--replace {id:x}` and `--to nats`"),
    };
    format!(
        "restore that backup, which drops each command that only this journal has: stop all nodes, save each data \
         directory with `backup --stopped DATA_DIR --into NEW`, and move it away. On one node only, run `restore {} \
         --which {} --into DATA_DIR --name NODE_ID`{to_servers}. Start the others with empty directories. `dump` \
         lists the commands of a moved directory, so that you can send them again",
        backups.dir().display(),
        backup.number
    )
}

/// True if an operator has let this very journal lack `backup`.
pub(super) fn is_waived(
    journal: &dyn Journal,
    survey: &Survey,
    backup: &Backup,
) -> Result<bool, Fault> {
    match survey.waiver(backup, journal.incarnation()) {
        Some((offset, stamp)) => has_effect(journal, offset, stamp),
        None => Ok(false),
    }
}

/// True if `journal` has the effect at `offset`.
///
/// A copy of a data directory keeps the incarnation of its original, but may have other effects. So the *stamp*, a hash
/// of the effect's id and time, must match too. Old backups have none.
fn has_effect(journal: &dyn Journal, offset: Offset, stamp: Option<u64>) -> Result<bool, Fault> {
    if journal.applied().get() < offset {
        return Ok(false);
    }
    Ok(stamp.is_none() || stamp == journal.stamp(offset)?)
}
