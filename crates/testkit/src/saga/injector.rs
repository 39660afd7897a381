//! Injects the faults of one run, and observes its steps and effects.

use std::collections::BTreeMap;
use std::future::{pending, ready};

use catga_host::BoxFuture;
use catga_runtime::{AttemptFuture, DueAttempt, Moment, SagaHook};
use catga_vocabulary::saga::{AttemptError, StepResult};
use catga_vocabulary::{EncodedRejection, Fault};
use parking_lot::Mutex;

use super::faults::{Effect, InjectedFault, ObservedRun, Step, StepFault};
use super::scenario::RunningSaga;

/// The error of each injected failure.
pub(super) const INJECTED: &str = "a fault that the test has injected";

/// The number of attempts that fail if a step fails briefly.
const BRIEF_FAILURES: u32 = 2;

pub(super) struct Injector {
    pub(super) faults: Vec<InjectedFault>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    saga: Option<RunningSaga>,
    observed: ObservedRun,
    /// The label and its occurrence, by saga, run and number of the step.
    occurrences: BTreeMap<(String, u64, u32), (String, usize)>,
    attempts: BTreeMap<Step, u32>,
    /// The number of committed effects.
    committed: usize,
    late: Vec<AttemptFuture>,
}

impl Injector {
    pub(super) fn new(faults: Vec<InjectedFault>) -> Self {
        Self { faults, state: Mutex::default() }
    }

    pub(super) fn attach(&self, saga: RunningSaga) {
        self.state.lock().saga = Some(saga);
    }

    /// Takes the attempts that are to arrive after their compensations.
    pub(super) fn take_late(&self) -> Vec<AttemptFuture> {
        std::mem::take(&mut self.state.lock().late)
    }

    /// Releases the node, which refers to this injector.
    pub(super) fn finish(&self) -> ObservedRun {
        std::mem::take(&mut *self.state.lock()).observed
    }
}

impl State {
    /// Returns the step, and the number of the attempt from 1.
    fn observe(&mut self, attempt: &DueAttempt<'_>) -> (Step, u32) {
        let DueAttempt {
            saga,
            run,
            step,
            label,
            is_compensation,
            is_external,
            has_compensation,
            ..
        } = *attempt;
        let before = self.occurrences.values().filter(|(other, _)| other == label).count();
        let entry = self.occurrences.entry((saga.to_owned(), run, step));
        let (label, occurrence) = entry.or_insert_with(|| (label.to_owned(), before)).clone();
        let step = Step { label, occurrence, is_compensation, is_external, has_compensation };
        let attempts = self.attempts.entry(step.clone()).or_default();
        *attempts += 1;
        self.observed.steps.push(step.clone());
        (step, *attempts)
    }

    /// Returns the number of the effect.
    fn count(&mut self, moment: Moment) -> usize {
        if moment == Moment::AfterEffect {
            self.committed += 1;
            return self.committed;
        }
        let ObservedRun { steps, effects } = &mut self.observed;
        effects.push(Effect { number: effects.len() + 1, step: steps.last().cloned() });
        effects.len()
    }
}

impl SagaHook for Injector {
    fn attempt(
        &self,
        attempt: &DueAttempt<'_>,
        detach: &dyn Fn() -> Option<AttemptFuture>,
    ) -> Option<AttemptFuture> {
        let (step, number) = self.state.lock().observe(attempt);
        let fault = self.faults.iter().find_map(|fault| match fault {
            InjectedFault::Step(faulty, fault) if *faulty == step => Some(fault),
            _ => None,
        })?;
        let failure = || -> AttemptFuture {
            Box::pin(ready(Err(AttemptError::Transient(INJECTED.to_owned()))))
        };
        // A step with a time limit must time out before the saga is paused.
        let no_answer = || -> AttemptFuture {
            if attempt.has_time_limit { Box::pin(pending()) } else { failure() }
        };
        Some(match (fault, number) {
            (StepFault::Rejected(code, payload), _) => {
                let error =
                    EncodedRejection { payload: payload.clone(), code: Some((*code).into()) };
                Box::pin(ready(Ok(StepResult::Rejection(error))))
            }
            (StepFault::FailsBriefly, ..=BRIEF_FAILURES) => failure(),
            (StepFault::Repeated, 1) => after(detach()?, failure()),
            (StepFault::AnswerLost, 1) => after(detach()?, no_answer()),
            (StepFault::Late, 1) => {
                self.state.lock().late.extend(detach());
                no_answer()
            }
            (StepFault::Cancelled, 1) => after(self.state.lock().saga.clone()?.cancel(), detach()?),
            (StepFault::GivenUp | StepFault::AnswerLost | StepFault::Late, _) => no_answer(),
            (StepFault::FailsBriefly | StepFault::Repeated | StepFault::Cancelled, _) => {
                return None;
            }
        })
    }

    fn at(&self, now: Moment) -> BoxFuture<'_, Result<(), Fault>> {
        let (number, saga) = {
            let mut state = self.state.lock();
            (state.count(now), state.saga.clone())
        };
        Box::pin(async move {
            for fault in &self.faults {
                match (fault, &saga) {
                    (InjectedFault::Crash(moment, effect), _)
                        if (*moment, effect.number) == (now, number) =>
                    {
                        // The later effects keep their numbers.
                        self.state.lock().committed += usize::from(now == Moment::BeforeEffect);
                        return Err(Fault::internal(INJECTED));
                    }
                    (InjectedFault::CancelAfter(effect), Some(saga))
                        if (Moment::AfterEffect, effect.number) == (now, number) =>
                    {
                        saga.clone().cancel().await
                    }
                    _ => {}
                }
            }
            Ok(())
        })
    }
}

fn after(first: impl Future + Send + 'static, attempt: AttemptFuture) -> AttemptFuture {
    Box::pin(async move {
        first.await;
        attempt.await
    })
}
