//! Finds steps whose names have shifted, so that a name would get the result of another step.
//!
//! Suppose a function names its steps by their index in a list, and has reserved tea as `item-0`. A release puts coffee
//! first in the list. By name, coffee would get the result for tea, and tea would be reserved again as `item-1`. The
//! check looks for exactly that: one request (`item-1`) has the recorded input of a step (`item-0`), and that step is
//! now requested with another input.
//!
//! A command is recognized by its input, a timer by its time, and a *call* (a step that runs a closure) by its
//! compensation. A call without a compensation has nothing to compare. A named wait needs no such check, since [any
//! change](super::mismatches::check_message) of its event or stream pauses the saga.

use std::collections::BTreeSet;

use catga_vocabulary::payload_hash;
use catga_vocabulary::saga::{Action, StepRequest};

use super::Function;
use crate::command::catalog::Catalog;
use crate::sagas::records::event::{Plan, StepKind};
use crate::sagas::records::record::Blocker;
use crate::sagas::records::run_history::RunHistory;
use crate::sagas::records::upcast::may_be_same;
use crate::sagas::replay::unclaimed::Likeness;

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

impl Function {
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
