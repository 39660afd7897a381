//! Pauses a saga whose function a release has changed, so that its requests no longer fit the recorded steps.
//!
//! A request is *new* if it matches no recorded step. A recorded step is *unclaimed* if no request matches it.
//!
//! # Plain conflicts
//!
//! For example, the function asks for an unnamed `Charge` of 120, and has not asked for the recorded `Charge` of 100.
//! Running the request might charge the customer twice. These checks only compare the requests with the recorded steps,
//! and need no extra replay of the function.
//!
//! # Renamed steps
//!
//! Suppose a saga has recorded the step `hotel`, and the function asks for the new step `room` instead. The release may
//! have added `room`, or it may have renamed `hotel`. A replay cannot tell, so the program must say which: it marks
//! `room` with `.added()`, or calls `saga.removed("hotel")`. Otherwise the saga pauses until an operator decides.
//!
//! A recorded step is **missing** while the function has neither asked for it nor declared it as removed, and no operator
//! has skipped it.
//!
//! # Shifted names
//!
//! Suppose a function names its steps by their index in a list, and has reserved tea as `item-0`. A release puts coffee
//! first in the list. By name, coffee would get the result for tea, and tea would be reserved again as `item-1`. The
//! check looks for exactly that: one request (`item-1`) has the recorded input of a step (`item-0`), and that step is
//! now requested with another input.
//!
//! A command is recognized by its input, a timer by its time, and a *call* (a step that runs a closure) by its
//! compensation. A call without a compensation has nothing to compare. A named wait needs no such check, since [any
//! change](check_message) of its event or stream pauses the saga.
//!
//! # Renamed ids
//!
//! A release may change a name passed to `saga.id`. But a recorded step may have reached an external system under the
//! former id. That system would take another attempt with the new id for a second request, and would not find the
//! payment that a refund names. [`id_names`](crate::sagas::replay::id_names) tracks the names.

use std::collections::BTreeSet;

use catga_vocabulary::payload_hash;
use catga_vocabulary::saga::{Action, StepRequest};

