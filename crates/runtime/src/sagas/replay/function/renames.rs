//! Pauses a saga before a new step that may be a recorded step under another name.
//!
//! Suppose a saga has recorded the step `hotel`, and the function asks for the new step `room` instead. The release may
//! have added `room`, or it may have renamed `hotel`. A replay cannot tell, so the program must say which: it marks
//! `room` with `.added()`, or calls `saga.removed("hotel")`. Otherwise the saga pauses until an operator decides.
//!
//! A request is *new* if it matches no recorded step. A recorded step is **missing** while the function has neither
//! asked for it nor declared it as removed, and no operator has skipped it.

use catga_vocabulary::saga::{Action, StepRequest};

use super::Function;
use crate::sagas::records::event::{Plan, StepKind};
use crate::sagas::records::record::Blocker;
use crate::sagas::records::run_history::RunHistory;
use crate::sagas::replay::unclaimed::{has_same_input, has_same_kind, kind_of};

impl Function {
    /// Fails if a new request may be a missing step.
    pub(super) fn check_renames(&self, history: &RunHistory) -> Result<(), Blocker> {
        if self.new.is_empty() || self.unclaimed.first().is_none() {
            return Ok(());
        }

        let missing = self.missing_steps(history);
        let is_marked = |request: &StepRequest| {
            request.is_added || history.added_steps.contains(&Plan::identity_of(request))
        };
        let requests = self.new.values().filter(|request| !is_marked(request));
        let pairs =
            requests.flat_map(|request| missing.iter().map(move |number| (request, *number)));
        // Name the pair that is most alike, since `sagas accept` makes the two one step.
        let likeliest = pairs
            .filter(|(request, number)| self.may_be(request, *number, history))
            .min_by_key(|(request, number)| differences(request, &history.step(*number).plan));
        let Some((request, number)) = likeliest else { return Ok(()) };

        let step = history.step(number);
        let plan = &step.plan;
        if has_other_event(request, plan) {
            return Err(renamed_event(number, plan, request));
        }
        let blocker = renamed_step(number, plan, request);
        // A child or another application may still run the step, so `sagas accept` must not make it a call.
        let runs_elsewhere = plan.kind() == StepKind::Child || step.is_remote();
        if runs_elsewhere && step.completion.is_none() && !has_same_kind(request, plan) {
            return Err(Blocker { digest: None, ..blocker });
        }
        Err(blocker)
    }

    /// Tells the rehearsal whether a missing step will pause the saga before a later call or command.
    ///
    /// Fails if the function has passed such a step. Returns a warning if it has not reached the step yet.
    pub(crate) fn foresee_renames(&self, history: &RunHistory) -> Result<Option<String>, String> {
        let mut warning = None;
        for number in self.missing_steps(history) {
            let plan = &history.step(number).plan;
            if !plan.has_effect() || self.is_removed_long_ago(number, history) {
                continue;
            }
            let label = plan.label();
            // If a later step was moved before this one, the function may still ask for this one.
            let mut claims = self.claims.iter().flatten();
            let is_overtaken = claims.any(|claim| claim.request.is_added && claim.step > number);
            if !is_overtaken && self.stand_ins.progress.has_passed(number, history) {
                return Err(format!(
                    "the function has passed the recorded step `{label}` without asking for it, so the saga would \
                     pause before a new call or command; write `saga.removed(\"{label}\")` where the step was"
                ));
            }
            warning.get_or_insert_with(|| {
                format!(
                    "the function has not reached the recorded step `{label}`; until it does, the saga pauses before \
                     a new call or command without `.added()`"
                )
            });
        }
        Ok(warning)
    }

    fn missing_steps(&self, history: &RunHistory) -> Vec<u32> {
        let is_missing = |number: &u32| {
            let step = history.step(*number);
            !step.is_skipped && !self.driver.is_removed(step.plan.label())
        };
        self.unclaimed.all().into_iter().filter(is_missing).collect()
    }

    /// True if the function has passed the missing step `number` in a run that began before removals were declared.
    fn is_removed_long_ago(&self, number: u32, history: &RunHistory) -> bool {
        !history.began.is_strict && self.stand_ins.progress.has_passed(number, history)
    }

