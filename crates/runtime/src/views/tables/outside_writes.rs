//! Reports folds that write the SQL tables of other programs, with the finding `table-writes-outside`.
//!
//! A rebuild empties only the table's own schema or file, and then folds all events again. So a fold with
//! `update public.customers set points = points + 10` would count each event twice.

use catga_core::TableStore;

use super::TableState;
use crate::FindingCode;

/// Gives `table` the finding if its statements can write another program's SQL table that is not named in the `accept`
/// option of the table's attribute. Logs the finding if it is new or has changed.
pub(super) fn check(table: &TableState, store: &dyn TableStore) {
    let name = table.definition.name;
    let written = store.written_outside();
    // `accept` is a space-separated list. Padding both strings with spaces makes only whole names match.
    let is_accepted =
        |outside| format!(" {} ", table.definition.accept).contains(&format!(" {outside} "));
    if written.iter().all(is_accepted) {
        return;
    }

    let message = format!(
        "the folds of table `{name}` can write `{}`, and each rebuild repeats those writes, as after a new `version` \
         or a restore; write from a subscriber, or add `accept = {:?}` to its attribute if that does no harm",
        written.join("`, `"),
        written.join(" ")
    );
    let finding = FindingCode::TableWritesOutside.finding(message).with("table", name);
    let previous = table.writes_outside.lock().replace(finding.clone());
    if previous.as_ref() != Some(&finding) {
        tracing::error!("{finding}");
    }
}
