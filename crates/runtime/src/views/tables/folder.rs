use std::sync::Arc;

use catga_core::sorted::VecMap;
use catga_core::{RecordedEvent, Rows};
use parking_lot::Mutex;

use super::{TableDefinition, TableState};
use crate::base::supervisor::Work;
use crate::views::panics::caught;

/// Runs the folds of a table under the supervisor.
pub(super) struct Folder {
    pub(super) table: Arc<TableState>,
    pub(super) work: Work,
    /// The events whose folds end the process, by offset and index. The supervisor says that once, and an event may be
    /// folded several times.
    crashing: Mutex<VecMap<(u64, u32), String>>,
}

impl Folder {
    pub(super) fn new(table: &Arc<TableState>, work: Work) -> Self {
        Self { table: table.clone(), work, crashing: Mutex::default() }
    }

    /// The rows of `event`, or why it has none.
    pub(super) fn fold(&self, event: &RecordedEvent) -> Result<Rows, String> {
        let item = (event.meta.position.offset.0, event.meta.index);
        if let Some(why) = self.crashing.lock().get(&item) {
            return Err(why.clone());
        }
        match self.work.begin(item) {
            Ok(_attempt) => {
                self.work.time(|| fold(&self.table.definition, event)).inspect(|rows| {
                    self.table.varying.check(rows.statements().iter().map(|it| it.sql));
                })
            }
            Err(crashed) => {
                let why = format!("in its fold, {crashed}");
                self.crashing.lock().insert(item, why.clone());
                Err(why)
            }
        }
    }

    /// True if the table folds `event`, and that changes rows or fails.
    pub(super) fn needs(&self, event: &RecordedEvent) -> bool {
        self.table.definition.events.contains(&&*event.name)
            && !self.fold(event).is_ok_and(|rows| rows.statements().is_empty())
    }
}

pub(super) fn fold(definition: &TableDefinition, event: &RecordedEvent) -> Result<Rows, String> {
    // Unwind safe, since a fold has no state.
    caught("its fold", || (definition.fold)(event))
}
