//! Runs trials: extra replays of a saga's function, in which a timer fires early or a result is withheld.
//!
//! A replay stops at the first step without a result, so it cannot show what the function asks for later. A trial can.
//! It runs no step and records nothing.

use catga_vocabulary::saga::StepResult;

use super::Function;
use crate::sagas::records::record::Blocker;
use crate::sagas::records::run_history::RunHistory;

impl Function {
    /// Another instance of this function, from its beginning.
    pub(super) fn start_trial(&self, history: &RunHistory) -> Result<Self, Blocker> {
        Self::new(self.catalog(), &self.stream, history, self.stand_ins.build())
    }

    /// Runs a trial that fires the *unproven* timers. Such a timer is recorded for one time, but was matched to a
    /// request for another. Returns true if the function then ends without asking for the recorded times. That proves
    /// that the release has changed those timers rather than added new ones.
    pub(super) fn ends_after_timers(&self, history: &RunHistory) -> bool {
        let Ok(mut trial) = self.start_trial(history) else { return false };

        // If the function asks for one of the recorded times, `deliver_results` fails, which ends the loop.
        while let Ok(answer) = trial.deliver_results(history) {
            if trial.has_ended(answer.as_ref()) {
                return true;
            }
            let timer = trial
                .stand_ins
                .unproven_timers(history)
                .find_map(|number| trial.open.remove(&number));
            // Give up if no unproven timer is left to fire. The function is waiting for some other step, and may still
            // ask for the recorded time after that step.
            let Some(timer) = timer else { break };
            trial.driver.deliver(timer.id, StepResult::Reply(Default::default()), history.began_at);
        }
        false
    }
}
