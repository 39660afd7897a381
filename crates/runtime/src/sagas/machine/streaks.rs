//! Tells the supervisor how the attempts at a step end, so that it can report a step that keeps failing in all sagas.
//!
//! A *streak* is a series of failed attempts at the same step, across all sagas of one command. Suppose that each order
//! gives up its step `charge` after three attempts. No single saga fails for long, but the streak of `charge` grows.

use std::time::Duration;

use catga_vocabulary::saga::StepResult;

use super::retry_policy::is_timeout;
use super::run::Run;
use crate::base::supervisor::{Setback, Subject};

/// Extends the streak of `step` by the attempt that was last added to its failures.
///
/// If that attempt was only postponed, `postponed_for` is the delay. It is `None` if the attempt counts as a failure.
pub(super) fn note_failure(run: &Run, step: u32, postponed_for: Option<Duration>) {
    if let Some(failures) = run.saga.failures.get(step) {
        let are_recorded = true;
        extend_streak(run, step, failures.setback(postponed_for.unwrap_or_default(), are_recorded));
    }
}

/// Extends the streak of `step` by an attempt that was still running when the step's time limit passed.
pub(super) fn note_timeout(run: &Run, step: u32) {
    let error = "it had no result in time";
    extend_streak(run, step, Setback { error, postponed_for: Duration::ZERO, is_reported: false });
}

/// Ends the streak of `step`, unless `result` is a timeout. Any other result shows that the step can get an answer.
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

/// The key of the streak: the command of the saga, and the command of the step or of its compensation.
///
/// A step without a command is identified by the first part of its name, such as `charge` for `charge/17`, since the
/// other parts are usually ids.
#[cold]
fn subject(run: &Run, step: u32) -> Subject<'_> {
    let history = &run.saga.history;
    let plan = &history.step(step).plan;
    let name = match &plan.compensation {
        Some(compensation) if history.outcome.is_some() => Some(compensation.name.as_str()),
        _ => plan.command().or_else(|| plan.label().split('/').next()),
    };
    Subject { command: &history.began.input.name, step: name, job: None }
}
