//! Matches a request to its recorded step by name or input, never by number.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, OnceLock};

use catga_core::payload_hash;
use catga_core::saga::{Action, StepRequest};
use catga_core::sorted::VecSet;

use crate::command::catalog::Catalog;
use crate::command::payload_order::{PayloadOrder, tuples_differ};
use crate::command::stored::StoredCommand;
use crate::sagas::records::event::{Plan, StepKind};
use crate::sagas::records::run_history::{RecordedStep, RunHistory};
use crate::sagas::records::upcast::{current_digests, current_order, may_be_same};

/// The hash of the kind and the operation of a step. All commands and children have the kind `Command`.
type Operation = u64;

/// Steps by their operation, digest and rank.
type Index = BTreeSet<(Operation, u64, u32)>;

/// Added to the number of a step with a name, so that it comes after those without one.
const NAMED: u32 = 1 << 31;

/// How a request compares with a recorded step that has its digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Likeness {
    Same,
    /// Only the order of a list differs, which is random if the function collects the list from a `HashSet`.
    Reordered,
    Other,
}

/// The recorded steps that the function has not asked for since it started.
pub(super) struct UnclaimedSteps {
    pub(crate) catalog: Arc<Catalog>,
    by_name: HashMap<String, u32>,
    /// The steps of each operation and digest, those without a name first.
    by_input: Index,
    /// The steps of each operation that have no name and are not skipped, all with the digest 0.
    unnamed: Index,
    /// The digests of each step, with its input in the current schema.
    digests: Vec<Vec<u64>>,
    /// The order within the input of each step. It is decoded only for a request with other bytes.
    orders: Vec<OnceLock<Option<PayloadOrder>>>,
}

impl UnclaimedSteps {
    pub(crate) fn of(catalog: &Arc<Catalog>, history: &RunHistory) -> Self {
        let (by_name, by_input, unnamed, digests, orders) = Default::default();
        let mut all =
            Self { catalog: catalog.clone(), by_name, by_input, unnamed, digests, orders };
        for (step, number) in history.steps.iter().zip(0..) {
            let plan = &step.plan;
            let operation = operation_of_plan(&step.plan);
            let digests = current_digests(catalog, step);
            let key = |digest: &u64| (operation, *digest, rank(number, plan));
            all.by_input.extend(digests.iter().map(key));
            all.digests.push(digests);
            all.orders.push(OnceLock::new());
            match &plan.name {
                Some(name) => {
                    // An accepted rename gives an earlier step the name of a later one that has no result.
                    let earlier = all.by_name.get(name).map(|it| history.step(*it));
                    let is_kept = earlier.is_some_and(|it| it.has_succeeded() && !it.is_skipped);
                    if !is_kept || step.completion.is_some() {
                        all.by_name.insert(name.clone(), number);
                    }
                }
                None => all.unnamed.extend((!step.is_skipped).then_some((operation, 0, number))),
            }
        }
        all
    }

    /// The step with the name of `request`, else one with its input, else one whose lists have another order. So a
    /// release may add or remove a name.
    pub(crate) fn find(
        &self,
        history: &RunHistory,
        request: &StepRequest,
    ) -> Option<(u32, Likeness)> {
        if let Some(number) = request.name.as_ref().and_then(|name| self.by_name.get(name))
            && !(history.step(*number).is_skipped
                && has_other_message(request, history.step(*number)))
        {
            return Some((*number, Likeness::Same));
        }
        let kind = kind_of(request)?;
        let digest = request.digest;
        let asked = OnceLock::new();
        let last = if request.name.is_none() { u32::MAX } else { NAMED - 1 };
        let with_digest =
            |name: &str| steps_in(&self.by_input, operation(kind, name), digest, last);
        if let Action::Event(matcher) = &request.action {
            let first = matcher.names.iter().filter_map(|name| with_digest(name).next()).min();
            return first.map(|number| (number, Likeness::Same));
        }
        let mut reordered = None;
        for number in with_digest(request.operation) {
            match self.compare(history, number, (request, &asked)) {
                Likeness::Same => return Some((number, Likeness::Same)),
                Likeness::Reordered if !history.step(number).is_skipped => {
                    reordered.get_or_insert((number, Likeness::Reordered));
                }
                Likeness::Reordered | Likeness::Other => {}
            }
        }
        reordered
    }

    /// Compares `request` with the step `number`, which has its operation and its digest.
    pub(super) fn likeness(
        &self,
        history: &RunHistory,
        number: u32,
        request: &StepRequest,
    ) -> Likeness {
        self.compare(history, number, (request, &OnceLock::new()))
    }

    fn compare(
        &self,
        history: &RunHistory,
        number: u32,
        (request, asked): (&StepRequest, &OnceLock<Option<PayloadOrder>>),
    ) -> Likeness {
        let step = history.step(number);
        let (Action::Command(command) | Action::Compensation(command)) = &request.action else {
            return Likeness::Same;
        };
        let has_same_bytes = step.plan.kept_input().is_some_and(|(_, it)| *it == command.payload);
        if has_same_bytes || step.is_input_accepted {
            return Likeness::Same;
        }
        let catalog = &*self.catalog;
        let recorded = self.orders[number as usize]
            .get_or_init(|| current_order(catalog, &step.plan, request.digest));
        let asked = asked
            .get_or_init(|| (catalog.get(&command.name).ok()?.schemas.order)(&command.payload));
        match recorded.zip(*asked) {
            Some((recorded, asked)) if tuples_differ(recorded.tuples, asked.tuples) => {
                Likeness::Other
            }
            Some((recorded, asked)) if recorded.lists != asked.lists => Likeness::Reordered,
            _ => Likeness::Same,
        }
    }

