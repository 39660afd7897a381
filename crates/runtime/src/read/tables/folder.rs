use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use catga_core::sorted::VecMap;
use catga_core::{RecordedEvent, Rows, panic_message};
use parking_lot::Mutex;

use super::varying::VaryingSql;
use super::{TableDefinition, TableState};
use crate::base::supervisor::Work;
use crate::read::provenance::Provenance;

/// Runs the folds of a table under the supervisor.
pub(super) struct Folder {
    pub(super) definition: TableDefinition,
    pub(super) work: Work,
    pub(super) provenance: Arc<Provenance>,
    varying: Arc<VaryingSql>,
    /// The events whose folds end the process, by offset and index. The supervisor says that once, and an event may be
    /// folded several times.
    crashing: Mutex<VecMap<(u64, u32), String>>,
}

impl Folder {
    pub(super) fn new(table: &TableState, work: Work) -> Self {
        let (definition, provenance) = (table.definition, table.provenance.clone());
        Self {
            definition,
            work,
            provenance,
            varying: table.varying.clone(),
            crashing: Mutex::default(),
        }
    }

    /// The rows of `event`, or why it has none.
    pub(super) fn fold(&self, event: &RecordedEvent) -> Result<Rows, String> {
        let item = (event.meta.position.offset.0, event.meta.index);
        if let Some(why) = self.crashing.lock().get(&item) {
            return Err(why.clone());
        }
        match self.work.begin(item) {
            Ok(_attempt) => self.work.time(|| fold(&self.definition, event)).inspect(|rows| {
                self.varying.check(rows.statements().iter().map(|it| it.sql));
            }),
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

pub(super) fn fold(definition: &TableDefinition, event: &RecordedEvent) -> Result<Rows, String> {
    // Unwind safe, since a fold has no state.
    match catch_unwind(AssertUnwindSafe(|| (definition.fold)(event))) {
        Ok(folded) => folded.map_err(|error| error.to_string()),
        Err(panic) => Err(format!("its fold panicked: {}", panic_message(&*panic))),
    }
}
