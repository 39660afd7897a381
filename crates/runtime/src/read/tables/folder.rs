use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use catga_core::{RecordedEvent, Rows, panic_message};
use parking_lot::Mutex;

use super::TableDefinition;
use crate::base::supervisor::Work;

/// Runs the folds of a table under the supervisor.
pub(super) struct Folder {
    pub(super) definition: TableDefinition,
    pub(super) work: Work,
    /// The events whose folds end the process, by offset and index. The supervisor says that once, and an event may be
    /// folded several times.
    crashing: Mutex<BTreeMap<(u64, u32), String>>,
}

impl Folder {
    pub(super) fn new(definition: TableDefinition, work: Work) -> Self {
        Self { definition, work, crashing: Mutex::default() }
    }

    /// The rows of `event`, or why it has none.
    pub(super) fn fold(&self, event: &RecordedEvent) -> Result<Rows, String> {
        let item = (event.meta.position.offset.0, event.meta.index);
        if let Some(why) = self.crashing.lock().get(&item) {
            return Err(why.clone());
        }
        match self.work.begin(item) {
            Ok(_attempt) => fold(&self.definition, event),
            Err(crashed) => {
                let why = format!("in its fold, {crashed}");
                self.crashing.lock().insert(item, why.clone());
                Err(why)
            }
        }
    }

    /// True if the table folds `event`, and that changes rows or fails.
    pub(super) fn needs(&self, event: &RecordedEvent) -> bool {
        self.definition.events.contains(&&*event.name)
            && !self.fold(event).is_ok_and(|rows| rows.statements().is_empty())
    }
}

/// True if the fold of `event`, which has run before, succeeds without a statement.
pub(super) fn has_no_rows(definition: &TableDefinition, event: &RecordedEvent) -> bool {
    fold(definition, event).is_ok_and(|rows| rows.statements().is_empty())
}

fn fold(definition: &TableDefinition, event: &RecordedEvent) -> Result<Rows, String> {
    // Unwind safe, since a fold has no state.
    match catch_unwind(AssertUnwindSafe(|| (definition.fold)(event))) {
        Ok(folded) => folded.map_err(|error| error.to_string()),
        Err(panic) => Err(format!("its fold panicked: {}", panic_message(&*panic))),
    }
}
