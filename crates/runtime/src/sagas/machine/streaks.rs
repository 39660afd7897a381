//! Tells the supervisor how the attempts at a step end, so that it finds a step that succeeds in no saga.

use std::time::Duration;

use catga_core::saga::StepResult;

use super::retry_policy::is_timeout;
use super::run::Run;
use crate::base::supervisor::{Setback, Subject};

/// Notes the attempt that was last added to the failures of `step`.
pub(super) fn note_failure(run: &Run, step: u32, postponed_for: Option<Duration>) {
    if let Some(failures) = run.saga.failures.get(step) {
        extend_streak(run, step, failures.setback(postponed_for.unwrap_or_default(), true));
    }
}

/// Notes a running attempt that `within` has ended.
pub(super) fn note_timeout(run: &Run, step: u32) {
    let error = "it had no result in time";
    extend_streak(run, step, Setback { error, postponed_for: Duration::ZERO, is_reported: false });
}

#[inline]
pub(super) fn note_result(run: &Run, step: u32, result: &StepResult) {
    let streaks = &run.scheduler.node.supervisor.streaks;
    if streaks.has_any() && !is_timeout(result) {
        streaks.end(subject(run, step));
    }
}

fn extend_streak(run: &Run, step: u32, setback: Setback<'_>) {
    let node = &run.scheduler.node;
    node.supervisor.streaks.extend(subject(run, step), setback, node.host.now());
}

/// A call is known by the first part of its name, since the other parts are usually ids.
#[cold]
fn subject(run: &Run, step: u32) -> Subject<'_> {
    let history = &run.saga.history;
    let plan = &history.step(step).plan;
    let step = match plan.compensation.as_ref().filter(|_| history.outcome.is_some()) {
        Some(compensation) => Some(compensation.name.as_str()),
        None => plan.command().or_else(|| plan.label().split('/').next()),
    };
    Subject { command: &history.began.input.name, step, send: None }
}
