//! Finds the recorded steps that a release may have renamed, so that they do not run again.
//!
//! A new request may be an added step, or a recorded one with another name or command. A **trial** tells them apart:
//! another replay gives the request the recorded result. If the function then still asks for the recorded step, the
//! request is an added one. In doubt the saga pauses.

use catga_core::Timestamp;
use catga_core::saga::{Action, StepRequest, StepResult};
use catga_core::sorted::{VecSet, sort_by_key};

use super::Function;
use crate::command::catalog::Catalog;
use crate::sagas::records::event::{Plan, StepKind};
use crate::sagas::records::record::Blocker;
use crate::sagas::records::run_history::{RecordedStep, RunHistory};
use crate::sagas::records::upcast::current_result;
use crate::sagas::replay::stand_ins::{batch_of, changed_input};
use crate::sagas::replay::unclaimed::{has_other_message, has_same_input, has_same_kind, kind_of};

/// The most trials for one request, and for all requests after one result. Each is a replay.
const CANDIDATES_MAX: usize = 4;
const TRIALS_MAX: usize = 16;

/// The most results that one trial makes up.
const TRIAL_STEPS_MAX: usize = 1000;

/// A replay that has given a recorded result to a new request.
struct Trial {
    function: Function,
    /// True if the function has asked for further new calls or commands afterwards.
    has_later_steps: bool,
}

impl Function {
    /// Rejects a function that would repeat a recorded step with another input or name, or that is not deterministic.
    pub(super) fn check_unclaimed(&self, history: &RunHistory) -> Result<(), Blocker> {
        for request in self.new.values() {
            self.check_compensation(request, history)?;
            if matches!(request.action, Action::Command(_))
                && let Some(number) = self.unclaimed.all_similar(request).next()
            {
                return Err(changed_input(number, &history.step(number).plan, request));
            }
        }
        if self.is_same_build
            && let Some(number) = self.unclaimed.first()
        {
            let asked = self.new.values().next().map(|request| format!("`{}`", request.label()));
            return Err(Blocker::by_code(format!(
                "the function is not deterministic, since step `{}` is recorded, but a replay by the same build requests \
                 {}; the function must not read clocks, random numbers, \
                 views or settings outside of `saga.run(…)`",
                history.step(number).plan.label(),
                asked.as_deref().unwrap_or("no such step"),
            )));
        }
        Ok(())
    }

    /// Fails if a new request may be a recorded step, or if an open step may get another id.
    pub(super) fn check_renames(&mut self, history: &RunHistory) -> Result<(), Blocker> {
        if !self.resumed.is_empty() {
            self.check_ids(history)?;
            self.check_passed_over(history)?;
        }
        if self.new.is_empty() || self.unclaimed.first().is_none() {
            return Ok(());
        }
        let unasked = self.unclaimed.all();
        let is_midway = unasked.iter().any(|step| history.step(*step).is_open());
        let mut asked_later = std::mem::take(&mut self.asked_later);
        let mut trials = 0;
        // An operator has answered a changed input of these commands with `skip`.
        let skipped = unasked.iter().map(|step| history.step(*step));
        let skipped = skipped.filter(|step| step.is_skipped && step.plan.name.is_none());
        let declared_new: VecSet<_> = skipped.map(|step| step.plan.operation.as_str()).collect();
        let mut in_doubt: Vec<_> = unasked.difference(&asked_later).copied().collect();
        for request in self.new.values().filter(|it| !declared_new.contains(it.operation)) {
            if trials == TRIALS_MAX {
                break;
            }
            let is_candidate = |it: &u32| self.may_be(request, *it, is_midway, history);
            let mut likeliest: Vec<_> = in_doubt.iter().copied().filter(is_candidate).collect();
            sort_by_key(&mut likeliest, |step| unlikeness(request, &history.step(*step).plan));
            for number in likeliest.into_iter().take(CANDIDATES_MAX) {
                let step = history.step(number);
                if asked_later.contains(&number) || trials == TRIALS_MAX {
                    continue;
                }
                let Some(mut result) = result_of(self.catalog(), step) else {
                    let is_open_child = step.plan.kind() == StepKind::Child
                        && self.catalog().is_saga(request.operation);
                    // The external system could not tell that the new step repeats the open one.
                    let has_other_id = step.plan.kind().is_external()
                        && self.ids.in_place_of(&step.plan.ids).is_some();
                    match is_open_child
                        || has_other_id
                        || step.is_remote()
                        || step.plan.kind() == StepKind::Compensation
                    {
                        true => return Err(renamed(number, &step.plan, request)),
                        false => continue,
                    }
                };
                if has_other_event(request, &step.plan) {
                    rename_event(&mut result, request);
                }
                trials += 1;
                let Some(trial) = self.try_result(request, &result, history) else {
                    continue;
                };
                trial.function.check_shift(request, history)?;
                let is_asked = |it: &&u32| !trial.function.unclaimed.contains(**it, history);
                asked_later.extend(unasked.iter().filter(is_asked).copied());
                in_doubt.retain(|step| !asked_later.contains(step));
                // The function asks for other recorded steps first, so the request is not in this step's place.
                let mut earlier = unasked.iter().take_while(|it| **it < number);
                let is_moved = earlier.any(|it| asked_later.contains(it) && is_candidate(it));
                let is_other =
                    is_moved && (trial.has_later_steps || !has_same_input(request, &step.plan));
                if !asked_later.contains(&number) && !is_other {
                    return Err(match has_other_event(request, &step.plan) {
                        true => renamed_event(number, &step.plan, request),
                        false => renamed(number, &step.plan, request),
                    });
                }
            }
        }
        self.asked_later = asked_later;
        Ok(())
    }

