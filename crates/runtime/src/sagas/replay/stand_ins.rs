//! Decides whether an unnamed recorded step *stands in* for a request, that is, counts as the requested step although
//! their inputs differ. A *request* is a step as the saga's function asks for it. It *claims* the recorded step to
//! which it is matched.
//!
//! Suppose a saga has recorded a sleep of one hour, and the function asks for a sleep of two hours. The release may
//! have changed that timer, and then the recorded one should stand in. Or the release has added a timer, and the
//! function will still ask for the one hour. The same question arises for a deadline and for a `saga.compensate`.
//!
//! A stand-in is **proven** if two things hold. The function makes the request at the point of the run where the step
//! was recorded. And it then claims a later step or ends, without having asked for the recorded input. If the replay
//! cannot tell, the saga pauses.

use std::collections::BTreeMap;
use std::time::Duration;

use catga_vocabulary::Timestamp;
use catga_vocabulary::saga::{Action, StepRequest};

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

/// A timer may be the timeout of a wait for an event. This many steps on each side of the timer are searched for that
/// wait.
const RACE_STEPS_MAX: u32 = 8;

/// Identifies the steps that were planned together, such as the branches of one `select`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PlanBatch {
    /// The step that was completed last before they were planned.
    after: Option<u32>,
    planned_at: Timestamp,
}

impl PlanBatch {
    /// The batch of the step `number`.
    pub(super) fn of(number: u32, history: &RunHistory) -> Self {
        let step = history.step(number);
        Self { after: step.after, planned_at: step.planned_at }
    }
}

/// How far a replay has come among the recorded steps.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ReplayProgress {
    /// The step whose result the function has got last.
    last_delivered: Option<u32>,
    /// The highest step number that the function has claimed. Kinds of step that never have a result do not count.
    highest_claimed: Option<u32>,
}

impl ReplayProgress {
    /// True if the function has claimed a step that was recorded after the step `number`, and not in parallel with it.
    pub(super) fn has_passed(self, number: u32, history: &RunHistory) -> bool {
        let step = history.step(number);
        self.highest_claimed.is_some_and(|highest| {
            // A step without a result is done at once, so no later step runs in parallel with it.
            highest > number
                && (!step.plan.kind().has_result() || history.step(highest).after != step.after)
        })
    }
}

/// The recorded steps that one replay has given to requests with another input.
#[derive(Debug, Default)]
pub(super) struct StandIns {
    /// The id of this build, if it has one.
    build: Option<u64>,
    pub(super) progress: ReplayProgress,
    /// The stand-in timers that the function has not [passed](ReplayProgress::has_passed) yet. Maps the step's number
    /// to the request's digest, which is the requested time.
    timers: BTreeMap<u32, u64>,
    /// The commands and compensations that stand in, by recorded digest and then by number. The value is the blocker to
    /// return if a later request turns out to have the step's recorded input.
    commands: BTreeMap<u64, BTreeMap<u32, Blocker>>,
}

impl StandIns {
    pub(super) fn new(build: Option<u64>) -> Self {
        Self { build, ..Self::default() }
    }

    /// The id of this build, if it has one.
    pub(super) const fn build(&self) -> Option<u64> {
        self.build
    }

    /// Notes that the function has got the result of the step `number`.
    pub(super) const fn note_delivered(&mut self, number: u32) {
        self.progress.last_delivered = Some(number);
    }

    /// Notes that the function has claimed the step `number`. Any stand-in timer that the function has now passed is
    /// proven, and is removed from `timers`.
    pub(super) fn note_claimed(&mut self, number: u32, history: &RunHistory) {
        if history.step(number).plan.kind().has_result() {
            self.progress.highest_claimed = self.progress.highest_claimed.max(Some(number));
            let progress = self.progress;
            self.timers.retain(|timer, _| !progress.has_passed(*timer, history));
        }
    }

    /// Notes that the step `number` stands in for `request`.
    pub(super) fn add(&mut self, number: u32, request: &StepRequest, history: &RunHistory) {
        let plan = &history.step(number).plan;
        match plan.kind() {
            StepKind::Timer if self.is_trusted(number, history) => {}
            StepKind::Timer => _ = self.timers.insert(number, request.digest),
            StepKind::Deadline => {}
            _ => {
                let with_digest = self.commands.entry(plan.digest).or_default();
                with_digest.insert(number, changed_input(number, plan, request));
                self.note_claimed(number, history);
            }
        }
    }

