//! Indexes the recorded steps that a saga's function has not asked for yet, and finds the step of a request.
//!
//! A request is matched by its name, or else by its operation (such as the name of its command) and the digest of its
//! input. It is never matched by the number of the step. So a release may add, remove and reorder steps, and the other
//! steps still get their results.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, OnceLock};

use catga_vocabulary::payload_hash;
use catga_vocabulary::saga::{Action, StepRequest};

use crate::command::catalog::Catalog;
use crate::command::payload_order::{PayloadOrder, tuples_differ};
use crate::command::stored::StoredCommand;
use crate::sagas::records::event::{Plan, StepKind};
use crate::sagas::records::run_history::{RecordedStep, RunHistory};
use crate::sagas::records::upcast::{current_digests, current_order, may_be_same};

/// The bit that marks a step with a name in [`IndexKey::rank`].
const NAMED: u32 = 1 << 31;

/// The hash of the kind and the operation of a step. All commands and children have the kind `Command` here, so that
/// a release may give a command another kind of handler.
type Operation = u64;

/// The order of the elements in a command, computed on first use. The inner value is `None` if the order is not known.
type LazyOrder = OnceLock<Option<PayloadOrder>>;

/// A step in an index. The derived `Ord` puts the steps with the same operation and digest side by side.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct IndexKey {
    operation: Operation,
    digest: u64,
    /// The number of the step, plus [`NAMED`] if the step has a name. So steps without a name come first.
    rank: u32,
}

impl IndexKey {
    /// The key of the step `number` in [`UnclaimedSteps::by_input`].
    fn of_input(operation: Operation, digest: u64, number: u32, plan: &Plan) -> Self {
        let rank = if plan.name.is_some() { number | NAMED } else { number };
        Self { operation, digest, rank }
    }

    /// The key of the step `number` in [`UnclaimedSteps::unnamed`].
    const fn of_unnamed(operation: Operation, number: u32) -> Self {
        Self { operation, digest: 0, rank: number }
    }

    const fn number(&self) -> u32 {
        self.rank & !NAMED
    }
}

/// How a request compares with a recorded step that has the same digest. A digest ignores the order of elements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Likeness {
    /// No difference is known.
    Same,
    /// Only the order of a list differs. That order is random if the function collects the list from a `HashSet`.
    Reordered,
    /// The order within a tuple differs, as between `("ann", "bob")` and `("bob", "ann")`. This counts as a different
    /// input.
    Other,
}

/// The recorded steps that the function has not *claimed* since it started: no request has been matched to them.
pub(super) struct UnclaimedSteps {
    pub(super) catalog: Arc<Catalog>,
    /// The steps that have a name.
    by_name: HashMap<String, u32>,
    /// All unclaimed steps, with one key for each of their `digests`.
    by_input: BTreeSet<IndexKey>,
    /// The steps that have no name and are not skipped, by operation alone: each key has the digest zero.
    unnamed: BTreeSet<IndexKey>,
    /// For each step, claimed or not, the digests that its input may have in the current schema.
    digests: Vec<Vec<u64>>,
    /// For each step, the order of the elements in its input. Computing it decodes the input, so that is done only when
    /// a request has the same digest but different bytes.
    orders: Vec<LazyOrder>,
}

impl UnclaimedSteps {
    /// All steps of `history`.
    pub(super) fn of(catalog: &Arc<Catalog>, history: &RunHistory) -> Self {
        let mut all = Self {
            catalog: catalog.clone(),
            by_name: HashMap::default(),
            by_input: BTreeSet::new(),
            unnamed: BTreeSet::new(),
            digests: Vec::new(),
            orders: Vec::new(),
        };

        for (step, number) in history.steps.iter().zip(0..) {
            let plan = &step.plan;
            let operation = operation_of_plan(plan);
            let digests = current_digests(catalog, step);
            for digest in &digests {
                all.by_input.insert(IndexKey::of_input(operation, *digest, number, plan));
            }
            all.digests.push(digests);
            all.orders.push(OnceLock::new());

            match &plan.name {
                Some(name) => all.index_name(name, number, history),
                None if step.is_skipped => {}
                None => _ = all.unnamed.insert(IndexKey::of_unnamed(operation, number)),
            }
        }
        all
    }

