//! A restore brings back the keys of people who were erased after the backup. So each backup updates a list of all
//! erased people, and a restored node erases them again before it serves.

use std::path::Path;
use std::sync::Arc;

use catga_core::{Fault, FaultCode, Offset, person_record};
use catga_host::Files;
use catga_journal::segment::SegmentError;
use catga_journal::{BackupError, Backups, ErasedPeople, Journal, RecordPage};

use crate::FindingCode;
use crate::command::Commands;
use crate::command::people::keys::{RecordedPerson, person_erased};

const LOG_TARGET: &str = "catga_runtime::upkeep::people::erasures";

/// The most people that a finding names.
const NAMED_MAX: usize = 100;

/// Adds the erased people to the next backup in `into`. Blocks.
pub(crate) async fn with_erased(
    commands: Arc<Commands>,
    into: Backups,
) -> Result<Backups, BackupError> {
    let files = commands.node.host.files();
    let journal = &*commands.node.journal;
    // Other members, or an earlier release, may have had the root keys that this node lacks.
    if commands.people.person_cipher().is_err() && !may_have_people(journal).await {
        return Ok(into);
    }
    // A rehearsal's copy runs with its jobs held. If it took over the list, then a restore of production would erase
    // the customers on whom the rehearsal has tried an erasure.
    if commands.node.supervisor.is_held()
        && into.lists_erasures_of_another(&files, journal.incarnation())?
    {
        return Ok(into);
    }
    let list = into.erased_updated(&files, journal).await?;
    Ok(into.with_erased(list))
}

/// True also if the index cannot be read: the list comes from the history, and the backup waits for a repair.
async fn may_have_people(journal: &dyn Journal) -> bool {
    let prefix = person_record("");
    // A journal without a time reads no ranges of records.
    journal.time_ms().is_some()
        && journal.records(prefix.as_str(), prefix.as_str(), 1).await != Ok(RecordPage::default())
}

/// Erases the people whom the restore of a backup has brought back into the data directory `dir`. Returns the offset
/// before these erasures, if there were any.
pub(crate) async fn erase_again(
    commands: &Commands,
    files: &dyn Files,
    dir: &Path,
) -> Result<Option<Offset>, Fault> {
    let list = ErasedPeople::read(files, dir).map_err(unusable)?;
    if list.is_empty() {
        return Ok(None);
    }
    let before = commands.node.journal.applied().get();
    let mut count = 0;
    for id in list.ids() {
        if !matches!(commands.people.recorded_person(id).await?, RecordedPerson::Erased) {
            let (event, records) = person_erased(id, "erased again after a restore");
            commands.append_with_records(event, records).await?;
            count += 1;
        }
    }
    tracing::info!(target: LOG_TARGET, count, "repeated the erasures of people after a restore");
    ErasedPeople::remove(files, dir).map_err(unusable)?;
    Ok((count > 0).then_some(before))
}

/// Reports the people whom `backups` list as erased, and whose keys this journal has. They are not erased
/// here, since the list may be that of an unrelated journal.
pub(super) async fn report_missed(commands: &Commands, backups: &Backups) -> Result<(), Fault> {
    let node = &commands.node;
    let list = backups.erased_with_later(&node.host.files()).map_err(unusable)?;
    let mut missed = with_keys(commands, list.ids().collect()).await?;
    if !missed.is_empty() {
        // Another member may have listed an erasure that this node has not applied.
        node.confirmed_head(node.limits.deadline).await?;
        missed = with_keys(commands, missed).await?;
    }
    if !missed.is_empty() {
        let message = format!(
            "the backups in {} list people as erased whose data this journal has ({} in all), as after an erasure \
             between `restore` and the first start, or on an older copy of the data directory; erase them again: {}",
            backups.dir().display(),
            missed.len(),
            missed[..missed.len().min(NAMED_MAX)].join(", ")
        );
        node.findings.warn(FindingCode::ErasureMissed.finding(message));
    }
    Ok(())
}

async fn with_keys<'a>(commands: &Commands, ids: Vec<&'a str>) -> Result<Vec<&'a str>, Fault> {
    let mut known = Vec::new();
    for id in ids {
        if let RecordedPerson::Known { .. } = commands.people.recorded_person(id).await? {
            known.push(id);
        }
    }
    Ok(known)
}

fn unusable(error: SegmentError) -> Fault {
    let message = format!("cannot repeat the erasures of people after a restore: {error}");
    Fault::new(FaultCode::Unreadable, message)
}
