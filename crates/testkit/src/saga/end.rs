use std::fmt;
use std::sync::Arc;

use catga_runtime::{StepState, StepStatus, unrecorded};
use catga_vocabulary::{
    Aggregate, Answer, Command, Projection, RecordedEvent, Staged, StreamKey, StreamName,
};

use crate::encoded_event::reader;
use crate::{Given, IntoEvents, Then};

/// The result of one run of a [`SagaTest`](crate::SagaTest), after all compensations.
pub struct SagaEnd<S, C: Command> {
    /// Its `given` has the events of the run too.
    then: Then<C::Reply, C::Error>,
    /// The names of the steps that a `keep` has made final.
    kept: Vec<String>,
    service: Arc<S>,
    faults: String,
}

impl<S, C: Command> SagaEnd<S, C> {
    pub(super) fn new(
        given: &Given,
        answer: Answer<C::Reply, C::Error>,
        events: &[RecordedEvent],
        steps: &[StepStatus],
        service: Arc<S>,
        faults: &str,
    ) -> Self {
        let mut then = given.then(&format!("`{}`", C::NAME), answer, Staged::default());
        then.given.readers.fallback = Some(reader::<C>());
        for event in events {
            then.staged.events.push(unrecorded(event));
            then.given.past.record(unrecorded(event), event.meta.at, event.meta.tenant.clone());
        }
        Self { then, kept: kept(steps), service, faults: faults.to_owned() }
    }

    /// The answer of the saga. After a cancel it is the fault `saga-cancelled`.
    pub fn answer(&self) -> &Answer<C::Reply, C::Error> {
        self.then.answer()
    }

    /// Checks the events since the saga began, as [`Then::then_events`] does. They include the events of
    /// [`publish_after`](crate::SagaTest::publish_after).
    ///
    /// # Panics
    /// If they differ; the message lists the differences.
    #[track_caller]
    pub fn events(&self, expected: impl IntoEvents)
    where
        C::Reply: fmt::Debug,
    {
        self.then.expect_events("events", &expected.into_events());
    }

    /// True if the step `name` had succeeded when this run reached `saga.keep()`. The first parts of a name are enough:
    /// `"label"` also finds the step `("label", 2)`.
    pub fn is_kept(&self, name: &(impl StreamKey + ?Sized)) -> bool {
        // The parts of a step's name are escaped and joined like those of a key.
        let name = StreamName::new("", name);
        let parts: Vec<_> = name.as_str().split('/').skip(1).collect();
        self.kept.iter().any(|kept| kept.split('/').take(parts.len()).eq(parts.iter().copied()))
    }

    /// The state of an aggregate; none if its stream has no events.
    ///
    /// # Panics
    /// If an event cannot be folded, or `key` has the [wrong type](StreamKey).
    #[track_caller]
    pub fn state<A: Aggregate>(&self, key: &(impl StreamKey + ?Sized)) -> Option<A> {
        self.then.given.state(key)
    }

    /// The state of a projection.
    ///
    /// # Panics
    /// If an event cannot be folded.
    #[track_caller]
    pub fn projection<P: Projection>(&self) -> P {
        self.then.given.projection()
    }

    /// The service of this run. It outlives crashes, like the external systems that it fakes.
    pub fn service(&self) -> &S {
        &self.service
    }

    /// Describes the faults of this run, such as ``when step `charge` is repeated``.
    pub fn faults(&self) -> &str {
        &self.faults
    }
}

fn kept(steps: &[StepStatus]) -> Vec<String> {
    let Some(keep) = steps.iter().rfind(|step| step.kind == "keep") else { return Vec::new() };
    let is_before = |step: &StepStatus| step.last_version.is_some_and(|it| it < keep.first_version);
    let kept = steps.iter().filter(|step| step.state == StepState::Done && is_before(step));
    kept.map(|step| step.name.clone()).collect()
}

impl<S, C: Command> fmt::Debug for SagaEnd<S, C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SagaEnd").field("faults", &self.faults).finish_non_exhaustive()
    }
}
