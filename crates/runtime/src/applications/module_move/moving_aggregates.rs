//! Finds the aggregates that leave with a module, even if the monolith imports none of their events.
//!
//! No declaration says which handler records which events, and the module's aggregates stay linked if its contract
//! names them. But the [record of a handled command](handled) was written by an effect of that command, so the events
//! at the record's offset show an aggregate that the command changes.

use std::collections::BTreeSet;

use catga_journal::{Filter, Journal};
use catga_vocabulary::{Fault, Offset};

use crate::calls::Calls;
use crate::command::catalog::Handler;
use crate::command::handled;

/// The names of the aggregates that the commands of the module have changed, and the remaining commands have not. The
/// module moves to `application`.
pub(super) async fn find(calls: &Calls, application: &str) -> Result<BTreeSet<String>, Fault> {
    // The module also has commands that the monolith does not import.
    let mut moved = calls.commands.releases.catalog.removed_handlers().await?;
    let mut remaining = BTreeSet::new();
    for (name, handler) in calls.catalog.handlers() {
        match handler {
            Handler::Imported(imported) if imported.application == application => {
                moved.insert(name.to_owned());
            }
            Handler::Imported(_) => _ = moved.remove(name),
            _ => _ = remaining.insert(name.to_owned()),
        }
    }

    let changed_by_module = changed_by(calls.journal(), &moved).await?;
    let changed_here = changed_by(calls.journal(), &remaining).await?;
    Ok(&changed_by_module - &changed_here)
}

/// The names of the aggregates that the first effects of `commands` have changed.
async fn changed_by(
    journal: &dyn Journal,
    commands: &BTreeSet<String>,
) -> Result<BTreeSet<String>, Fault> {
    let mut aggregates = BTreeSet::new();
    for command in commands {
        let Some(record) = journal.record(&handled::key(command)).await? else { continue };
        let before = Offset(record.offset.0.saturating_sub(1));
        // A page ends with a whole effect.
        let page = journal.page(before, &Filter::All, 1).await?;
        let events = page.events.iter().filter(|event| event.meta.position.offset == record.offset);
        aggregates.extend(events.map(|event| event.meta.stream.category().to_owned()));
    }
    Ok(aggregates)
}
