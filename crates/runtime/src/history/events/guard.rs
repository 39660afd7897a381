//! Adds the condition of a read of events to the transaction of the current handler.

use catga_vocabulary::{Condition, Fault};

use super::Events;
use crate::command::read_models::{note_condition, note_stream};

/// The name under which the dashboard shows the commands that wait for such a read.
const VIEW: &str = "history";

impl Events {
    /// Makes the transaction conflict with each new event that the selection might have. Call this before the read.
    pub(super) async fn guard(&self) -> Result<(), Fault> {
        let commands = self.node.commands();
        let applied = commands.node.journal.applied().get();
        // No new event comes before a cursor that this node has reached.
        let is_in_past = self.before.is_some_and(|before| before.offset_upto() <= applied);
        if self.is_unguarded || is_in_past {
            return Ok(());
        }
        if let Some(stream) = &self.selection.stream {
            return note_stream(commands, stream).await;
        }

        let condition = match self.selection.tags.first() {
            Some(tag) => Condition::TagQuiet { tag: tag.clone(), after: applied },
            None => {
                let names = self.selection.search().names.into();
                Condition::EventsQuiet { view: VIEW.into(), names, after: applied }
            }
        };
        note_condition(commands, condition);
        Ok(())
    }
}
