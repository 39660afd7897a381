//! Decides whether a recorded step without a name stands in for a request that has another input.
//!
//! A release may have changed a timer, a deadline or a compensation, or it may have added one. The request is the
//! recorded step only if the function asks for it in that step's place, and then goes on past the place without asking
//! for the recorded input. In doubt the saga pauses.

use std::time::Duration;

use catga_core::Timestamp;
use catga_core::saga::{Action, StepRequest};
use catga_core::sorted::VecMap;

use super::unclaimed::{Likeness, UnclaimedSteps, has_same_input};
use crate::base::stored_texts::QUOTE;
use crate::payload_json;
use crate::sagas::records::event::{Plan, StepKind};
use crate::sagas::records::record::Blocker;
use crate::sagas::records::run_history::RunHistory;

/// The maximum length of an input in an error message.
const INPUT_CHARS_MAX: usize = 130;

const ADVICE: &str =
    "run `sagas accept` to keep the recorded step, or `sagas skip` to run it as a separate step";

/// The most steps between a timer and the wait for an event that it limits.
const RACE_STEPS_MAX: u32 = 8;

/// The steps that were planned together: the step whose result they followed, and their time.
pub(super) type Batch = (Option<u32>, Timestamp);

pub(super) fn batch_of(number: u32, history: &RunHistory) -> Batch {
    (history.step(number).after, history.step(number).planned_at)
}

/// How far a replay has come among the recorded steps.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Place {
    /// The step whose result the function got last.
    after: Option<u32>,
    /// The last of the steps with a result that the function has asked for.
    furthest: Option<u32>,
}

impl Place {
    /// True if the function has asked for a step that was recorded after `number`, and not in parallel with it.
    pub(super) fn has_passed(self, number: u32, history: &RunHistory) -> bool {
        let step = history.step(number);
        self.furthest.filter(|furthest| *furthest > number).is_some_and(|furthest| {
            !step.plan.kind().has_result() || history.step(furthest).after != step.after
        })
    }
}

/// The recorded steps that one replay has given to requests with another input.
#[derive(Debug, Default)]
pub(super) struct StandIns {
    build: Option<u64>,
    pub(crate) place: Place,
    /// The timers that the function has not passed, with the digests of their requests.
    timers: VecMap<u32, u64>,
    /// The other steps, by their recorded digests. Each has the blocker for a later request with its input.
    others: VecMap<u64, VecMap<u32, Blocker>>,
}

impl StandIns {
    pub(crate) fn new(build: Option<u64>) -> Self {
        Self { build, ..Self::default() }
    }

    pub(crate) const fn build(&self) -> Option<u64> {
        self.build
    }

    pub(super) const fn delivered(&mut self, number: u32) {
        self.place.after = Some(number);
    }

    /// Notes that the function has asked for the step `number` by its name or its input.
    pub(super) fn claimed(&mut self, number: u32, history: &RunHistory) {
        if history.step(number).plan.kind().has_result() {
            self.place.furthest = self.place.furthest.max(Some(number));
            let place = self.place;
            self.timers.retain(|timer, _| !place.has_passed(*timer, history));
        }
    }

    /// Notes that the step `number` stands in for `request`.
    pub(crate) fn add(&mut self, number: u32, request: &StepRequest, history: &RunHistory) {
        let plan = &history.step(number).plan;
        match plan.kind() {
            StepKind::Timer if self.is_trusted(number, history) => {}
            StepKind::Timer => _ = self.timers.insert(number, request.digest),
            StepKind::Deadline => {}
            _ => {
                let with_digest = self.others.entry(plan.digest).or_default();
                with_digest.insert(number, changed_input(number, plan, request));
                self.claimed(number, history);
            }
        }
    }

    /// Fails if `request` is a step that an earlier request has taken. `is_recorded` is true if another recorded step
    /// has its input too.
    pub(crate) fn check(
        &self,
        request: &StepRequest,
        is_recorded: bool,
        (unclaimed, history): (&UnclaimedSteps, &RunHistory),
    ) -> Result<(), Blocker> {
        let is_asked = |plan: &Plan| has_same_input(request, plan);
        for (number, asked) in self.timers.iter().filter(|_| request.name.is_none()) {
            let plan = &history.step(*number).plan;
            if is_asked(plan) && (plan.build.is_some() || !is_recorded) {
                return Err(changed_time(*number, plan, *asked));
            }
        }
        let others = self.others.get(&request.digest).filter(|_| !is_recorded);
        for (number, blocker) in others.unwrap_or(&VecMap::new()) {
            if is_asked(&history.step(*number).plan)
                && unclaimed.likeness(history, *number, request) == Likeness::Same
            {
                return Err(blocker.clone());
            }
        }
        Ok(())
    }