    /// Fails if `request` has the recorded input of a step that already stands in for an earlier request. That earlier
    /// request was then probably an added step, and has taken the step that belongs to this one.
    ///
    /// `has_exact_step` is true if an unclaimed step matches `request` too. In that case the check is skipped for
    /// commands and compensations, and for timers whose plans are too old to name a build.
    pub(super) fn check_not_taken(
        &self,
        request: &StepRequest,
        has_exact_step: bool,
        unclaimed: &UnclaimedSteps,
        history: &RunHistory,
    ) -> Result<(), Blocker> {
        if request.name.is_none() {
            for (number, asked_digest) in &self.timers {
                let plan = &history.step(*number).plan;
                if has_same_input(request, plan) && (plan.build.is_some() || !has_exact_step) {
                    return Err(changed_time(*number, plan, *asked_digest));
                }
            }
        }

        if !has_exact_step && let Some(with_digest) = self.commands.get(&request.digest) {
            for (number, blocker) in with_digest {
                if has_same_input(request, &history.step(*number).plan)
                    && unclaimed.likeness(history, *number, request) == Likeness::Same
                {
                    return Err(blocker.clone());
                }
            }
        }
        Ok(())
    }

    /// Finds the unclaimed timer that has the same time as `request`. The request must be for a timer without a name.
    ///
    /// Two timers may have the same time, while only one of them is the timeout of a wait for an event. If the request
    /// claimed the wrong one, the race between the event and its timeout could end differently than it was recorded. So
    /// this fails if the recorded timer was planned with a wait and the request comes without one, or the other way
    /// round.
    ///
    /// `waits` lists the waits that the function asks for together with `request`, and is sorted. Each entry is the
    /// batch of the wait's recorded step, or `None` for a new wait.
    pub(super) fn find_same_timer(
        &self,
        request: &StepRequest,
        waits: &[Option<PlanBatch>],
        unclaimed: &UnclaimedSteps,
        history: &RunHistory,
    ) -> Result<Option<u32>, Blocker> {
        let is_with_waits =
            |timer: u32| waits.binary_search(&Some(PlanBatch::of(timer, history))).is_ok();
        let has_recorded_wait = matches!(waits.last(), Some(Some(_)));

        for timer in unclaimed.with_input(request) {
            let step = history.step(timer);
            if step.plan.name.is_some() || self.needs_no_proof(timer, history) {
                return Ok(Some(timer));
            }

            // The timer was the timeout of a wait, and the request is not.
            let has_lost_wait = waits.is_empty() && has_unclaimed_wait(timer, unclaimed, history);
            // The request is the timeout of a recorded wait, but that wait was planned with a different timer that has
            // the same time.
            let has_gained_wait = has_recorded_wait
                && !is_with_waits(timer)
                && unclaimed.with_input(request).any(is_with_waits);
            if !has_lost_wait && !has_gained_wait {
                return Ok(Some(timer));
            }

            // By skipping this timer, an operator has said that it is not the requested one. Try the next.
            if step.is_skipped {
                continue;
            }
            let recorded = if has_lost_wait { "with" } else { "without" };
            let asked = if has_lost_wait { "without" } else { "with" };
            let reason = format!(
                "`{}` is recorded {recorded} a wait for an event, but the function now requests that time {asked} \
                 the wait; run `sagas accept` if it is the same timer, or `sagas skip` if it is another one",
                step.plan.operation
            );
            return Err(Blocker::by_code(reason).by_input(timer, request.digest));
        }
        Ok(None)
    }

    /// The first unclaimed timer or deadline that may stand in for `request`, although their times differ.
    ///
    /// `asked_at` is how far the replay had come when the function made the request. A step that the function had
    /// already passed by then belongs to an earlier point of the run. It qualifies only if it [needs no
    /// proof](Self::needs_no_proof).
    pub(super) fn find_for_time(
        &self,
        request: &StepRequest,
        asked_at: ReplayProgress,
        unclaimed: &UnclaimedSteps,
        history: &RunHistory,
    ) -> Option<u32> {
        unclaimed.unnamed_with_operation(request).find(|number| {
            self.needs_no_proof(*number, history) || !asked_at.has_passed(*number, history)
        })
    }

    /// Finds the stand-in for `request`, which is a deadline or a compensation. `asked_at` is how far the replay had
    /// come when the function made the request. Fails if there is a candidate, but it is not proven.
    ///
    /// This is called at the end of a replay, when each request with a recorded input has claimed its step. `has_ended`
    /// is true if the function has ended.
    pub(super) fn find_at_end(
        &self,
        request: &StepRequest,
        asked_at: ReplayProgress,
        has_ended: bool,
        unclaimed: &UnclaimedSteps,
        history: &RunHistory,
    ) -> Result<Option<u32>, Blocker> {
        let is_deadline = matches!(request.action, Action::Deadline(_));
        // A compensation is in the request's place if both follow the result of the same step.
        let is_in_place =
            |number: &u32| is_deadline || history.step(*number).after == asked_at.last_delivered;
        // A recorded compensation reverts another step than the request if two things hold. It follows a step that the
        // function no longer asks for, and the request follows a newer step.
        let is_of_another_step = |number: &u32| {
            asked_at.last_delivered > Some(*number)
                && history.step(*number).after.is_some_and(|step| unclaimed.contains(step, history))
        };

        let found = if is_deadline {
            self.find_for_time(request, asked_at, unclaimed, history)
        } else {
            let candidates = || unclaimed.unnamed_with_operation(request);
            let in_place = candidates().find(is_in_place);
            in_place.or_else(|| candidates().find(|number| !is_of_another_step(number)))
        };
        let Some(number) = found else { return Ok(None) };

        let plan = &history.step(number).plan;
        // A step whose plan names no build stands in without a proof. `needs_no_proof` explains why.
        let is_of_earlier_build = plan.build.is_none();
        let is_proven = has_ended
            || self.progress.has_passed(number, history)
            || self.is_trusted(number, history);
        if is_of_earlier_build || (is_in_place(&number) && is_proven) {
            Ok(Some(number))
        } else {
            Err(changed_input(number, plan, request))
        }
    }