use super::Function;
use crate::base::error_texts::shortened;
use crate::command::catalog::Catalog;
use crate::sagas::records::event::{Plan, StepKind};
use crate::sagas::records::record::Blocker;
use crate::sagas::records::run_history::RunHistory;
use crate::sagas::records::upcast::may_be_same;
use crate::sagas::replay::stand_ins::changed_input;
use crate::sagas::replay::unclaimed::{
    Likeness, has_other_message, has_same_input, has_same_kind, kind_of,
};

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

    /// Applies [`check_shift`](Self::check_shift) to each request that has a changed input or is new.
    pub(super) fn check_shifts(&self, history: &RunHistory) -> Result<(), Blocker> {
        let new = self.new.values().map(|request| &**request);
        let mut requests = self.changed_inputs.requests.iter().chain(new);
        requests.try_for_each(|request| self.check_shift(request, history))
    }

    /// Fails if `request` has the recorded input of some step, and the function now asks for that step's name with a
    /// different input.
    fn check_shift(&self, request: &StepRequest, history: &RunHistory) -> Result<(), Blocker> {
        let Some((digest, what)) = recognized_by(request) else { return Ok(()) };
        let shifted = self.changed_inputs.recorded_with(digest).find(|number| {
            let step = history.step(*number);
            !step.is_skipped
                && step.plan.operation == request.operation
                && (step.plan.kind() != StepKind::Timer
                    || may_be_shifted_timer(request, &step.plan, self.stand_ins.build()))
                && self.unclaimed.likeness(history, *number, request) != Likeness::Other
                && !self.changed_inputs.has_kept_compensation(self.catalog(), &step.plan)
        });
        let Some(number) = shifted else { return Ok(()) };

        let plan = &history.step(number).plan;
        let reason = format!(
            "step `{}` has {what} of the recorded step `{}`, which now has another input; give \
             each step its former name, or run `sagas skip` if they are separate steps",
            request.label(),
            plan.label()
        );
        // Set `asked` without a digest, which makes `sagas accept` refuse: one recorded step cannot serve both names.
        let name = plan.name.clone();
        let asked = Some(Box::default());
        Err(Blocker { name, asked, ..Blocker::by_code(reason).at(number).of_request(request) })
    }

    /// Fails if the function asks for a new id, and has not asked for a recorded one.
    pub(super) fn check_ids(&self, history: &RunHistory) -> Result<(), Blocker> {
        let Some(name) = self.ids.first_new() else { return Ok(()) };
        let Some(number) = self.step_with_omitted_id(history) else { return Ok(()) };

        let plan = &history.step(number).plan;
        let reason = format!(
            "the function calls `saga.id` with the new name `{name}` and omits a name recorded at step `{}`; if the \
             name was changed, external systems get another key; restore the call with the former name, even if its \
             id is unused, or run `sagas accept` to go on with the new one",
            plan.label()
        );
        // `sagas accept` stores the digest given here as the step's input digest, and sets `is_input_accepted`, which
        // skips this check. Only that flag is wanted, so give the digest that the step already has.
        Err(Blocker::by_code(reason).by_input(number, plan.digest))
    }

    /// The rehearsal's warning if an omitted id will pause the saga once the function asks for a new one.
    pub(crate) fn foresee_renamed_id(&self, history: &RunHistory) -> Option<String> {
        let label = history.step(self.step_with_omitted_id(history)?).plan.label();
        Some(format!(
            "the function omits a name of `saga.id` that is recorded at step `{label}`, so the saga pauses when it \
             uses a new name; restore the call with the former name"
        ))
    }

    /// The first step whose plan records the name of an id that the function has not asked for.
    fn step_with_omitted_id(&self, history: &RunHistory) -> Option<u32> {
        if self.ids.are_all_asked() {
            return None;
        }
        (0..history.steps.len() as u32).find(|number| {
            let step = history.step(*number);
            let has_operator_decided = step.is_skipped || step.is_input_accepted;
            // The function has not reached an unclaimed step or no longer has it, so it is no surprise that the step's
            // ids are unused.
            self.ids.omits_one_of(&step.plan.ids)
                && !has_operator_decided
                && !self.unclaimed.contains(*number, history)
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
fn renamed_step(number: u32, plan: &Plan, request: &StepRequest) -> Blocker {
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

/// The recorded steps that the function now requests with another input. A request *claims* the recorded step that has
/// its name. For a call, the compensation counts as the input.
#[derive(Default)]
pub(super) struct ChangedInputs {
    /// Pairs of the recorded input's digest and the step's number.
    recorded: BTreeSet<(u64, u32)>,
    /// The requests that have claimed these steps.
    requests: Vec<StepRequest>,
}

impl ChangedInputs {
    pub(super) const fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    /// Notes a command or a named timer that claims the step `number` with a changed input.
    ///
    /// `digests` are the possible digests of the recorded input in the current schema. Does nothing if the request has
    /// one of them.
    pub(super) fn note(&mut self, request: &StepRequest, number: u32, digests: &[u64]) {
        let is_named_timer = matches!(request.action, Action::Timer(_)) && request.name.is_some();
        let is_command = matches!(request.action, Action::Command(_));
        if (is_named_timer || is_command) && !digests.contains(&request.digest) {
            self.recorded.extend(digests.iter().map(|digest| (*digest, number)));
            self.requests.push(request.clone());
        }
    }

    /// Notes a call that claims the step `number`, unless it has the same compensation as the step's `plan`.
    pub(super) fn note_call(&mut self, request: &StepRequest, number: u32, plan: &Plan) {
        let recorded =
            plan.compensation.as_ref().map(|command| (&*command.name, &*command.payload));
        let asked =
            request.compensation.as_ref().map(|command| (&*command.name, &*command.payload));
        if recorded == asked {
            return;
        }

        if let Some((name, payload)) = recorded {
            self.recorded.insert((compensation_digest(name, payload), number));
        }
        self.requests.push(request.clone());
    }

    /// The noted steps whose recorded input has `digest`.
    fn recorded_with(&self, digest: u64) -> impl Iterator<Item = u32> {
        self.recorded.range((digest, 0)..=(digest, u32::MAX)).map(|(_, number)| *number)
    }

    /// True if the compensation of the call with `plan` may be unchanged after all. `note_call` compares bytes, so it
    /// also notes a compensation that is merely encoded differently, such as a set in another order.
    fn has_kept_compensation(&self, catalog: &Catalog, plan: &Plan) -> bool {
        let is_its_request = |request: &&StepRequest| {
            matches!(request.action, Action::Call) && request.name == plan.name
        };
        let Some(request) = self.requests.iter().find(is_its_request) else { return false };
        match (&plan.compensation, &request.compensation) {
            (Some(recorded), Some(asked)) => may_be_same(catalog, recorded, asked),
            _ => false,
        }
    }
}

/// The digest by which the step of `request` can be recognized under another name, and the words for what was hashed,
/// such as "the time", for use in the blocker's text.
fn recognized_by(request: &StepRequest) -> Option<(u64, &'static str)> {
    match (&request.action, &request.compensation) {
        (Action::Command(_), _) => Some((request.digest, "the command and the input")),
        (Action::Call, Some(command)) => {
            Some((compensation_digest(&command.name, &command.payload), "the compensation"))
        }
        (Action::Timer(_), _) => Some((request.digest, "the time")),
        _ => None,
    }
}

fn compensation_digest(name: &str, payload: &[u8]) -> u64 {
    payload_hash(name.as_bytes()) ^ payload_hash(payload)
}

/// True if `request` may be the recorded `timer` under a shifted name.
///
/// Unrelated timers often have the same time, so more evidence is needed. The names must differ only in their digits,
/// as `reminder-1` and `reminder-2` do. Also, a timer that this same `build` has planned never counts as shifted.
fn may_be_shifted_timer(request: &StepRequest, timer: &Plan, build: Option<u64>) -> bool {
    let is_no_digit = |byte: &u8| !byte.is_ascii_digit();
    let asked = request.label().bytes().filter(is_no_digit);
    let recorded = timer.label().bytes().filter(is_no_digit);
    asked.eq(recorded) && (build.is_none() || timer.build != build)
}