    /// The recorded timer with the time of `request`, which has no name. `waits` has the recorded batches of the events
    /// that the function asks for together with it, sorted.
    ///
    /// Two timers may have the same time. If one is a timeout for an event and the other is not, taking the wrong one
    /// would decide that race a second time.
    pub(super) fn same_timer(
        &self,
        request: &StepRequest,
        waits: &[Option<Batch>],
        unclaimed: &UnclaimedSteps,
        history: &RunHistory,
    ) -> Result<Option<u32>, Blocker> {
        let batch = |number: u32| batch_of(number, history);
        let is_with_waits = |timer: u32| waits.binary_search(&Some(batch(timer))).is_ok();
        let has_unasked_wait = |timer: u32| {
            let near = timer.saturating_sub(RACE_STEPS_MAX)..=timer.saturating_add(RACE_STEPS_MAX);
            near.filter(|it| (*it as usize) < history.steps.len()).any(|it| {
                history.step(it).plan.kind() == StepKind::Event
                    && batch(it) == batch(timer)
                    && unclaimed.contains(it, history)
            })
        };
        for timer in unclaimed.all_same(request) {
            let step = history.step(timer);
            let (recorded, asked) = match waits {
                _ if step.plan.name.is_some() || self.needs_no_proof(timer, history) => {
                    return Ok(Some(timer));
                }
                [] if has_unasked_wait(timer) => ("with", "without"),
                [.., Some(_)]
                    if !is_with_waits(timer) && unclaimed.all_same(request).any(is_with_waits) =>
                {
                    ("without", "with")
                }
                _ => return Ok(Some(timer)),
            };
            if !step.is_skipped {
                let reason = format!(
                    "`{}` is recorded {recorded} a wait for an event, but the function now requests that time {asked} \
                     the wait; run `sagas accept` if it is the same timer, or `sagas skip` if it is another one",
                    step.plan.operation
                );
                return Err(Blocker::by_code(reason).by_input(timer, request.digest));
            }
        }
        Ok(None)
    }

    /// The recorded timer or deadline that may be the one that the function has asked for at `place`.
    pub(super) fn time_for(
        &self,
        request: &StepRequest,
        place: Place,
        unclaimed: &UnclaimedSteps,
        history: &RunHistory,
    ) -> Option<u32> {
        unclaimed.all_similar(request).find(|number| {
            self.needs_no_proof(*number, history) || !place.has_passed(*number, history)
        })
    }

    /// The recorded step that stands in for a deadline or a compensation, which the function has asked for at `place`.
    /// Called at the end of a replay, when each request with a recorded input has its step.
    pub(crate) fn settle(
        &self,
        (request, place): (&StepRequest, Place),
        has_ended: bool,
        unclaimed: &UnclaimedSteps,
        history: &RunHistory,
    ) -> Result<Option<u32>, Blocker> {
        let is_deadline = matches!(request.action, Action::Deadline(_));
        let is_in_place = |number: &u32| is_deadline || history.step(*number).after == place.after;
        // The request follows a newer step, and the recorded compensation follows a step that is not asked for.
        let is_of_another_step = |number: &u32| {
            place.after > Some(*number)
                && history.step(*number).after.is_some_and(|step| unclaimed.contains(step, history))
        };
        let similar = || unclaimed.all_similar(request);
        let found = match is_deadline {
            true => self.time_for(request, place, unclaimed, history),
            false => {
                similar().find(is_in_place).or_else(|| similar().find(|it| !is_of_another_step(it)))
            }
        };
        let Some(number) = found else { return Ok(None) };
        let plan = &history.step(number).plan;
        let is_proven =
            has_ended || self.place.has_passed(number, history) || self.is_trusted(number, history);
        match plan.build.is_none() || (is_in_place(&number) && is_proven) {
            true => Ok(Some(number)),
            false => Err(changed_input(number, plan, request)),
        }
    }

    /// The timers that the function has not passed, and that must not fire for it without a proof.
    pub(super) fn unproven<'a>(&'a self, history: &'a RunHistory) -> impl Iterator<Item = u32> {
        self.timers.keys().copied().filter(|number| !self.needs_no_proof(*number, history))
    }

    /// Why the [unproven](Self::unproven) timer `number` pauses the saga.
    pub(super) fn doubt(&self, number: u32, history: &RunHistory) -> Blocker {
        changed_time(number, &history.step(number).plan, self.timers[&number])
    }

    /// Notes that the function ends without asking for the recorded times.
    pub(super) fn prove_timers(&mut self) {
        self.timers.clear();
    }

    /// True if no release can have added the request: this build has planned the step, or an operator has accepted it.
    fn is_trusted(&self, number: u32, history: &RunHistory) -> bool {
        let step = history.step(number);
        step.is_input_accepted || (self.build.is_some() && step.plan.build == self.build)
    }

    /// Earlier builds took any similar step, so their sagas may have gone on with such a step for a long time.
    fn needs_no_proof(&self, number: u32, history: &RunHistory) -> bool {
        history.step(number).plan.build.is_none() || self.is_trusted(number, history)
    }
}

/// Pauses a saga whose function asks for the step `number` with another input, or for another step of that kind.
pub(super) fn changed_input(number: u32, plan: &Plan, request: &StepRequest) -> Blocker {
    let (Action::Command(asked) | Action::Compensation(asked)) = &request.action else {
        return changed_time(number, plan, request.digest);
    };
    let recorded = plan.kept_input().map_or(&[][..], |(_, input)| input);
    let inputs = contrast(plan, (input_text(recorded), input_text(&asked.payload)));
    // The inputs are the program's data, so they come last.
    let reason = format!("`{}` has another input; {ADVICE}{QUOTE}{inputs}", plan.operation);
    Blocker::by_code(reason).by_input(number, request.digest)
}

/// The digest of a timer or a deadline is its time in milliseconds.
fn changed_time(number: u32, plan: &Plan, digest: u64) -> Blocker {
    let text = |ms| match plan.operation.as_str() {
        "sleep-until" => Timestamp::from_millis(ms).to_string(),
        _ => format!("{:?}", Duration::from_millis(ms)),
    };
    let reason = format!("{}; {ADVICE}", contrast(plan, (text(plan.digest), text(digest))));
    Blocker::by_code(reason).by_input(number, digest)
}

fn contrast(plan: &Plan, (recorded, asked): (String, String)) -> String {
    format!(
        "`{}` is recorded with {recorded}, but the function now requests it with {asked}",
        plan.operation
    )
}

fn input_text(input: &[u8]) -> String {
    if input.is_empty() {
        return "a large input".to_owned();
    }
    payload_json(input).to_string().chars().take(INPUT_CHARS_MAX).collect()
}
