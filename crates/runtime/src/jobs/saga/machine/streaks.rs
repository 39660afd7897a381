//! Tells the supervisor how the attempts at a step end, so that it finds a step that succeeds in no saga.

use std::time::Duration;

use catga_core::saga::StepResult;
use catga_core::{Fault, FaultCode};

use super::Machine;
use crate::base::supervisor::{Setback, Subject};

impl Machine {
    /// Notes the attempt that was last added to the failures of `step`.
    pub(super) fn note_failure(&self, step: u32, postponed_for: Option<Duration>) {
        if let Some(failures) = self.saga.failures.get(step) {
            self.extend_streak(step, failures.setback(postponed_for.unwrap_or_default(), true));
        }
    }

    /// Notes a running attempt that `within` has ended.
    pub(super) fn note_if_timeout(&self, step: u32, fault: &Fault) {
        if fault.code() == FaultCode::StepTimedOut {
            let error = "it had no result in time";
            self.extend_streak(
                step,
                Setback { error, postponed_for: Duration::ZERO, is_reported: false },
            );
        }
    }

    #[inline]
    pub(super) fn note_result(&self, step: u32, result: &StepResult) {
        let streaks = &self.agenda.commands.node.supervisor.streaks;
        if streaks.has_any()
            && !matches!(result, StepResult::Fault(it) if it.code() == FaultCode::StepTimedOut)
        {
            streaks.end(self.subject(step));
        }
    }

    fn extend_streak(&self, step: u32, setback: Setback<'_>) {
        let node = &self.agenda.commands.node;
        node.supervisor.streaks.extend(self.subject(step), setback, node.host.now());
    }

    /// A call is known by the first part of its name, since the other parts are usually ids.
    #[cold]
    fn subject(&self, step: u32) -> Subject<'_> {
        let history = &self.saga.history;
        let plan = &history.step(step).plan;
        let step = match plan.compensation.as_ref().filter(|_| history.outcome.is_some()) {
            Some(compensation) => Some(compensation.name.as_str()),
            None => plan.command().or_else(|| plan.label().split('/').next()),
        };
        Subject { command: &history.began.input.name, step, send: None }
    }
}
