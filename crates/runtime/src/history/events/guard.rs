//! Adds the condition of a read of events to the transaction of the current handler.

use catga_core::{Condition, Fault};

use super::Events;
use crate::command::views::{note_condition, note_stream};

/// The name under which the dashboard shows the commands that wait for such a read.
const VIEW: &str = "history";

impl Events {
    /// Makes the transaction conflict with each new event that the selection might have. Call this before the read.
    pub(super) async fn guard(&self) -> Result<(), Fault> {
        // No new event comes before a cursor.
        if self.is_unguarded || self.before.is_some() {
            return Ok(());
        }
        let commands = self.node.commands();
        if let Some(stream) = &self.selection.stream {
            return note_stream(commands, stream).await;
        }

        let after = commands.node.journal.applied().get();
        let condition = match self.selection.tags.first() {
            Some(tag) => Condition::TagQuiet { tag: tag.clone(), after },
            None => {
                let names = self.selection.search().names.into();
                Condition::EventsQuiet { view: VIEW.into(), names, after }
            }
        };
        note_condition(commands, condition);
        Ok(())
    }
}
