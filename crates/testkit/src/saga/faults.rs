//! Enumerates the faults to inject. If a run reaches new steps, further runs inject faults into those.

use std::collections::{BTreeSet, VecDeque};
use std::fmt;

use bytes::Bytes;
use catga_runtime::Moment;

/// The maximum number of faults in a run. It bounds the search if a saga handles each failure with a new step.
const FAULTS_MAX: usize = 3;

/// Identifies a step or its compensation across runs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Step {
    pub(super) label: String,
    /// How many steps of the run had this label before.
    pub(super) occurrence: usize,
    pub(super) is_compensation: bool,
    pub(super) is_external: bool,
    pub(super) has_compensation: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum StepFault {
    /// With the code and the encoded rejection.
    Rejected(&'static str, Bytes),
    FailsBriefly,
    Repeated,
    GivenUp,
    AnswerLost,
    Late,
    Cancelled,
}

/// An effect of a saga, other than the effect that begins it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Effect {
    /// From 1.
    pub(super) number: usize,
    /// The last step attempted before this effect.
    pub(super) step: Option<Step>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum InjectedFault {
    Step(Step, StepFault),
    Crash(Moment, Effect),
    CancelAfter(Effect),
    CancelAtFirstWait,
}

/// The steps and the effects of a run, in order.
#[derive(Default)]
pub(super) struct ObservedRun {
    pub(super) steps: Vec<Step>,
    pub(super) effects: Vec<Effect>,
}

pub(super) struct FaultSearch {
    pub(super) has_every_fault: bool,
    /// The rejections to inject, each with the label of its step.
    rejections: Vec<(String, StepFault)>,
    runs: VecDeque<Vec<InjectedFault>>,
    known: BTreeSet<Step>,
}

impl FaultSearch {
    pub(super) fn new() -> Self {
        Self {
            has_every_fault: false,
            rejections: Vec::new(),
            runs: [Vec::new()].into(),
            known: BTreeSet::new(),
        }
    }

    pub(super) fn reject(&mut self, label: &str, code: &'static str, rejection: Bytes) {
        self.rejections.push((label.to_owned(), StepFault::Rejected(code, rejection)));
    }

    /// The faults of the next run. Runs with fewer faults come first.
    pub(super) fn next_run(&mut self) -> Option<Vec<InjectedFault>> {
        self.runs.pop_front()
    }

    /// Adds runs for the steps and effects that first appeared in the run with `faults`.
    pub(super) fn extend(&mut self, faults: &[InjectedFault], observed: ObservedRun) {
        if faults.len() == FAULTS_MAX {
            return;
        }
        let ObservedRun { mut steps, effects } = observed;
        let mut added = Vec::new();
        steps.retain(|step| self.known.insert(step.clone()));
        for step in &steps {
            added.extend(
                self.faults_of(step)
                    .into_iter()
                    .map(|fault| InjectedFault::Step(step.clone(), fault)),
            );
        }
        if self.has_every_fault {
            let is_new = |effect: &Effect| {
                effect.step.as_ref().map_or(faults.is_empty(), |step| steps.contains(step))
            };
            for effect in effects.into_iter().filter(is_new) {
                added.extend(
                    [Moment::BeforeEffect, Moment::AfterEffect]
                        .map(|moment| InjectedFault::Crash(moment, effect.clone())),
                );
                added.push(InjectedFault::CancelAfter(effect));
            }
            added.extend(faults.is_empty().then_some(InjectedFault::CancelAtFirstWait));
        }
        self.runs.extend(added.into_iter().map(|fault| [faults, &[fault]].concat()));
    }

    fn faults_of(&self, step: &Step) -> Vec<StepFault> {
        // A compensation that is rejected or given up is always stuck, so these faults are not injected.
        let is_step = !step.is_compensation;
        let rejections =
            self.rejections.iter().filter(|(label, _)| is_step && *label == step.label);
        let others = [
            (StepFault::FailsBriefly, true),
            (StepFault::Repeated, step.is_external),
            (StepFault::GivenUp, is_step),
            (StepFault::AnswerLost, is_step && step.is_external),
            (StepFault::Late, is_step && step.is_external && step.has_compensation),
            (StepFault::Cancelled, is_step && step.is_external),
        ];
        let others = others
            .into_iter()
            .filter_map(|(fault, applies)| (applies && self.has_every_fault).then_some(fault));
        rejections.map(|(_, fault)| fault.clone()).chain(others).collect()
    }

    /// Fails if no run reached the step of a requested rejection.
    pub(super) fn check_rejections(&self) -> Result<(), String> {
        let labels: BTreeSet<_> = self
            .known
            .iter()
            .filter(|step| !step.is_compensation)
            .map(|step| &step.label)
            .collect();
        match self.rejections.iter().find(|(label, _)| !labels.contains(label)) {
            Some((label, _)) => Err(format!(
                "cannot reject {label:?}: no run has such a call or command; name one of {labels:?}"
            )),
            None => Ok(()),
        }
    }
}

pub(super) fn describe(faults: &[InjectedFault]) -> String {
    if faults.is_empty() {
        return "without a fault".to_owned();
    }
    let faults: Vec<_> = faults.iter().map(ToString::to_string).collect();
    format!("when {}", faults.join(", and then "))
}

impl fmt::Display for InjectedFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Step(step, fault) => match fault {
                StepFault::Rejected(code, _) => write!(f, "{step} is rejected with `{code}`"),
                StepFault::FailsBriefly => write!(f, "{step} fails briefly"),
                StepFault::Repeated => write!(f, "{step} is repeated"),
                StepFault::GivenUp => write!(f, "{step} fails until it is given up"),
                StepFault::AnswerLost => write!(f, "{step} takes effect and never answers"),
                StepFault::Late => write!(f, "{step} arrives after its compensation"),
                StepFault::Cancelled => write!(f, "it is cancelled during {step}"),
            },
            Self::Crash(Moment::BeforeEffect, effect) => write!(f, "it crashes before {effect}"),
            Self::Crash(Moment::AfterEffect, effect) => write!(f, "it crashes after {effect}"),
            Self::CancelAfter(effect) => write!(f, "it is cancelled after {effect}"),
            Self::CancelAtFirstWait => f.write_str("it is cancelled at its first wait"),
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let of = if self.is_compensation { "the compensation of " } else { "" };
        match self.occurrence {
            0 => write!(f, "{of}step `{}`", self.label),
            before => write!(f, "{of}step `{}` number {}", self.label, before + 1),
        }
    }
}

impl fmt::Display for Effect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "effect {}", self.number)?;
        self.step.iter().try_for_each(|step| write!(f, " (last attempt: {step})"))
    }
}
