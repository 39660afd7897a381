//! The command that an attempt at a step or at its compensation runs.

use catga_core::saga::Action;

use super::Machine;
use crate::command::stored::StoredCommand;

impl Machine {
    /// Reports a value that this build ignores in the recorded command of an open step, or in its compensation.
    pub(super) fn check_fields(&self, step: u32) {
        let (agenda, plan) = (&*self.agenda, &self.saga.history.step(step).plan);
        let check = |command: &_| agenda.catalog.check_fields(&agenda.commands.node, command);
        if self.function.is_none() {
            plan.compensation.iter().for_each(check);
        } else if let Some((schema, payload)) = plan.kept_input() {
            check(&StoredCommand {
                name: plan.operation.clone(),
                schema,
                payload: payload.clone(),
            });
        }
    }

    /// The command of an open step, or the compensation once the function has ended; none for a call.
    pub(super) fn command_of(&self, step: u32) -> Option<StoredCommand> {
        let Some(function) = &self.function else {
            let stored = self.saga.history.step(step).plan.compensation.clone()?;
            return Some(match self.agenda.catalog.entry_of(&stored) {
                Ok((entry, payload)) => {
                    StoredCommand { schema: entry.schemas.version, payload, ..stored }
                }
                // The saga is stuck, and runs nothing.
                Err(_) => stored,
            });
        };
        match &function.open.get(&step)?.1.action {
            Action::Command(command) => Some(command.into()),
            _ => None,
        }
    }
}