    /// Adds the step `number` to `by_name`, unless an earlier step with the same name takes precedence.
    ///
    /// Two steps can share a name: suppose `hotel` has succeeded, a later step `room` has no result, and an operator
    /// accepts the rename of `hotel` to `room`. The name must then find the earlier step, so that the function gets its
    /// result.
    fn index_name(&mut self, name: &str, number: u32, history: &RunHistory) {
        let earlier = self.by_name.get(name).map(|earlier| history.step(*earlier));
        let has_earlier_success =
            earlier.is_some_and(|step| step.has_succeeded() && !step.is_skipped);
        if !has_earlier_success || history.step(number).completion.is_some() {
            self.by_name.insert(name.to_owned(), number);
        }
    }

    /// Finds the unclaimed step for `request`. Looks first for a step with the same name, then for one with the same
    /// input, and last for one whose input differs only in the order of a list.
    ///
    /// Because of the fallback to the input, a release may give a step a name or remove its name. The returned likeness
    /// is never `Other`.
    pub(super) fn find(
        &self,
        history: &RunHistory,
        request: &StepRequest,
    ) -> Option<(u32, Likeness)> {
        if let Some(number) = request.name.as_ref().and_then(|name| self.by_name.get(name)) {
            let step = history.step(*number);
            // By skipping the step, an operator has said that a request for another command, event or stream is a
            // separate step.
            let is_separate = step.is_skipped && has_other_message(request, step);
            if !is_separate {
                return Some((*number, Likeness::Same));
            }
        }

        let kind = kind_of(request)?;
        // A request with a name must not take a step with another name, even if the input is the same.
        let last_rank = if request.name.is_none() { u32::MAX } else { NAMED - 1 };
        let with_digest =
            |name: &str| steps_in(&self.by_input, operation(kind, name), request.digest, last_rank);

        // The wait may be recorded under a former name of its event.
        if let Action::Event(matcher) = &request.action {
            let first = matcher.names.iter().filter_map(|name| with_digest(name).next()).min();
            return first.map(|number| (number, Likeness::Same));
        }

        let request_order = OnceLock::new();
        let mut reordered = None;
        for number in with_digest(request.operation) {
            match self.compare(history, number, request, &request_order) {
                Likeness::Same => return Some((number, Likeness::Same)),
                Likeness::Reordered if !history.step(number).is_skipped => {
                    reordered.get_or_insert((number, Likeness::Reordered));
                }
                Likeness::Reordered | Likeness::Other => {}
            }
        }
        reordered
    }

    /// Compares `request` with the step `number`. The two must have the same operation and the same digest.
    pub(super) fn likeness(
        &self,
        history: &RunHistory,
        number: u32,
        request: &StepRequest,
    ) -> Likeness {
        self.compare(history, number, request, &OnceLock::new())
    }

