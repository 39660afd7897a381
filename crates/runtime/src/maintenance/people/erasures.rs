//! Makes sure that a restore does not undo the erasure of a person.
//!
//! Erasing a person destroys the key that encrypts their data. But if a customer is erased on Tuesday, Monday's backup
//! still has the customer's key. So the backup directory holds one list of all erased people, and each backup updates
//! it. A restore copies the list into the new data directory, and the restored node erases these people again before it
//! serves.
//!
//! A journal may also go back without a restore, as with a snapshot of its volume. So each start compares the journal
//! with the list beside its backups, and repeats the erasures that it lacks.

use std::path::Path;
use std::sync::Arc;

use catga_host::{Files, Host};
use catga_journal::segment::SegmentError;
use catga_journal::{
    Ancestry, BackupError, Backups, ErasedPeople, Journal, ListedErasures, RecordPage,
};
use catga_vocabulary::{Fault, FaultCode, Offset, person_record};

use crate::command::people::erase_stored;
use crate::command::people::keys::RecordedPerson;
use crate::command::{Commands, hold};

/// Adds the current list of erased people to `into`, so that the next backup stores the list. Blocks the thread.
pub(crate) async fn with_erased(
    commands: Arc<Commands>,
    into: Backups,
    may_be_copy: bool,
) -> Result<Backups, BackupError> {
    let files = commands.node.host.files();
    let journal = &*commands.node.journal;

    // No list is needed if the program stores no personal data. A node without root keys (which encrypt the people's
    // keys) must still check the journal for people. Another member or an earlier release may have had root keys.
    let has_root_keys = commands.people.person_cipher().is_ok();
    if !has_root_keys && !may_have_people(journal).await {
        return Ok(into);
    }
    // Leave another journal's list alone if this may be a test copy of production.
    // Otherwise, a customer who was erased only in the test would also be erased when production is restored.
    if may_be_copy && into.lists_erasures_of_another(&files, journal.incarnation())? {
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

/// Reads whom `backups` list as erased in `journal`, or before its restores. The future blocks its thread.
pub(crate) fn read_listed(
    host: &Arc<dyn Host>,
    journal: &Arc<dyn Journal>,
    backups: &Backups,
) -> impl Future<Output = Result<ListedErasures, BackupError>> + Send + use<> {
    let files = host.files();
    let journal = journal.clone();
    let backups = backups.clone();
    async move {
        let ancestry = Ancestry::read(&*journal).await?;
        backups.erasures_of(&files, &*journal, &ancestry).await
    }
}

/// Erases the `listed` people whom the journal has not erased. If they show that the journal has gone back, it is held
/// until an operator resumes it.
///
/// Returns the offset of the journal before these erasures; `None` if no person had to be erased.
pub(crate) async fn repeat_listed(
    commands: &Commands,
    backups: &Backups,
    listed: &ListedErasures,
) -> Result<Option<Offset>, Fault> {
    let node = &commands.node;
    let mut missed = not_erased(commands, listed.own.union(&listed.inherited).collect()).await?;
    // Another member may have listed an erasure that this node has not applied yet.
    if !missed.is_empty() {
        node.confirmed_head(node.limits.start_wait).await?;
        missed = not_erased(commands, missed).await?;
    }
    if missed.is_empty() {
        return Ok(None);
    }

    let before_erasures = node.journal.applied().get();
    let dir = backups.dir().display();
    // The hold comes first, since nothing shows the loss once the erasures are repeated.
    if missed.iter().any(|id| listed.own.contains(*id)) {
        let cause = format!(
            "this journal has gone back, as on an older copy of its data: it lacked erasures that the backups in \
             {dir} list, and has repeated them"
        );
        hold::impose(commands, &cause).await?;
    }
    for id in &missed {
        erase_stored(commands, id, "erased again, as the backups list").await?;
    }
    tracing::warn!(count = missed.len(), %dir, "repeated the erasures of people that the backups list");
    Ok(Some(before_erasures))
}

/// Returns the people among `ids` whom the journal has not erased.
async fn not_erased<'a>(
    commands: &Commands,
    ids: Vec<&'a String>,
) -> Result<Vec<&'a String>, Fault> {
    let mut missed = Vec::new();
    for id in ids {
        if !matches!(commands.people.recorded_person(id).await?, RecordedPerson::Erased) {
            missed.push(id);
        }
    }
    Ok(missed)
}

/// The fault for a list of erased people that cannot be read or removed.
fn unusable_list(error: SegmentError) -> Fault {
    let message = format!("cannot repeat the erasures of people after a restore: {error}");
    Fault::new(FaultCode::Unreadable, message)
}
