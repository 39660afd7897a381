//! Refuses a release whose new view, or new version of a view, would lack forgotten events.
//!
//! A node that has merely lost its files must still start, since a member may have the view. To tell the two cases
//! apart, the journal has a record for each version of a view that was running when events were forgotten.

use bytes::Bytes;
use catga_journal::Journal;
use catga_vocabulary::{Fault, Offset, StreamName};

use super::provenance::Provenance;
use crate::StartFault;
use crate::command::Commands;
use crate::command::commit::Writes;

/// The key of an empty record which says that the journal lists its views. The empty record of a view has this key,
/// followed by `/KIND/NAME/VERSION`.
const LIST: &str = "catga.agenda/view";

fn key_of(view: &Provenance) -> StreamName {
    StreamName::from_stored(format!("{LIST}/{}/{}/{}", view.kind, view.name, view.version))
}

/// Adds the `views` of this node to the journal's list. Retention calls this before it lets events be forgotten.
pub(crate) async fn record(commands: &Commands, views: &[&Provenance]) -> Result<(), Fault> {
    let mut writes = Writes::default();
    let mut keys = vec![StreamName::from_stored(LIST)];
    keys.extend(views.iter().map(|view| key_of(view)));
    for key in keys {
        if commands.node.journal.record(&key).await?.is_none() {
            writes.put(key, Bytes::new());
        }
    }
    if writes.records.is_empty() { Ok(()) } else { commands.request_writes(writes).await }
}

/// Fails if this release brings `view`, and the view would lack forgotten events. The view continues after `stored`.
pub(crate) async fn check_new(
    journal: &dyn Journal,
    view: &Provenance,
    stored: Offset,
) -> Result<(), StartFault> {
    if !view.needs_forgotten || journal.forgotten_upto() == Offset::ZERO {
        return Ok(());
    }
    let list = journal.record(&StreamName::from_stored(LIST)).await.map_err(StartFault::Journal)?;
    let is_listed = journal.record(&key_of(view)).await.map_err(StartFault::Journal)?.is_some();
    let has_former = view.has_former();
    // All versions of a projection share one file, whereas each version of a table has its own.
    let overwrites_former = has_former && !view.is_table();
    let is_new = overwrites_former || (!is_listed && (list.is_some() || has_former));
    if !is_new {
        return Ok(());
    }

    // An acceptance covers a rebuild that a crash has interrupted. It ends once the view is listed, so that it cannot
    // hide a later loss of the view's files.
    let applied = journal.applied().get();
    if view.accepts_fresh_start() {
        view.excuse_forgotten_upto(applied);
        return Ok(());
    }
    let whole = (Offset::ZERO, applied);
    if stored == Offset::ZERO
        && view.has_forgotten(journal, whole).await.map_err(StartFault::Journal)?
    {
        return Err(view.refusal_of_fresh_start());
    }
    Ok(())
}
