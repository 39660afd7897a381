//! Calls the program's folds for a table, and turns their errors, panics and crashes into error texts.
//!
//! A fold may end the whole process, as with a stack overflow. The supervisor notices if that happens at several starts
//! in a row. The event then fails without another call of its fold, and its effect becomes a dead letter: the table
//! records it as failed, and goes on without its rows.

use std::collections::BTreeMap;
use std::sync::Arc;

use catga_vocabulary::{RecordedEvent, Rows};
use parking_lot::Mutex;

use super::TableState;
use super::state::TableDefinition;
use crate::base::supervisor::Work;
use crate::read_models::panics::caught;

/// Runs the folds of a table under the supervisor.
pub(super) struct FoldRunner {
    pub(super) table: Arc<TableState>,
    /// The table's handle to the supervisor.
    pub(super) work: Work,
    /// The error for each event whose fold crashes the process, keyed by the event's offset and index. The supervisor
    /// reports such an event only once, but an event may be folded several times, so the error is remembered here.
    crashing_events: Mutex<BTreeMap<(u64, u32), String>>,
}

impl FoldRunner {
    pub(super) fn new(table: &Arc<TableState>, work: Work) -> Self {
        Self { table: table.clone(), work, crashing_events: Mutex::default() }
    }

    /// Returns the statements for `event`, or why its fold has failed.
    pub(super) fn fold(&self, event: &RecordedEvent) -> Result<Rows, String> {
        let event_key = (event.meta.position.offset.0, event.meta.index);
        if let Some(why) = self.crashing_events.lock().get(&event_key) {
            return Err(why.clone());
        }

        match self.work.begin(event_key) {
            // The supervisor counts the attempt as running until this guard is dropped.
            Ok(_attempt) => {
                let rows = self.work.time(|| fold_unsupervised(&self.table.definition, event))?;
                let texts = rows.statements().iter().map(|statement| statement.sql);
                self.table.varying_sql.check(texts)?;
                Ok(rows)
            }
            Err(crashed) => {
                let why = format!("in its fold, {crashed}");
                self.crashing_events.lock().insert(event_key, why.clone());
                Err(why)
            }
        }
    }

    /// True if the table cannot do without `event`: the table has a fold for the event, and that fold returns at least
    /// one statement or fails.
    pub(super) fn needs(&self, event: &RecordedEvent) -> bool {
        self.table.definition.events.contains(&&*event.name)
            && !self.fold(event).is_ok_and(|rows| rows.statements().is_empty())
    }
}

/// Calls the fold of `event`, and catches a panic. The supervisor does not learn of the call.
pub(super) fn fold_unsupervised(
    definition: &TableDefinition,
    event: &RecordedEvent,
) -> Result<Rows, String> {
    // Unwind safe, since a fold has no state.
    caught("its fold", || (definition.fold)(event))
}
