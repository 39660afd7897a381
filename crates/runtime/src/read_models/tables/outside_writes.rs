//! Keeps a rebuild from repeating the writes of folds to the SQL tables of other programs.
//!
//! A rebuild empties only the table's own schema or file, and then folds all events again. So a fold with
//! `update public.customers set points = points + 10` would count each event twice. Such a table has the finding
//! `table-writes-outside` while it follows new events, and stops before it commits an earlier one.

use catga_vocabulary::{Offset, TableStore};

use super::TableState;
use super::transaction::Transaction;
use crate::FindingCode;

/// Gives `table` the finding if it writes outside. Logs the finding if it is new or has changed.
pub(super) fn check(table: &TableState, store: &dyn TableStore) {
    let Some(why) = describe(table, store) else { return };
    let name = table.definition.name;
    let message =
        format!("table `{name}` cannot be rebuilt, as after a new `version` or a restore: {why}");
    let finding = FindingCode::TableWritesOutside.finding(message).with("table", name);
    let previous = table.writes_outside.lock().replace(finding.clone());
    if previous.as_ref() != Some(&finding) {
        tracing::error!("{finding}");
    }
}

/// Why `transaction` must not commit, if it writes outside for an effect up to `rebuilt_upto`. Its statements must have
/// run, since only that shows the writes of a trigger.
pub(super) fn refusal(
    table: &TableState,
    store: &dyn TableStore,
    transaction: &Transaction<'_>,
    rebuilt_upto: Offset,
) -> Option<String> {
    if transaction.steps.iter().all(|step| step.effect > rebuilt_upto) {
        return None;
    }
    describe(table, store).map(|why| format!("it folds no earlier events, since {why}"))
}

/// Describes the SQL tables of other programs that the statements can write. `None` if the `accept` option of the
/// table's attribute names them all.
fn describe(table: &TableState, store: &dyn TableStore) -> Option<String> {
    let written = store.written_outside();
    // `accept` is a space-separated list. Padding both strings with spaces makes only whole names match.
    let is_accepted =
        |outside| format!(" {} ", table.definition.accept).contains(&format!(" {outside} "));
    if written.iter().all(is_accepted) {
        return None;
    }
    Some(format!(
        "its folds can write `{}`, and a rebuild would repeat those writes; write from a subscriber, or add \
         `accept = {:?}` to its attribute if that does no harm",
        written.join("`, `"),
        written.join(" ")
    ))
}
