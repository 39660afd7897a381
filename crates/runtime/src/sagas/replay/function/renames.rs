//! Finds the recorded steps that a release may have renamed, and pauses the saga before they run a second time.
//!
//! Suppose a saga has recorded the step `hotel`, and the function asks for the new step `room` instead. The release may
//! have added `room` before `hotel`, or it may have renamed `hotel`. A [trial](super::trials) tells the two apart: it
//! gives `room` the recorded result of `hotel`. If the function then still asks for `hotel`, `room` is an added step.
//! Otherwise the saga pauses until an operator decides.
//!
//! A recorded step is *unclaimed* while the function has not asked for it, and *open* until it is completed or
//! abandoned. A request is *new* if it matches no recorded step.
//!
//! This file also notices a rename that a downgrade has undone. To make that possible, it chooses the time that is
//! recorded in the plans of new steps.

use std::collections::BTreeSet;

use catga_core::Timestamp;
use catga_core::saga::{Action, StepRequest, StepResult};

use super::trials::{fired_timer, rename_event};
use super::{Function, OpenRequest};
use crate::command::catalog::Catalog;
use crate::sagas::records::event::{Plan, StepKind};
use crate::sagas::records::record::Blocker;
use crate::sagas::records::run_history::{RecordedStep, RunHistory};
use crate::sagas::records::upcast::current_result;
use crate::sagas::replay::stand_ins::PlanBatch;
use crate::sagas::replay::unclaimed::{has_same_input, has_same_kind, kind_of};

/// At most this many recorded steps are tried for one request. Each trial costs a whole replay.
const CANDIDATES_MAX: usize = 4;

/// The maximum number of trials in one call of `check_renames`, for all new requests together.
const TRIALS_MAX: usize = 16;

/// What the search for renames knows, as it goes through the new requests.
struct RenameSearch {
    /// All unclaimed steps.
    unclaimed: BTreeSet<u32>,
    /// True if one of the unclaimed steps is open.
    has_open_step: bool,
    /// The unclaimed steps that the function has asked for in a trial. They were not renamed.
    asked_later: BTreeSet<u32>,
    /// The other unclaimed steps.
    in_doubt: Vec<u32>,
    trial_count: usize,
}

impl Function {
    /// Fails if a request may be a recorded step under another name, or if an open step may be retried with another
    /// `saga.id`.
    pub(super) fn check_renames(&mut self, history: &RunHistory) -> Result<(), Blocker> {
        if !self.resumed.is_empty() {
            self.check_ids(history)?;
            self.check_replaced_open_steps(history)?;
        }
        // A rename shows as a new request together with an unclaimed step.
        if self.new.is_empty() || self.unclaimed.first().is_none() {
            return Ok(());
        }

        let unclaimed = self.unclaimed.all();
        let has_open_step = unclaimed.iter().any(|number| history.step(*number).is_open());
        let asked_later = std::mem::take(&mut self.asked_later);
        // The operations of the unnamed steps that an operator has skipped. By skipping, the operator has declared that
        // a request with such an operation is a new step, so it is not checked for a rename.
        let declared_new: BTreeSet<_> = unclaimed
            .iter()
            .map(|number| history.step(*number))
            .filter(|step| step.is_skipped && step.plan.name.is_none())
            .map(|step| step.plan.operation.as_str())
            .collect();
        let in_doubt = unclaimed.difference(&asked_later).copied().collect();
        let mut search =
            RenameSearch { unclaimed, has_open_step, asked_later, in_doubt, trial_count: 0 };

        for request in self.new.values().filter(|new| !declared_new.contains(new.operation)) {
            if search.trial_count == TRIALS_MAX {
                break;
            }
            self.check_new_request(request, &mut search, history)?;
        }

        // Kept, so that the replay after the next result does not repeat these trials.
        self.asked_later = search.asked_later;
        Ok(())
    }