    /// True if `request` may be the missing step `number`, and would then repeat its work or its wait.
    fn may_be(&self, request: &StepRequest, number: u32, history: &RunHistory) -> bool {
        let step = history.step(number);
        let plan = &step.plan;
        match request.action {
            Action::Command(_) if has_same_input(request, plan) => true,
            // The release may have renamed the command of a `saga.compensate`, and kept its input.
            Action::Compensation(_) => {
                has_same_kind(request, plan)
                    && plan.operation != request.operation
                    && plan.digest == request.digest
                    && step.compensation.is_none()
                    && self.stand_ins.progress.has_passed(number, history)
            }
            _ if self.is_removed_long_ago(number, history) => false,
            Action::Call | Action::Command(_) => plan.has_effect(),
            Action::Event(_) if has_other_event(request, plan) => step.has_succeeded(),
            // An unnamed wait with the same input would have claimed the step, so both have names.
            Action::Event(_) => has_same_input(request, plan) && step.completion.is_some(),
            Action::Timer(_) => {
                request.name.is_some() && plan.name.is_some() && has_same_input(request, plan)
            }
            Action::Again(_) | Action::Keep(_) | Action::Deadline(_) => false,
        }
    }
}

/// True if `request` and `plan` wait for the same stream, but the requested event has never had the recorded name.
fn has_other_event(request: &StepRequest, plan: &Plan) -> bool {
    let Action::Event(matcher) = &request.action else { return false };
    plan.kind() == StepKind::Event
        && plan.digest == request.digest
        && matcher.names.iter().all(|name| *name != plan.operation)
}

/// Whether the kind, the input and the operation differ. As a sort key, it puts the steps most like `request` first.
fn differences(request: &StepRequest, plan: &Plan) -> [bool; 3] {
    [
        !has_same_kind(request, plan),
        plan.digest != request.digest,
        plan.operation != request.operation,
    ]
}

/// The blocker for a saga whose recorded step `number` may be the same step as `request`.
pub(super) fn renamed_step(number: u32, plan: &Plan, request: &StepRequest) -> Blocker {
    let recorded = plan.label();
    let reason = format!(
        "the function asks for the new step `{}` and has not asked for the recorded step `{recorded}`; if the step \
         was renamed, restore its name or run `sagas accept`; if not, write `.added()` on an added step or \
         `saga.removed(\"{recorded}\")` for a removed one, or run `sagas skip`",
        request.label()
    );
    let blocker = Blocker::by_code(reason).at(number).of_request(request);
    let blocker = Blocker { name: request.name.clone(), ..blocker };
    // If only the name differs, the blocker needs to carry only the new name for `sagas accept`.
    if has_same_input(request, plan) && request.name.is_some() {
        return blocker;
    }

    // Otherwise `sagas accept` plans the step again, with the kind, the operation and the digest of the request.
    let kind = if has_same_kind(request, plan) {
        plan.kind()
    } else if kind_of(request) == Some(StepKind::Call) {
        StepKind::Call
    } else {
        StepKind::PlainCommand
    };
    let asked =
        Plan { kind: kind.into(), operation: request.operation.to_owned(), ..Plan::default() };
    Blocker { digest: Some(request.digest), asked: Some(Box::new(asked)), ..blocker }
}

/// The blocker for an event type that may have been renamed: the wait `number` may already have received the event that
/// `request` asks for, under its former name.
///
/// Accepting the rename would not help, since the function can read that event only if the program declares a past
/// schema. So the blocker sets `asked` without a digest, which makes `sagas accept` refuse.
fn renamed_event(number: u32, plan: &Plan, request: &StepRequest) -> Blocker {
    let reason = format!(
        "the function waits for `{}` and has not asked for the recorded event `{}`; declare that name in a `Past` \
         if the event was renamed; if not, write `.added()` on the new wait, or run `sagas skip` to wait for another \
         event of {}",
        request.operation, plan.operation, plan.target
    );
    Blocker {
        name: Some(request.label().to_owned()),
        asked: Some(Box::default()),
        ..Blocker::by_code(reason).at(number).of_request(request)
    }
}
