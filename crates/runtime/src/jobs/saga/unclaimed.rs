//! Matches a request to its recorded step by name or input, never by number.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use catga_core::payload_hash;
use catga_core::saga::{Action, StepRequest};

use super::event::{Plan, StepKind};
use super::run_history::{RecordedStep, RunHistory};
use super::upcast::{current_digests, current_order, may_be_same};
use crate::command::catalog::Catalog;
use crate::command::payload_order::{PayloadOrder, tuples_differ};
use crate::command::stored::StoredCommand;

/// The kind of a step and the hash of its operation. All commands and children have the kind `Command`.
type Operation = (StepKind, u64);

/// How a request compares with a recorded step that has its digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Likeness {
    Same,
    /// Only the order of a list differs, which is random if the function collects the list from a `HashSet`.
    Reordered,
    Other,
}

/// The recorded steps that the function has not asked for since it started.
#[derive(Debug, Default)]
pub(super) struct UnclaimedSteps {
    by_name: BTreeMap<String, u32>,
    /// The steps of each operation and digest, those without a name first.
    by_input: BTreeSet<(Operation, u64, bool, u32)>,
    /// The steps of each operation that have no name and are not skipped.
    unnamed: BTreeSet<(Operation, u32)>,
    /// The digests of each step, with its input in the current schema.
    digests: Vec<Vec<u64>>,
    /// The order within the input of each step. It is decoded only for a request with other bytes.
    orders: Vec<OnceLock<Option<PayloadOrder>>>,
}

impl UnclaimedSteps {
    pub(super) fn of(catalog: &Catalog, history: &RunHistory) -> Self {
        let mut all = Self::default();
        for (step, number) in history.steps.iter().zip(0..) {
            let (plan, operation) = (&step.plan, operation_of_plan(&step.plan));
            let digests = current_digests(catalog, step);
            let key = |digest: &u64| (operation, *digest, plan.name.is_some(), number);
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
                None => all.unnamed.extend((!step.is_skipped).then_some((operation, number))),
            }
        }
        all
    }

    /// The step with the name of `request`, else one with its input, else one whose lists have another order. So a
    /// release may add or remove a name.
    pub(super) fn find(
        &self,
        catalog: &Catalog,
        history: &RunHistory,
        request: &StepRequest,
    ) -> Option<(u32, Likeness)> {
        if let Some(number) = request.name.as_ref().and_then(|name| self.by_name.get(name))
            && !(history.step(*number).is_skipped
                && has_other_message(request, history.step(*number)))
        {
            return Some((*number, Likeness::Same));
        }
        let (kind, digest, asked) = (kind_of(request)?, request.digest, OnceLock::new());
        let with_digest = |operation: &str| {
            let operation = (kind, payload_hash(operation.as_bytes()));
            let range = (operation, digest, false, 0)
                ..=(operation, digest, request.name.is_none(), u32::MAX);
            self.by_input.range(range).map(|found| found.3)
        };
        if let Action::Event(matcher) = &request.action {
            let first = matcher.names.iter().filter_map(|name| with_digest(name).next()).min();
            return first.map(|number| (number, Likeness::Same));
        }
        let mut reordered = None;
        for number in with_digest(request.operation) {
            match self.compare(catalog, history, number, (request, &asked)) {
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
        catalog: &Catalog,
        history: &RunHistory,
        number: u32,
        request: &StepRequest,
    ) -> Likeness {
        self.compare(catalog, history, number, (request, &OnceLock::new()))
    }

    fn compare(
        &self,
        catalog: &Catalog,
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
        let of =
            move |it| self.by_input.range((it, digest, false, 0)..=(it, digest, true, u32::MAX));
        operation_of(request).into_iter().flat_map(of).map(|found| found.3)
    }

    /// The steps without a name that have the operation of `request`.
    pub(super) fn all_similar(&self, request: &StepRequest) -> impl Iterator<Item = u32> {
        let of = |operation| self.unnamed.range((operation, 0)..=(operation, u32::MAX));
        operation_of(request).into_iter().flat_map(of).map(|found| found.1)
    }

    /// A named step with the operation and the compensation of `request`, which may have been renamed.
    pub(super) fn with_compensation(
        &self,
        catalog: &Catalog,
        request: &StepRequest,
        history: &RunHistory,
    ) -> Option<u32> {
        let compensation = request.compensation.as_ref()?;
        self.by_name.values().copied().find(|number| {
            let step = history.step(*number);
            let is_same = |other: &StoredCommand| may_be_same(catalog, other, compensation);
            !step.is_skipped
                && step.plan.operation == request.operation
                && step.plan.compensation.as_ref().is_some_and(is_same)
        })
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
    pub(super) fn contains(&self, number: u32, plan: &Plan) -> bool {
        self.digests.get(number as usize).into_iter().flatten().any(|digest| {
            self.by_input.contains(&(operation_of_plan(plan), *digest, plan.name.is_some(), number))
        })
    }

    /// The possible digests of the step's input in the current schema.
    pub(super) fn digests(&self, number: u32) -> &[u64] {
        &self.digests[number as usize]
    }

    pub(super) fn all(&self) -> BTreeSet<u32> {
        self.by_input.iter().map(|found| found.3).collect()
    }

    pub(super) fn first(&self) -> Option<u32> {
        self.by_input.iter().map(|found| found.3).min()
    }

    pub(super) fn remove(&mut self, number: u32, plan: &Plan) {
        let operation = operation_of_plan(plan);
        for digest in &self.digests[number as usize] {
            self.by_input.remove(&(operation, *digest, plan.name.is_some(), number));
        }
        self.unnamed.remove(&(operation, number));
        if let Some(name) = &plan.name {
            self.by_name.remove(name);
        }
    }
}

/// The kind of the step, with `Command` for every command; none for `again`.
pub(super) fn kind_of(request: &StepRequest) -> Option<StepKind> {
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
    kind_of(request) == Some(operation_of_plan(plan).0)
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
    Some((kind_of(request)?, payload_hash(request.operation.as_bytes())))
}

fn operation_of_plan(plan: &Plan) -> Operation {
    let kind = match plan.kind() {
        StepKind::PlainCommand | StepKind::Child => StepKind::Command,
        kind => kind,
    };
    (kind, payload_hash(plan.operation.as_bytes()))
}