    /// Fails if another release has run a step in the place of an open one that this function asks for again, as after
    /// the downgrade of a release that renamed it. Later steps were made from the other step's result.
    fn check_passed_over(&self, history: &RunHistory) -> Result<(), Blocker> {
        let unasked = self.unclaimed.all();
        for open in &self.resumed {
            let Some((_, request)) = self.open.get(open) else { continue };
            let (after, planned_at) = batch_of(*open, history);
            // One function plans all steps that follow a result at once.
            let is_in_place = |number: &&u32| {
                let step = history.step(**number);
                (step.after == after && step.planned_at != planned_at)
                    && (step.plan.has_effect() && has_same_kind(request, &step.plan))
                    && (step.has_succeeded() && !step.is_skipped)
            };
            for number in unasked.iter().filter(is_in_place).take(CANDIDATES_MAX) {
                let step = history.step(*number);
                let trial = result_of(self.catalog(), step)
                    .and_then(|result| self.try_result(request, &result, history));
                if trial.is_some_and(|it| it.function.unclaimed.contains(*number, history)) {
                    return Err(renamed(*number, &step.plan, request));
                }
            }
        }
        Ok(())
    }

    /// The time for the next plans. Steps of one time count as parallel, so it is not that of an open step which only
    /// another release has asked for. The clocks of two nodes may show the same time one after the other.
    pub(crate) fn time_of_batch(&self, mut now: Timestamp, history: &RunHistory) -> Timestamp {
        if self.unclaimed.first().is_some() {
            let unasked = self.unclaimed.all().into_iter().map(|it| history.step(it));
            let taken: VecSet<_> =
                unasked.filter(|it| it.is_open()).map(|it| it.planned_at).collect();
            while taken.contains(&now) {
                now = Timestamp::from_millis(now.as_millis() + 1);
            }
        }
        now
    }

    /// True if `request` may be the step `number`, which the function has not asked for. `is_midway` is true if it has
    /// not asked for an open step either.
    fn may_be(
        &self,
        request: &StepRequest,
        number: u32,
        is_midway: bool,
        history: &RunHistory,
    ) -> bool {
        let step = history.step(number);
        let plan = &step.plan;
        let is_same_kind = has_same_kind(request, &step.plan);
        let precedes = |result| step.completion.as_ref().is_some_and(|it| Some(it.order) < result);
        let is_passed = !is_midway && precedes(self.latest_result);
        !step.is_skipped
            && match request.action {
                Action::Command(_) if has_same_input(request, plan) => true,
                // It has another input and another place.
                Action::Command(_) if precedes(self.result_before_new) => false,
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
                Action::Compensation(_) => {
                    let is_other_command = is_same_kind && plan.operation != request.operation;
                    is_other_command
                        && plan.digest == request.digest
                        && step.compensation.is_none()
                        && self.stand_ins.place.has_passed(number, history)
                }
                Action::Again(_) | Action::Keep(_) | Action::Deadline(_) => false,
            }
    }

    /// Runs a trial as far as it gets. None if the function does not accept `result`, which is then of another step.
    fn try_result(
        &self,
        request: &StepRequest,
        result: &StepResult,
        history: &RunHistory,
    ) -> Option<Trial> {
        let mut trial = self.trial(history).ok()?;
        trial.deliver_results(history).ok()?;
        let is_request = |it: &StepRequest| {
            (it.operation, it.digest, &it.name)
                == (request.operation, request.digest, &request.name)
        };
        // Names are unique.
        let open = trial.open.iter().find(|(_, (_, it))| request.name.is_some() && is_request(it));
        trial.new.extend(open.map(|(step, _)| *step).and_then(|step| trial.open.remove(&step)));
        let last = *trial.new.last_key_value()?.0;
        let id = *trial.new.iter().find(|(_, it)| is_request(it))?.0;
        trial.new.remove(&id);
        trial.driver.deliver(id, result.clone(), history.began_at);
        if let Some(Err(_)) = trial.driver.poll() {
            return None;
        }
        let mut has_later_steps = false;
        let fired = StepResult::Reply(Default::default());
        // An event is no reply, so the steps that follow it get the most common one.
        let is_event = matches!(result, StepResult::Event(_));
        let reply = if is_event { unit_reply() } else { result.clone() };
        let mut waits = Vec::new();
        for _ in 0..TRIAL_STEPS_MAX {
            if !matches!(trial.deliver_results(history), Ok(None)) {
                break;
            }
            let mut timers =
                trial.open.iter().filter(|(_, (_, it))| matches!(it.action, Action::Timer(_)));
            let timer = timers.next().map(|(step, _)| *step);
            let next = trial.new.pop_first().or_else(|| trial.open.remove(&timer?));
            let Some((id, next)) = next else {
                // Last, so that a made-up event wins no `select`.
                let Some((id, event)) = waits.pop() else { break };
                trial.driver.deliver(id, event, history.began_at);
                continue;
            };
            match next.action {
                Action::Call | Action::Command(_) => {
                    has_later_steps |= id > last;
                    trial.driver.deliver(id, reply.clone(), history.began_at);
                }
                Action::Event(_) if is_event => {
                    let mut event = result.clone();
                    rename_event(&mut event, &next);
                    waits.push((id, event));
                }
                Action::Timer(_) => trial.driver.deliver(id, fired.clone(), history.began_at),
                _ => {}
            }
        }
        Some(Trial { function: trial, has_later_steps })
    }