    /// Tries the unclaimed steps that are most like the new `request`, and fails if the request may be one of them.
    fn check_new_request(
        &self,
        request: &StepRequest,
        search: &mut RenameSearch,
        history: &RunHistory,
    ) -> Result<(), Blocker> {
        let RenameSearch { unclaimed, has_open_step, asked_later, in_doubt, trial_count } = search;
        let is_candidate = |number: &u32| self.may_be(request, *number, *has_open_step, history);
        let mut candidates: Vec<_> = in_doubt.iter().copied().filter(is_candidate).collect();
        candidates.sort_by_key(|number| differences(request, &history.step(*number).plan));

        for number in candidates.into_iter().take(CANDIDATES_MAX) {
            // An earlier trial may have shown that this candidate was not renamed, or may have used up the trials.
            if asked_later.contains(&number) || *trial_count == TRIALS_MAX {
                continue;
            }

            let step = history.step(number);
            let Some(mut result) = result_for_trial(self.catalog(), step) else {
                // Without a result, no trial is possible.
                if self.is_unsafe_to_repeat(step, request) {
                    return Err(renamed_step(number, &step.plan, request));
                }
                continue;
            };
            let is_other_event = has_other_event(request, &step.plan);
            if is_other_event {
                rename_event(&mut result, request);
            }

            *trial_count += 1;
            // If the function fails on the recorded result, for example on its type, the request is a different step.
            let Some(trial) = self.try_result(request, &result, history) else { continue };
            trial.function.check_shift(request, history)?;

            let is_claimed = |other: &&u32| !trial.function.unclaimed.contains(**other, history);
            asked_later.extend(unclaimed.iter().filter(is_claimed).copied());
            in_doubt.retain(|other| !asked_later.contains(other));
            // The function asks for the recorded step too, so the request is an added step.
            if asked_later.contains(&number) {
                continue;
            }

            // Suppose the steps `a` and `b` are recorded in that order, and `b` is the candidate. The function now asks
            // for the new step `x` and then for `a`. Since `x` comes before `a`, it is not where `b` was, and counts as
            // an added step. The exception is an `x` that has the input of `b` and is followed by no other new call or
            // command: that may be `b`, renamed and moved.
            let mut earlier = unclaimed.iter().take_while(|other| **other < number);
            let is_elsewhere =
                earlier.any(|other| asked_later.contains(other) && is_candidate(other));
            if is_elsewhere && (trial.has_later_steps || !has_same_input(request, &step.plan)) {
                continue;
            }

            return Err(if is_other_event {
                renamed_event(number, &step.plan, request)
            } else {
                renamed_step(number, &step.plan, request)
            });
        }
        Ok(())
    }

    /// For a `step` without a result: true if running `request` in its place could do the step's work twice.
    ///
    /// Usually the rename of such a step does no harm, since the step would be attempted again anyway. The exceptions
    /// are a child saga, an external step with a changed `saga.id`, a step in another application, and a
    /// `saga.compensate`.
    fn is_unsafe_to_repeat(&self, step: &RecordedStep, request: &StepRequest) -> bool {
        let kind = step.plan.kind();
        let begins_second_child =
            kind == StepKind::Child && self.catalog().is_saga(request.operation);
        // With another id, the external system could not tell that the new step repeats the open one.
        let has_other_id = kind.is_external() && self.ids.in_place_of(&step.plan.ids).is_some();

        begins_second_child || has_other_id || step.is_remote() || kind == StepKind::Compensation
    }

    /// True if `request` may be the unclaimed step `number` under another name or command. `has_open_step` is true if
    /// any unclaimed step is open.
    fn may_be(
        &self,
        request: &StepRequest,
        number: u32,
        has_open_step: bool,
        history: &RunHistory,
    ) -> bool {
        let step = history.step(number);
        // By skipping the step, an operator has said that it was not renamed.
        if step.is_skipped {
            return false;
        }

        let plan = &step.plan;
        let is_same_kind = has_same_kind(request, plan);
        let has_ended_before = |order: Option<u32>| {
            step.completion.as_ref().is_some_and(|completion| Some(completion.order) < order)
        };
        // If the function has got a later result without asking for this step, the release has probably removed the
        // step. That conclusion is not drawn while an open step is unclaimed: the function has not caught up with the
        // history then, and may still ask for this step.
        let is_passed = !has_open_step && has_ended_before(self.latest_result);

        match request.action {
            Action::Command(_) if has_same_input(request, plan) => true,
            // Not a rename: the command or the input differs, and the function had got a result later than this step's
            // before it made its first new request.
            Action::Command(_) if has_ended_before(self.result_before_new) => false,
            Action::Call | Action::Command(_) => {
                plan.has_effect() && !is_passed && (is_same_kind || step.has_succeeded())
            }
            Action::Event(_) if has_other_event(request, plan) => {
                !is_passed && step.has_succeeded()
            }
            Action::Timer(_) | Action::Event(_) => {
                let are_named = request.name.is_some() && plan.name.is_some();
                are_named && !is_passed && has_same_input(request, plan)
            }
            // The release may have renamed the command of a `saga.compensate`, and kept its input.
            Action::Compensation(_) => {
                let is_other_command = is_same_kind && plan.operation != request.operation;
                is_other_command
                    && plan.digest == request.digest
                    && step.compensation.is_none()
                    && self.stand_ins.progress.has_passed(number, history)
            }
            Action::Again(_) | Action::Keep(_) | Action::Deadline(_) => false,
        }
    }

