use catga_core::saga::{AttemptError, StepResult};

use super::Machine;
use crate::base::telemetry::job_span;
use crate::command::catalog::AttemptResult;

impl Machine<'_> {
    /// Exports the span of the finished attempt at `step`, if sampled. A command with a `Tx` has its own spans.
    pub(super) fn export_attempt(&self, step: u32, attempted: &AttemptResult) {
        let Some(tracer) = &self.agenda.committer.tracer else { return };
        let Some(started) = self.attempts.get(&step).and_then(|it| it.started) else { return };
        let error = match attempted {
            Ok(StepResult::Fault(fault)) => Some(fault.message()),
            Ok(_) => None,
            Err(
                AttemptError::Transient(error)
                | AttemptError::Permanent(error)
                | AttemptError::Postponed { error, .. },
            ) => Some(error.as_str()),
        };
        let (history, failures) = (&self.saga.history, self.saga.record.failures.get(&step));
        let label = history.step(step).plan.label();
        if let Some(mut span) = job_span(tracer, label, (self.context.trace, started), error) {
            if history.outcome.is_some() {
                span.name = format!("compensate {label}").into();
            }
            span.set_number("catga.step", step);
            span.set_number("catga.attempt", failures.map_or(0, |it| it.attempts) + 1);
            tracer.export(vec![span]);
        }
    }
}