    /// Fails if the compensation of a recorded step could also revert the new step `request`.
    fn check_compensation(
        &self,
        request: &StepRequest,
        history: &RunHistory,
    ) -> Result<(), Blocker> {
        if let Some(name) = &request.name
            && let Some(number) = self.unclaimed.with_compensation(request, history)
        {
            let reason = format!(
                "the new step `{name}` has the same compensation as the recorded step `{}`, so compensating \
                     that step could also revert the new one; run `sagas accept` if the step was renamed, \
                     or `sagas skip` to run it as a separate step",
                history.step(number).plan.label()
            );
            return Err(Blocker {
                name: Some(name.clone()),
                ..Blocker::by_code(reason).at(number)
            });
        }
        Ok(())
    }
}

/// Fails if the step `number` has the name of `request`, and another command, event or stream.
pub(super) fn check_message(
    request: &StepRequest,
    number: u32,
    history: &RunHistory,
) -> Result<(), Blocker> {
    let step = history.step(number);
    let Some(name) = request.name.as_ref().filter(|_| has_other_message(request, step)) else {
        return Ok(());
    };
    let recorded = &step.plan.operation;
    let asked = request.operation;
    let Blocker { reason, .. } = Blocker::by_code(match &request.action {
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
    });
    Err(Blocker { reason, ..renamed(number, &step.plan, request) })
}

/// True if both wait for one stream, and the event of `request` has never had the recorded name.
fn has_other_event(request: &StepRequest, plan: &Plan) -> bool {
    let Action::Event(matcher) = &request.action else { return false };
    plan.kind() == StepKind::Event
        && plan.digest == request.digest
        && matcher.names.iter().all(|name| *name != plan.operation)
}

/// Gives the event in `result` the name and the version that `wait` asks for.
fn rename_event(result: &mut StepResult, wait: &StepRequest) {
    if let (StepResult::Event(event), Action::Event(matcher)) = (result, &wait.action) {
        (event.name, event.schema) = (wait.operation.into(), (matcher.shape)().version);
    }
}

/// The reply `()` in MessagePack.
fn unit_reply() -> StepResult {
    StepResult::Reply(bytes::Bytes::from_static(&[0xc0]))
}

/// Sorts the steps that are most like `request` first.
fn unlikeness(request: &StepRequest, plan: &Plan) -> [bool; 3] {
    [
        !has_same_kind(request, plan),
        plan.digest != request.digest,
        plan.operation != request.operation,
    ]
}

/// The result that a step has, or that a timer will have.
fn result_of(catalog: &Catalog, step: &RecordedStep) -> Option<StepResult> {
    match step.result() {
        Some(result) => current_result(catalog, &step.plan, result).ok(),
        None => {
            (step.plan.kind() == StepKind::Timer).then(|| StepResult::Reply(Default::default()))
        }
    }
}

/// Pauses a saga whose step `number` may be `request`.
fn renamed(number: u32, plan: &Plan, request: &StepRequest) -> Blocker {
    let reason = format!(
        "the function asks for the new step `{}` and has not asked for the recorded step `{}`; run `sagas accept` \
         if the step was renamed, or `sagas skip` to run it as a separate step",
        request.label(),
        plan.label()
    );
    let blocker = Blocker { name: request.name.clone(), ..Blocker::by_code(reason).at(number) };
    let kind = match kind_of(request) {
        _ if has_same_input(request, plan) && request.name.is_some() => return blocker,
        _ if has_same_kind(request, plan) => plan.kind(),
        Some(StepKind::Call) => StepKind::Call,
        _ => StepKind::PlainCommand,
    };
    let asked =
        Plan { kind: kind.into(), operation: request.operation.to_owned(), ..Plan::default() };
    Blocker { digest: Some(request.digest), asked: Some(Box::new(asked)), ..blocker }
}

/// Pauses a saga whose wait `number` may have got the event of `request` under a former name. Only a past schema reads
/// that event, so the blocker has no digest to accept.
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
