//! Tells the supervisor how the attempts at a step end, so that it finds a step that succeeds in no saga.

use std::time::Duration;

use catga_core::saga::StepResult;
use catga_core::{Fault, FaultCode};

use super::Machine;
use crate::base::supervisor::{Setback, Subject};

/// Notes the attempt that was last added to the failures of `step`.
pub(super) fn note_failure(machine: &Machine, step: u32, postponed_for: Option<Duration>) {
    if let Some(failures) = machine.saga.failures.get(step) {
        extend_streak(machine, step, failures.setback(postponed_for.unwrap_or_default(), true));
    }
}

/// Notes a running attempt that `within` has ended.
pub(super) fn note_if_timeout(machine: &Machine, step: u32, fault: &Fault) {
    if fault.code() == FaultCode::StepTimedOut {
        let error = "it had no result in time";
        extend_streak(
            machine,
            step,
            Setback { error, postponed_for: Duration::ZERO, is_reported: false },
        );
    }
}

#[inline]
pub(super) fn note_result(machine: &Machine, step: u32, result: &StepResult) {
    let streaks = &machine.agenda.commands.node.supervisor.streaks;
    if streaks.has_any()
        && !matches!(result, StepResult::Fault(it) if it.code() == FaultCode::StepTimedOut)
    {
        streaks.end(subject(machine, step));
    }
}

fn extend_streak(machine: &Machine, step: u32, setback: Setback<'_>) {
    let node = &machine.agenda.commands.node;
    node.supervisor.streaks.extend(subject(machine, step), setback, node.host.now());
}

/// A call is known by the first part of its name, since the other parts are usually ids.
#[cold]
fn subject(machine: &Machine, step: u32) -> Subject<'_> {
    let history = &machine.saga.history;
    let plan = &history.step(step).plan;
    let step = match plan.compensation.as_ref().filter(|_| history.outcome.is_some()) {
        Some(compensation) => Some(compensation.name.as_str()),
        None => plan.command().or_else(|| plan.label().split('/').next()),
    };
    Subject { command: &history.began.input.name, step, send: None }
}