    /// Like [`likeness`](Self::likeness). `request_order` caches the element order of `request` across comparisons.
    fn compare(
        &self,
        history: &RunHistory,
        number: u32,
        request: &StepRequest,
        request_order: &LazyOrder,
    ) -> Likeness {
        let step = history.step(number);
        let (Action::Command(command) | Action::Compensation(command)) = &request.action else {
            return Likeness::Same;
        };
        let has_same_bytes =
            step.plan.stored_input().is_some_and(|(_, payload)| *payload == command.payload);
        if has_same_bytes || step.is_input_accepted {
            return Likeness::Same;
        }

        let catalog = &*self.catalog;
        let recorded = self.orders[number as usize]
            .get_or_init(|| current_order(catalog, &step.plan, request.digest));
        let asked = request_order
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
    pub(super) fn with_input(&self, request: &StepRequest) -> impl Iterator<Item = u32> {
        let digest = request.digest;
        operation_of(request)
            .into_iter()
            .flat_map(move |operation| steps_in(&self.by_input, operation, digest, u32::MAX))
    }

    /// The unnamed steps with the operation of `request`, whatever their input. Skipped steps are left out.
    pub(super) fn unnamed_with_operation(
        &self,
        request: &StepRequest,
    ) -> impl Iterator<Item = u32> {
        operation_of(request)
            .into_iter()
            .flat_map(|operation| steps_in(&self.unnamed, operation, 0, u32::MAX))
    }

    /// A named step with the operation and the compensation of `request`. A release may have renamed that step.
    pub(super) fn with_compensation(
        &self,
        request: &StepRequest,
        history: &RunHistory,
    ) -> Option<u32> {
        let compensation = request.compensation.as_ref()?;
        let is_same = |other: &StoredCommand| may_be_same(&self.catalog, other, compensation);
        let found = self.by_name.iter().filter(|(_, number)| {
            let step = history.step(**number);
            !step.is_skipped
                && step.plan.operation == request.operation
                && step.plan.compensation.as_ref().is_some_and(is_same)
        });
        // The lowest name, so that the result does not depend on the order of the hash map.
        found.min().map(|(_, number)| *number)
    }

    /// True if the step `number` is unclaimed. False for a step that was planned after the function started.
    pub(super) fn contains(&self, number: u32, history: &RunHistory) -> bool {
        let plan = &history.step(number).plan;
        let Some(digests) = self.digests.get(number as usize) else { return false };
        digests.iter().any(|digest| {
            let key = IndexKey::of_input(operation_of_plan(plan), *digest, number, plan);
            self.by_input.contains(&key)
        })
    }

    /// The digests that the input of the step `number` may have in the current schema.
    pub(super) fn digests(&self, number: u32) -> &[u64] {
        &self.digests[number as usize]
    }

    /// The numbers of all unclaimed steps.
    pub(super) fn all(&self) -> BTreeSet<u32> {
        self.by_input.iter().map(IndexKey::number).collect()
    }

    /// The lowest number of an unclaimed step.
    pub(super) fn first(&self) -> Option<u32> {
        self.by_input.iter().map(IndexKey::number).min()
    }

    /// Removes the step `number`, which a request has claimed.
    pub(super) fn remove(&mut self, number: u32, plan: &Plan) {
        let operation = operation_of_plan(plan);
        for digest in &self.digests[number as usize] {
            self.by_input.remove(&IndexKey::of_input(operation, *digest, number, plan));
        }
        self.unnamed.remove(&IndexKey::of_unnamed(operation, number));
        if let Some(name) = &plan.name {
            self.by_name.remove(name);
        }
    }
}

/// The kind of the step that `request` asks for; `None` for `saga.again`, which is no step. Every command has the kind
/// `Command` here, since a request does not say which kind of handler its command has.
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

/// True if `request` and `plan` are the same kind of step. All commands and children count as one kind.
pub(super) fn has_same_kind(request: &StepRequest, plan: &Plan) -> bool {
    kind_of(request) == Some(kind_of_plan(plan))
}

/// True if `request` and `plan` have the same kind, operation and digest. Their names may differ.
pub(super) fn has_same_input(request: &StepRequest, plan: &Plan) -> bool {
    has_same_kind(request, plan)
        && plan.operation == request.operation
        && plan.digest == request.digest
}

/// True if `step` and `request` send different commands, or wait for different events or streams.
pub(super) fn has_other_message(request: &StepRequest, step: &RecordedStep) -> bool {
    let plan = &step.plan;
    match &request.action {
        Action::Command(_) => plan.command().is_some_and(|name| name != request.operation),
        Action::Event(matcher) if plan.kind() == StepKind::Event => {
            let is_other_event = matcher.names.iter().all(|name| *name != plan.operation);
            // `plan.target` is the recorded stream. `plan.digest` is normally its hash, but an operator may have
            // accepted another stream, which changes only the digest. The request may name either stream.
            is_other_event
                || (plan.digest != request.digest && plan.target != matcher.stream.as_str())
        }
        _ => false,
    }
}

fn kind_of_plan(plan: &Plan) -> StepKind {
    if plan.command().is_some() { StepKind::Command } else { plan.kind() }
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

/// The numbers of the steps in `index` that have this operation and digest, sorted by rank. Steps with a rank above
/// `last_rank` are left out.
fn steps_in(
    index: &BTreeSet<IndexKey>,
    operation: Operation,
    digest: u64,
    last_rank: u32,
) -> impl Iterator<Item = u32> {
    let first = IndexKey { operation, digest, rank: 0 };
    let last = IndexKey { operation, digest, rank: last_rank };
    index.range(first..=last).map(IndexKey::number)
}
