//! Finds a step that has moved to another name, as when steps are named by their index in a list that has changed.
//!
//! A command is known by its input, a timer by its time, and a call by its compensation. A closure alone has nothing to
//! compare. A wait pauses at [any change](super::renames::check_message).

use catga_core::payload_hash;
use catga_core::saga::{Action, StepRequest};
use catga_core::sorted::VecSet;

use super::Function;
use crate::command::catalog::Catalog;
use crate::sagas::records::event::{Plan, StepKind};
use crate::sagas::records::record::Blocker;
use crate::sagas::records::run_history::RunHistory;
use crate::sagas::records::upcast::may_be_same;
use crate::sagas::replay::unclaimed::Likeness;

/// The named commands and timers that the function has asked for with another input than the recorded one, and the calls that
/// have another compensation.
#[derive(Default)]
pub(super) struct ChangedInputs {
    /// Their recorded digests and their steps.
    recorded: VecSet<(u64, u32)>,
    asked: Vec<StepRequest>,
}

impl ChangedInputs {
    pub(super) const fn is_empty(&self) -> bool {
        self.asked.is_empty()
    }

    /// Notes that `request` gets the step `number`, which is recorded with one of `digests`.
    pub(super) fn note(&mut self, request: &StepRequest, number: u32, digests: &[u64]) {
        let is_named_timer = matches!(request.action, Action::Timer(_)) && request.name.is_some();
        if (is_named_timer || matches!(request.action, Action::Command(_)))
            && !digests.contains(&request.digest)
        {
            self.recorded.extend(digests.iter().map(|digest| (*digest, number)));
            self.asked.push(request.clone());
        }
    }

    /// Notes that the call `request` gets the step `number`.
    pub(super) fn note_call(&mut self, request: &StepRequest, number: u32, plan: &Plan) {
        let recorded = plan.compensation.as_ref().map(|it| (&*it.name, &*it.payload));
        let asked = request.compensation.as_ref().map(|it| (&*it.name, &*it.payload));
        if recorded != asked {
            self.recorded.extend(recorded.map(|it| (digest_of(it), number)));
            self.asked.push(request.clone());
        }
    }

    /// True if the compensation of a noted call has only another encoding, such as a set in another order.
    fn has_kept_compensation(&self, catalog: &Catalog, plan: &Plan) -> bool {
        let is_call = |it: &&StepRequest| matches!(it.action, Action::Call) && it.name == plan.name;
        let asked = self.asked.iter().find(is_call).and_then(|it| it.compensation.as_ref());
        plan.compensation
            .as_ref()
            .zip(asked)
            .is_some_and(|(it, asked)| may_be_same(catalog, it, asked))
    }
}

fn digest_of((command, payload): (&str, &[u8])) -> u64 {
    payload_hash(command.as_bytes()) ^ payload_hash(payload)
}

/// Unrelated timers often have one time. So the names must differ only in a number, and another build must have planned
/// the `timer`.
fn may_have_moved(request: &StepRequest, timer: &Plan, build: Option<u64>) -> bool {
    let [asked, recorded] =
        [request.label(), timer.label()].map(|name| name.bytes().filter(|it| !it.is_ascii_digit()));
    asked.eq(recorded) && (build.is_none() || timer.build != build)
}

impl Function {
    /// Fails if a new or changed step is recorded under a name that now has another input.
    pub(super) fn check_shifts(&self, history: &RunHistory) -> Result<(), Blocker> {
        let mut requests = self.changed.asked.iter().chain(self.new.values().map(|it| &**it));
        requests.try_for_each(|request| self.check_shift(request, history))
    }

    /// The same for one request.
    pub(super) fn check_shift(
        &self,
        request: &StepRequest,
        history: &RunHistory,
    ) -> Result<(), Blocker> {
        let (digest, what) = match (&request.action, &request.compensation) {
            (Action::Command(_), _) => (request.digest, "the command and the input"),
            (Action::Call, Some(it)) => (digest_of((&it.name, &it.payload)), "the compensation"),
            (Action::Timer(_), _) => (request.digest, "the time"),
            _ => return Ok(()),
        };
        let first = self.changed.recorded.partition_point(|it| it.0 < digest);
        let same = self.changed.recorded[first..].iter().take_while(|it| it.0 == digest);
        let found = same.map(|it| it.1).find(|number| {
            let step = history.step(*number);
            !step.is_skipped
                && step.plan.operation == request.operation
                && (step.plan.kind() != StepKind::Timer
                    || may_have_moved(request, &step.plan, self.stand_ins.build()))
                && self.unclaimed.likeness(history, *number, request) != Likeness::Other
                && !self.changed.has_kept_compensation(self.catalog(), &step.plan)
        });
        let Some(number) = found else { return Ok(()) };
        let plan = &history.step(number).plan;
        let reason = format!(
            "step `{}` has {what} of the recorded step `{}`, which now has another input; give \
             each step its former name, or run `sagas skip` if they are separate steps",
            request.label(),
            plan.label()
        );
        // With `asked` and no digest, `accept` is refused: the recorded step cannot serve both names.
        let name = plan.name.clone();
        let asked = Some(Box::default());
        Err(Blocker { name, asked, ..Blocker::by_code(reason).at(number) })
    }
}
