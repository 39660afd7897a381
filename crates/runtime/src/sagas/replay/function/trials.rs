//! Runs trials: extra replays of a saga's function, which get made-up results.
//!
//! A replay stops at the first step without a result, so it cannot show what the function asks for later. A trial can.
//! For example, to find out whether the step `hotel` was renamed to `room`, a trial gives `room` the recorded result of
//! `hotel`, and watches whether the function still asks for `hotel`. A trial runs no step and records nothing.

use catga_core::saga::{Action, RequestId, StepRequest, StepResult};

use super::Function;
use crate::sagas::records::record::Blocker;
use crate::sagas::records::run_history::RunHistory;

/// One trial makes up results for at most this many steps, since the function may loop forever.
const TRIAL_STEPS_MAX: usize = 1000;

/// A finished trial that has given a recorded result to a request.
pub(super) struct Trial {
    /// The function as the trial has left it. Its `unclaimed` steps are the recorded steps that it has never asked for.
    pub(super) function: Function,
    /// True if the function has asked for further new calls or commands after that result.
    pub(super) has_later_steps: bool,
}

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
            trial.driver.deliver(timer.id, fired_timer(), history.began_at);
        }
        false
    }

    /// Runs a trial in which `request` gets `result`, and lets the function go on as far as possible.
    ///
    /// `None` if the trial does not reach `request`, or if the function fails on `result`. That happens if `result` has
    /// another type, and so belongs to another step.
    pub(super) fn try_result(
        &self,
        request: &StepRequest,
        result: &StepResult,
        history: &RunHistory,
    ) -> Option<Trial> {
        let mut trial = self.start_trial(history).ok()?;
        trial.deliver_results(history).ok()?;

        let is_request = |other: &StepRequest| {
            other.operation == request.operation
                && other.digest == request.digest
                && other.name == request.name
        };
        // If the request was matched to an open step, move it to `new`, where the code below looks for it. Do that only
        // for a named request: a name identifies one open step, whereas several may have the same input.
        if request.name.is_some()
            && let Some((&number, _)) =
                trial.open.iter().find(|(_, open)| is_request(&open.request))
            && let Some(open) = trial.open.remove(&number)
        {
            trial.new.insert(open.id, open.request);
        }

        let (&last_before_result, _) = trial.new.last_key_value()?;
        let (&id, _) = trial.new.iter().find(|(_, new)| is_request(new))?;
        trial.new.remove(&id);
        trial.driver.deliver(id, result.clone(), history.began_at);
        if let Some(Err(_)) = trial.driver.poll() {
            return None;
        }

        let has_later_steps = trial.make_up_results(result, last_before_result, history);
        Some(Trial { function: trial, has_later_steps })
    }

    /// Drives a trial on by making up results, with `sample` as the best guess for what a step returns. Returns true if
    /// the function has asked for a new call or command after the request `last_before_result`.
    fn make_up_results(
        &mut self,
        sample: &StepResult,
        last_before_result: RequestId,
        history: &RunHistory,
    ) -> bool {
        let is_event = matches!(sample, StepResult::Event(_));
        // Calls and commands get `sample` as their reply. If `sample` is an event, they get `()`, the most common
        // reply.
        let reply = if is_event { unit_reply() } else { sample.clone() };
        let mut held_events = Vec::new();
        let mut has_later_steps = false;

        for _ in 0..TRIAL_STEPS_MAX {
            // Stop if the function has answered or has failed, for example on a made-up result of the wrong type.
            if !matches!(self.deliver_results(history), Ok(None)) {
                break;
            }

            let Some((id, next)) = self.take_request_or_timer() else {
                // Made-up events are delivered only when nothing else is left, so that they never win a `select`. If
                // there is no such event either, the trial is over.
                let Some((id, event)) = held_events.pop() else { break };
                self.driver.deliver(id, event, history.began_at);
                continue;
            };
            match next.action {
                Action::Call | Action::Command(_) => {
                    has_later_steps |= id > last_before_result;
                    self.driver.deliver(id, reply.clone(), history.began_at);
                }
                Action::Event(_) if is_event => {
                    let mut event = sample.clone();
                    rename_event(&mut event, &next);
                    held_events.push((id, event));
                }
                Action::Timer(_) => self.driver.deliver(id, fired_timer(), history.began_at),
                _ => {}
            }
        }
        has_later_steps
    }

    /// Takes the first new request, or else the first open timer.
    fn take_request_or_timer(&mut self) -> Option<(RequestId, Box<StepRequest>)> {
        self.new.pop_first().or_else(|| {
            let is_timer = |request: &StepRequest| matches!(request.action, Action::Timer(_));
            let (&number, _) = self.open.iter().find(|(_, open)| is_timer(&open.request))?;
            self.open.remove(&number).map(|open| (open.id, open.request))
        })
    }
}

/// Gives the event in `result` the name and the version that `wait` asks for.
pub(super) fn rename_event(result: &mut StepResult, wait: &StepRequest) {
    if let StepResult::Event(event) = result
        && let Action::Event(matcher) = &wait.action
    {
        event.name = wait.operation.into();
        event.schema = (matcher.shape)().version;
    }
}

/// The result of a timer: an empty reply.
pub(super) fn fired_timer() -> StepResult {
    StepResult::Reply(Default::default())
}

/// The reply `()` in MessagePack.
fn unit_reply() -> StepResult {
    StepResult::Reply(bytes::Bytes::from_static(&[0xc0]))
}