    /// Fails if the function asks again for an open step, although another release has run a step in its place.
    ///
    /// Suppose `hotel` was open when a release renamed it to `room`, and `room` has succeeded. After a downgrade, the
    /// function asks for `hotel` again. That would book a second time, and the later steps have used the result of
    /// `room`.
    fn check_replaced_open_steps(&self, history: &RunHistory) -> Result<(), Blocker> {
        let unclaimed = self.unclaimed.all();
        for open in &self.resumed {
            let Some(OpenRequest { request, .. }) = self.open.get(open) else { continue };
            let batch = PlanBatch::of(*open, history);
            let may_have_replaced_it = |number: &&u32| {
                let step = history.step(**number);
                // All steps that a function asks for after one result are planned at the same time. So a step that
                // follows the same result, but has another `planned_at`, was planned by another release.
                let is_in_same_place =
                    step.after == batch.after && step.planned_at != batch.planned_at;
                is_in_same_place
                    && step.plan.has_effect()
                    && has_same_kind(request, &step.plan)
                    && step.has_succeeded()
                    && !step.is_skipped
            };

            for number in unclaimed.iter().filter(may_have_replaced_it).take(CANDIDATES_MAX) {
                let step = history.step(*number);
                let trial = result_for_trial(self.catalog(), step)
                    .and_then(|result| self.try_result(request, &result, history));
                if trial.is_some_and(|trial| trial.function.unclaimed.contains(*number, history)) {
                    return Err(renamed_step(*number, &step.plan, request));
                }
            }
        }
        Ok(())
    }

    /// The time to record in the next plans: `now`, or a few milliseconds later.
    ///
    /// Steps with the same time count as planned together, which `check_replaced_open_steps` relies on. So the time
    /// must differ from the `planned_at` of each unclaimed open step, which another release has planned. `now` alone
    /// does not ensure that: if this node's clock is behind, it may now show the time at which another node planned
    /// that step.
    pub(crate) fn time_of_batch(&self, mut now: Timestamp, history: &RunHistory) -> Timestamp {
        if self.unclaimed.first().is_none() {
            return now;
        }

        let unclaimed = self.unclaimed.all().into_iter().map(|number| history.step(number));
        let taken: BTreeSet<_> =
            unclaimed.filter(|step| step.is_open()).map(|step| step.planned_at).collect();
        while taken.contains(&now) {
            now = Timestamp::from_millis(now.as_millis() + 1);
        }
        now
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

/// The recorded result of `step`. A timer without a result is treated as fired. `None` if any other step has no result,
/// or if this build cannot read the result.
fn result_for_trial(catalog: &Catalog, step: &RecordedStep) -> Option<StepResult> {
    match step.result() {
        Some(result) => current_result(catalog, &step.plan, result).ok(),
        None => (step.plan.kind() == StepKind::Timer).then(fired_timer),
    }
}

/// The blocker for a saga whose recorded step `number` may be the same step as `request`.
pub(super) fn renamed_step(number: u32, plan: &Plan, request: &StepRequest) -> Blocker {
    let reason = format!(
        "the function asks for the new step `{}` and has not asked for the recorded step `{}`; run `sagas accept` \
         if the step was renamed, or `sagas skip` to run it as a separate step",
        request.label(),
        plan.label()
    );
    let blocker = Blocker { name: request.name.clone(), ..Blocker::by_code(reason).at(number) };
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
         if the event was renamed, or run `sagas skip` to wait for another event of {}",
        request.operation, plan.operation, plan.target
    );
    Blocker {
        name: Some(request.label().to_owned()),
        asked: Some(Box::default()),
        ..Blocker::by_code(reason).at(number)
    }
}
