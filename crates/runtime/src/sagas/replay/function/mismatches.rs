//! Pauses a saga whose function makes a request that plainly conflicts with a recorded step.
//!
//! For example, the function asks for an unnamed `Charge` of 120, and has not asked for the recorded `Charge` of 100.
//! Running the request might charge the customer twice. These checks only compare the requests with the recorded steps,
//! and need no extra replay of the function.
//!
//! A request is *new* if it matches no recorded step. A recorded step is *unclaimed* if no request matches it.

use catga_vocabulary::saga::{Action, StepRequest};

use super::Function;
use super::renames::renamed_step;
use crate::base::error_texts::shortened;
use crate::sagas::records::record::Blocker;
use crate::sagas::records::run_history::RunHistory;
use crate::sagas::replay::stand_ins::changed_input;
use crate::sagas::replay::unclaimed::has_other_message;

impl Function {
    /// Fails if a new request would repeat an unclaimed step under another name or with another input, or if the
    /// function is not deterministic.
    pub(super) fn check_unclaimed(&self, history: &RunHistory) -> Result<(), Blocker> {
        for request in self.new.values() {
            self.check_compensation(request, history)?;
            if matches!(request.action, Action::Command(_))
                && let Some(number) = self.unclaimed.unnamed_with_operation(request).next()
            {
                return Err(changed_input(number, &history.step(number).plan, request));
            }
        }

        // An unclaimed step is normally fine, since a release may have removed it. But if this same build has planned
        // all steps, a deterministic function must ask for each of them again.
        if self.is_same_build
            && let Some(number) = self.unclaimed.first()
        {
            let asked = self.new.values().next().map(|request| format!("`{}`", request.label()));
            return Err(Blocker::by_code(format!(
                "the function is not deterministic, since step `{}` is recorded, but a replay by the same build \
                 requests {}; the function must not read clocks, random numbers, views or settings outside of \
                 `saga.run(…)`",
                history.step(number).plan.label(),
                asked.as_deref().unwrap_or("no such step"),
            )));
        }
        Ok(())
    }

    /// Fails if the new `request` has the same compensation as an unclaimed step. Compensating that step could then
    /// revert the new one too.
    fn check_compensation(
        &self,
        request: &StepRequest,
        history: &RunHistory,
    ) -> Result<(), Blocker> {
        let Some(name) = &request.name else { return Ok(()) };
        let Some(number) = self.unclaimed.with_compensation(request, history) else {
            return Ok(());
        };

        let reason = format!(
            "the new step `{name}` has the same compensation as the recorded step `{}`, so compensating \
             that step could also revert the new one; run `sagas accept` if the step was renamed, \
             or `sagas skip` to run it as a separate step",
            history.step(number).plan.label()
        );
        Err(Blocker {
            name: Some(name.clone()),
            ..Blocker::by_code(reason).at(number).of_request(request)
        })
    }
}

/// Fails if `request` has the name of the recorded step `number`, but another command, event or stream.
pub(super) fn check_message(
    request: &StepRequest,
    number: u32,
    history: &RunHistory,
) -> Result<(), Blocker> {
    let step = history.step(number);
    let Some(name) = &request.name else { return Ok(()) };
    if !has_other_message(request, step) {
        return Ok(());
    }

    let recorded = &step.plan.operation;
    let asked = request.operation;
    let reason = match &request.action {
        Action::Event(matcher) if step.plan.target != matcher.stream.as_str() => format!(
            "step `{name}` is recorded with another stream; give each wait its former name, or run `sagas accept` to \
             keep the recorded wait, or `sagas skip` to wait for an event that the saga has not got yet: \
             `{recorded}` of {} is recorded, and the function asks for `{asked}` of {}",
            step.plan.target, matcher.stream
        ),
        _ => format!(
            "step `{name}` is recorded as `{recorded}`, and the function asks for `{asked}`; run `sagas accept` if \
             that was renamed, or `sagas skip` to run it as a separate step"
        ),
    };
    // An operator has the same repairs as for a renamed step. Only the text differs.
    Err(Blocker { reason: shortened(&reason), ..renamed_step(number, &step.plan, request) })
}
