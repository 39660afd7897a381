//! Reports folds that write the tables of other programs. A rebuild does not empty those, so it repeats the writes.

use catga_core::TableStore;

use super::TableState;
use crate::FindingCode;

const LOG_TARGET: &str = "catga_runtime::read::tables::outside";

/// Updates the finding of `table`, and logs a new one.
pub(super) fn check(table: &TableState, store: &dyn TableStore) {
    let name = table.definition.name;
    let written = store.written_outside();
    let is_accepted = |it| format!(" {} ", table.definition.accept).contains(&format!(" {it} "));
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
    if table.writes_outside.lock().replace(finding.clone()).as_ref() != Some(&finding) {
        tracing::error!(target: LOG_TARGET, "{finding}");
    }
}
