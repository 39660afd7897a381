//! The rule of the [gate](super::gate): in which cases a journal does not continue its backups, and what to do then.

use catga_core::{Fault, FaultCode, Offset, StreamName, Timestamp};
use catga_journal::{Ancestry, Journal, Replacement, Survey};

use crate::command::lineage::is_resumed;
use crate::command::stored::read;
use crate::{Backup, Backups};

/// The key of the record that a journal gets if it is founded with a directory for backups. It has the incarnation.
pub(super) const FOUNDED: &str = "catga.agenda/founded-with-backups";

/// Why a journal must not serve beside its backups.
#[derive(Clone, Debug)]
pub(super) enum Refusal {
    /// A restored journal has taken its place, or its original still served when it was resumed.
    Replaced(Replacement),
    /// It lacks effects of its own newest backup.
    Behind(Backup),
    /// It was founded in the belief that there are no backups, and all are of unrelated journals. This is the newest.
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
            && (is_new || was_founded_with_backups(journal).await?)
        {
            return Ok(Some(Self::Unrelated(newest.clone())));
        }
        if survey.awaits_succession(ancestry)
            && let Some(later) = survey.since_restore(ancestry)
            && is_resumed(journal).await?
        {
            return Ok(Some(Self::Overtaken(later.clone())));
        }
        Ok(None)
    }

    /// True if no effect that this node has yet to apply can lift the refusal. The node then needs no quorum, which it
    /// may not get, since its peers stop for the same reason.
    pub(super) fn is_final(&self, journal: &dyn Journal, survey: &Survey) -> bool {
        match self {
            Self::Replaced(_) => true,
            Self::Behind(backup) => {
                journal.applied().get() >= backup.position.offset
                    && survey.waiver(backup, journal.incarnation()).is_none()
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
            Self::Behind(Backup { number, at, .. }) => format!(
                "backup {number} of {at} in {dir} has commands that this journal lacks, as on an older copy of its \
                 disks or of its database"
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

    /// The fault with which a node of the journal `incarnation` refuses to start, or stops.
    pub(super) fn fault(&self, backups: &Backups, survey: &Survey, incarnation: u64) -> Fault {
        let dir = backups.dir().display();
        let restore = |number: &u64| {
            format!(
                "stop all nodes, move their data directories away, and run `restore {dir} --which {number} --into \
                 DATA_DIR --name NODE_ID`. For a journal on servers, add `--to postgres` or `--to nats`, and \
                 `--replace {incarnation:x}`"
            )
        };
        let remedy = match self {
            Self::Replaced(_) => {
                "If this is a copy, unset BACKUP_DIR, or set another. Otherwise send all clients to that journal, and \
                 keep this data directory, which may have commands that it lacks. A node of this machine joins it with \
                 an empty directory"
                    .to_owned()
            }
            Self::Behind(Backup { number, .. }) => format!(
                "If the newer data is left, start on that. Otherwise {}. For a trial, unset BACKUP_DIR",
                restore(number)
            ),
            Self::Unrelated(Backup { number, .. }) => format!(
                "If that is another service, set another directory or prefix in BACKUP_DIR. If these nodes have begun \
                 empty after a loss, {}",
                restore(number)
            ),
            Self::Overtaken(Backup { number, .. }) => format!(
                "If this is a copy, unset BACKUP_DIR, or set another. To get the later commands of the original, {}",
                restore(number)
            ),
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

/// True if the journal was new when it got its directory: it may have begun empty while the volume of the
/// backups was missing. A journal that had its data before only shares the directory with another service.
async fn was_founded_with_backups(journal: &dyn Journal) -> Result<bool, Fault> {
    let founded = read::<u64>(journal, &StreamName::from_stored(FOUNDED)).await?;
    Ok(founded.is_some_and(|(_, incarnation)| incarnation == journal.incarnation()))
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
