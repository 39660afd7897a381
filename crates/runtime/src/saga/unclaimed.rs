//! Matches a request to its recorded step by name or input, never by number.

use std::collections::{BTreeMap, BTreeSet};

use catga_core::payload_hash;
use catga_core::saga::{Action, StepRequest};

use super::event::{Plan, StepKind};
use super::run_history::RunHistory;
use super::upcast::{current_digests, may_be_same};
use crate::agenda::catalog::Catalog;
use crate::agenda::stored::StoredCommand;

/// The kind of a step and the hash of its operation. All commands and children have the kind `Command`.
type Operation = (StepKind, u64);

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
            match &plan.name {
                Some(name) => _ = all.by_name.insert(name.clone(), number),
                None => all.unnamed.extend((!step.is_skipped).then_some((operation, number))),
            }
        }
        all
    }

    /// The step with the name of `request`, else one with its input. So a release may add or remove a name.
    pub(super) fn same(&self, request: &StepRequest) -> Option<u32> {
        let named = request.name.as_ref().and_then(|name| self.by_name.get(name));
        let operations = match &request.action {
            Action::Event(matcher) => matcher.names,
            _ => std::slice::from_ref(&request.operation),
        };
        let with_input = |operation: &&str| {
            let (operation, digest) =
                ((kind_of(request)?, payload_hash(operation.as_bytes())), request.digest);
            let range = (operation, digest, false, 0)
                ..=(operation, digest, request.name.is_none(), u32::MAX);
            self.by_input.range(range).next().map(|found| found.3)
        };
        named.copied().or_else(|| operations.iter().filter_map(with_input).min())
    }

    /// The first step without a name that has the operation of `request`.
    pub(super) fn similar(&self, request: &StepRequest) -> Option<u32> {
        let operation = operation_of(request)?;
        self.unnamed.range((operation, 0)..=(operation, u32::MAX)).next().map(|found| found.1)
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
