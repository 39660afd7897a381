//! Makes sure that a restore does not undo the erasure of a person.
//!
//! Erasing a person destroys the key that encrypts their data. But if a customer is erased on Tuesday, Monday's backup
//! still has the customer's key. So the backup directory holds one list of all erased people, and each backup updates
//! it. A restore copies the list into the new data directory, and the restored node erases these people again before it
//! serves.
//!
//! This file also raises a finding if the journal still has the key of a person on that list.

use std::path::Path;
use std::sync::Arc;

use catga_core::{Fault, FaultCode, Offset, person_record};
use catga_host::Files;
use catga_journal::segment::SegmentError;
use catga_journal::{BackupError, Backups, ErasedPeople, Journal, RecordPage};

use crate::FindingCode;
use crate::command::Commands;
use crate::command::people::erase_stored;
use crate::command::people::keys::RecordedPerson;

/// The finding `erasure-missed` names at most this many people.
const NAMED_MAX: usize = 100;

/// Adds the current list of erased people to `into`, so that the next backup stores the list. Blocks the thread.
pub(crate) async fn with_erased(
    commands: Arc<Commands>,
    into: Backups,
) -> Result<Backups, BackupError> {
    let files = commands.node.host.files();
    let journal = &*commands.node.journal;

    // No list is needed if the program stores no personal data. A node without root keys (which encrypt the people's
    // keys) must still check the journal for people. Another member or an earlier release may have had root keys.
    let has_root_keys = commands.people.person_cipher().is_ok();
    if !has_root_keys && !may_have_people(journal).await {
        return Ok(into);
    }
    // Leave another journal's list alone if this node runs with `CATGA_HOLD_JOBS`, as a test copy of production does.
    // Otherwise, a customer who was erased only in the test would also be erased when production is restored.
    if commands.node.supervisor.is_held()
        && into.lists_erasures_of_another(&files, journal.incarnation())?
    {
        return Ok(into);
    }

    let list = into.erased_updated(&files, journal).await?;
    Ok(into.with_erased(list))
}

/// False only if the journal certainly has no record of a person.
///
/// Returns true if the index of records cannot be read. That does no harm: the list of erased people is built from the
/// history, not from the index, and the backup itself waits until the index is repaired.
async fn may_have_people(journal: &dyn Journal) -> bool {
    let prefix = person_record("");
    // A backend that implements no journal time cannot list records by their prefix either.
    if journal.time_ms().is_none() {
        return false;
    }
    let first_person = journal.records(prefix.as_str(), prefix.as_str(), 1).await;
    first_person != Ok(RecordPage::default())
}

/// Erases the people on the list that a restore has left in the data directory `dir`, and then removes the list.
///
/// Returns the offset of the journal before these erasures; `None` if no person had to be erased.
pub(crate) async fn erase_again(
    commands: &Commands,
    files: &dyn Files,
    dir: &Path,
) -> Result<Option<Offset>, Fault> {
    let list = ErasedPeople::read(files, dir).map_err(unusable_list)?;
    if list.is_empty() {
        return Ok(None);
    }

    let before_erasures = commands.node.journal.applied().get();
    let mut count = 0;
    for id in list.ids() {
        if !matches!(commands.people.recorded_person(id).await?, RecordedPerson::Erased) {
            erase_stored(commands, id, "erased again after a restore").await?;
            count += 1;
        }
    }
    tracing::info!(count, "repeated the erasures of people after a restore");

    // The list is removed last, so that the next start continues if this one is interrupted.
    ErasedPeople::remove(files, dir).map_err(unusable_list)?;
    Ok((count > 0).then_some(before_erasures))
}

/// Raises the finding `erasure-missed` if this journal still has the key of a person whom `backups` list as erased.
///
/// This does not erase such a person, since the list may belong to an unrelated journal.
pub(super) async fn report_missed(commands: &Commands, backups: &Backups) -> Result<(), Fault> {
    let node = &commands.node;
    let list = backups.erased_with_later(&node.host.files()).map_err(unusable_list)?;
    let mut missed = people_with_keys(commands, list.ids().collect()).await?;

    // Another member may have listed an erasure that this node has not applied yet. So this node catches up, and checks
    // these people again.
    if !missed.is_empty() {
        node.confirmed_head(node.limits.deadline).await?;
        missed = people_with_keys(commands, missed).await?;
    }

    if !missed.is_empty() {
        let named = &missed[..missed.len().min(NAMED_MAX)];
        let message = format!(
            "the backups in {} list people as erased whose data this journal has ({} in all), as after an erasure \
             between `restore` and the first start, or on an older copy of the data directory; erase them again: {}",
            backups.dir().display(),
            missed.len(),
            named.join(", ")
        );
        node.findings.warn(FindingCode::ErasureMissed.finding(message));
    }
    Ok(())
}

/// Returns the people among `ids` whose key is in the journal.
async fn people_with_keys<'a>(
    commands: &Commands,
    ids: Vec<&'a str>,
) -> Result<Vec<&'a str>, Fault> {
    let mut with_keys = Vec::new();
    for id in ids {
        if let RecordedPerson::Known { .. } = commands.people.recorded_person(id).await? {
            with_keys.push(id);
        }
    }
    Ok(with_keys)
}

/// The fault for a list of erased people that cannot be read or removed.
fn unusable_list(error: SegmentError) -> Fault {
    let message = format!("cannot repeat the erasures of people after a restore: {error}");
    Fault::new(FaultCode::Unreadable, message)
}