    /// The steps with the operation and the digest of `request`, those without a name first.
    pub(super) fn all_same(&self, request: &StepRequest) -> impl Iterator<Item = u32> {
        let digest = request.digest;
        operation_of(request)
            .into_iter()
            .flat_map(move |it| steps_in(&self.by_input, it, digest, u32::MAX))
    }

    /// The steps without a name that have the operation of `request`.
    pub(super) fn all_similar(&self, request: &StepRequest) -> impl Iterator<Item = u32> {
        operation_of(request).into_iter().flat_map(|it| steps_in(&self.unnamed, it, 0, u32::MAX))
    }

    /// A named step with the operation and the compensation of `request`, which may have been renamed.
    pub(super) fn with_compensation(
        &self,
        request: &StepRequest,
        history: &RunHistory,
    ) -> Option<u32> {
        let compensation = request.compensation.as_ref()?;
        let found = self.by_name.iter().filter(|(_, number)| {
            let step = history.step(**number);
            let is_same = |other: &StoredCommand| may_be_same(&self.catalog, other, compensation);
            !step.is_skipped
                && step.plan.operation == request.operation
                && step.plan.compensation.as_ref().is_some_and(is_same)
        });
        found.min().map(|(_, number)| *number)
    }

    /// The first named step with the operation of `request` that may have had an effect.
    pub(super) fn named_like(&self, request: &StepRequest, history: &RunHistory) -> Option<u32> {
        let is_like = |number: &u32| {
            let step = history.step(*number);
            !step.is_skipped
                && Some(operation_of_plan(&step.plan)) == operation_of(request)
                && (step.plan.kind().is_external()
                    || step.plan.kind() == StepKind::Child
                    || step.completion.is_some())
        };
        self.by_name.values().copied().filter(is_like).min()
    }

    /// True if the function has not asked for the step.
    pub(crate) fn contains(&self, number: u32, history: &RunHistory) -> bool {
        let plan = &history.step(number).plan;
        self.digests.get(number as usize).into_iter().flatten().any(|digest| {
            self.by_input.contains(&(operation_of_plan(plan), *digest, rank(number, plan)))
        })
    }

    /// The possible digests of the step's input in the current schema.
    pub(super) fn digests(&self, number: u32) -> &[u64] {
        &self.digests[number as usize]
    }

    pub(crate) fn all(&self) -> VecSet<u32> {
        self.by_input.iter().map(|found| found.2 & !NAMED).collect()
    }

    pub(crate) fn first(&self) -> Option<u32> {
        self.by_input.iter().map(|found| found.2 & !NAMED).min()
    }

    pub(crate) fn remove(&mut self, number: u32, plan: &Plan) {
        let operation = operation_of_plan(plan);
        for digest in &self.digests[number as usize] {
            self.by_input.remove(&(operation, *digest, rank(number, plan)));
        }
        self.unnamed.remove(&(operation, 0, number));
        if let Some(name) = &plan.name {
            self.by_name.remove(name);
        }
    }
}

/// The kind of the step, with `Command` for every command; none for `again`.
pub(crate) fn kind_of(request: &StepRequest) -> Option<StepKind> {
    Some(match request.action {
        Action::Call => StepKind::Call,
        Action::Command(_) => StepKind::Command,
        Action::Timer(_) => StepKind::Timer,
        Action::Event(_) => StepKind::Event,
        Action::Compensation(_) => StepKind::Compensation,
        Action::Keep(_) => StepKind::Keep,
        Action::Deadline(_) => StepKind::Deadline,
        Action::Again(_) => return None,
    })
}

pub(super) fn has_same_kind(request: &StepRequest, plan: &Plan) -> bool {
    kind_of(request) == Some(kind_of_plan(plan))
}

pub(super) fn has_same_input(request: &StepRequest, plan: &Plan) -> bool {
    has_same_kind(request, plan)
        && plan.operation == request.operation
        && plan.digest == request.digest
}

/// True if `step` has sent another command than `request` does, or has waited for another event or stream.
pub(super) fn has_other_message(request: &StepRequest, step: &RecordedStep) -> bool {
    let plan = &step.plan;
    match &request.action {
        Action::Command(_) => plan.command().is_some_and(|name| name != request.operation),
        Action::Event(matcher) if plan.kind() == StepKind::Event => {
            // The digest is that of the stream, or of one that an operator has accepted in its place.
            matcher.names.iter().all(|name| *name != plan.operation)
                || (plan.digest != request.digest && plan.target != matcher.stream.as_str())
        }
        _ => false,
    }
}

fn operation_of(request: &StepRequest) -> Option<Operation> {
    Some(operation(kind_of(request)?, request.operation))
}

fn operation_of_plan(plan: &Plan) -> Operation {
    operation(kind_of_plan(plan), &plan.operation)
}

fn operation(kind: StepKind, name: &str) -> Operation {
    payload_hash(name.as_bytes()) ^ kind as u64
}

fn kind_of_plan(plan: &Plan) -> StepKind {
    if plan.command().is_some() { StepKind::Command } else { plan.kind() }
}

fn rank(number: u32, plan: &Plan) -> u32 {
    if plan.name.is_some() { number | NAMED } else { number }
}

fn steps_in(all: &Index, of: Operation, digest: u64, last: u32) -> impl Iterator<Item = u32> {
    all.range((of, digest, 0)..=(of, digest, last)).map(|found| found.2 & !NAMED)
}