    /// The timers that stand in, and that still need a proof before they may fire for their requests.
    pub(super) fn unproven_timers<'a>(
        &'a self,
        history: &'a RunHistory,
    ) -> impl Iterator<Item = u32> {
        self.timers.keys().copied().filter(|number| !self.needs_no_proof(*number, history))
    }

    /// The blocker with which the [unproven timer](Self::unproven_timers) `number` pauses the saga.
    pub(super) fn blocker_of_timer(&self, number: u32, history: &RunHistory) -> Blocker {
        changed_time(number, &history.step(number).plan, self.timers[&number])
    }

    /// Notes that the function ends without asking for the recorded times, which proves all timers that stand in.
    pub(super) fn mark_timers_proven(&mut self) {
        self.timers.clear();
    }

    /// True if it is safe to assume that a request with another input means the step `number`, and not an added step.
    /// That holds if this very build has planned the step, since no release can then have added one. It also holds if
    /// an operator has accepted a change of the step's input.
    fn is_trusted(&self, number: u32, history: &RunHistory) -> bool {
        let step = history.step(number);
        step.is_input_accepted || (self.build.is_some() && step.plan.build == self.build)
    }

    /// True if the step `number` may stand in without a proof: it is trusted, or its plan names no build.
    ///
    /// A plan without a build was stored when any step with the same operation could stand in. Such a saga may have
    /// relied on an unproven stand-in for a long time, and must not pause for it now.
    fn needs_no_proof(&self, number: u32, history: &RunHistory) -> bool {
        history.step(number).plan.build.is_none() || self.is_trusted(number, history)
    }
}

/// True if `timer` was planned together with a wait for an event that the function has not claimed.
fn has_unclaimed_wait(timer: u32, unclaimed: &UnclaimedSteps, history: &RunHistory) -> bool {
    let batch = PlanBatch::of(timer, history);
    let near = timer.saturating_sub(RACE_STEPS_MAX)..=timer.saturating_add(RACE_STEPS_MAX);
    near.filter(|number| (*number as usize) < history.steps.len()).any(|number| {
        history.step(number).plan.kind() == StepKind::Event
            && PlanBatch::of(number, history) == batch
            && unclaimed.contains(number, history)
    })
}

/// The blocker for an ambiguous `request`: it may be the step `number` with a changed input, or it may be an added step
/// with the same operation.
pub(super) fn changed_input(number: u32, plan: &Plan, request: &StepRequest) -> Blocker {
    let (Action::Command(asked) | Action::Compensation(asked)) = &request.action else {
        return changed_time(number, plan, request.digest);
    };

    let recorded = plan.stored_input().map_or(&[][..], |(_, input)| input);
    let inputs = contrast(plan, &input_text(recorded), &input_text(&asked.payload));
    // The inputs are the program's data. They come after `QUOTE`, in the part of the reason that is encrypted.
    let reason = format!("`{}` has another input; {ADVICE}{QUOTE}{inputs}", plan.operation);
    Blocker::by_code(reason).by_input(number, request.digest).of_request(request)
}

/// Like [`changed_input`], for a timer or a deadline. `digest` is the requested time in milliseconds.
fn changed_time(number: u32, plan: &Plan, digest: u64) -> Blocker {
    let time_text = |ms| match plan.operation.as_str() {
        "sleep-until" => Timestamp::from_millis(ms).to_string(),
        _ => format!("{:?}", Duration::from_millis(ms)),
    };
    let reason =
        format!("{}; {ADVICE}", contrast(plan, &time_text(plan.digest), &time_text(digest)));
    Blocker::by_code(reason).by_input(number, digest)
}

/// The sentence of an error message that shows both the `recorded` input of a step and the `asked` one.
fn contrast(plan: &Plan, recorded: &str, asked: &str) -> String {
    format!(
        "`{}` is recorded with {recorded}, but the function now requests it with {asked}",
        plan.operation
    )
}

/// The beginning of `input` as JSON. An empty input is one that was too large for its plan.
fn input_text(input: &[u8]) -> String {
    if input.is_empty() {
        return "a large input".to_owned();
    }
    payload_json(input).to_string().chars().take(INPUT_CHARS_MAX).collect()
}
