//! Reports an event that a function has got in a future which it has then dropped.

use super::Function;
use crate::Finding;
use crate::base::context::NodeContext;
use crate::base::incidents;
use crate::command::catalog::Catalog;
use crate::jobs::saga::run_history::RunHistory;

/// The most trials after one start of a function. Each is a replay.
const TRIALS_MAX: u8 = 8;

impl Function {
    /// Replays the function without the event of the wait `number`. It is a finding if the function then drops that
    /// wait and still asks for all its calls and commands. A `join` that has won would go on waiting.
    pub(in crate::jobs::saga) fn report_dropped(
        &mut self,
        (node, catalog): (&NodeContext, &Catalog),
        history: &RunHistory,
        number: u32,
    ) {
        let plan = &history.step(number).plan;
        if plan.name.is_some() || self.drop_trials == TRIALS_MAX {
            return;
        }
        self.drop_trials += 1;
        let Ok(mut trial) = Self::new(catalog, &self.stream, history, self.stand_ins.build())
        else {
            return;
        };
        trial.withheld = Some(number);
        // After the drop, the function may take another path, on which it fails.
        _ = trial.deliver_results(catalog, history);
        let needs_event = |step: &u32| {
            let plan = &history.step(*step).plan;
            plan.has_effect() && trial.unclaimed.contains(*step, plan)
        };
        if trial.dropped.contains(&number) && !self.numbers.values().any(needs_event) {
            let message = format!(
                "saga {} has dropped a future that had got the event `{}` of {}, and does not get that event again; \
                 keep a `join` outside of its loop, or give the wait a name if that is intended",
                self.stream, plan.operation, plan.target
            );
            let finding = Finding::new("saga-event-dropped", message);
            incidents::warn(node, finding.with("command", &history.began.input.name));
        }
    }
}
