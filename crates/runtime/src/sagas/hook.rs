//! Fault injection into sagas, for `catga-testkit`. This is not a stable interface.

use catga_core::Fault;
use catga_core::saga::{AttemptError, StepResult};
use catga_host::BoxFuture;

/// An attempt at a step or a compensation. It does nothing until it is polled.
pub type AttemptFuture = BoxFuture<'static, Result<StepResult, AttemptError>>;

/// Injects faults into the sagas of a node.
pub trait SagaHook: Send + Sync + 'static {
    /// Returns a future to run in place of an attempt. It may be called again for a queued command with a `Tx`.
    /// `detach` returns the real attempt of an external step, which may outlive the saga.
    fn attempt(
        &self,
        attempt: &DueAttempt<'_>,
        detach: &dyn Fn() -> Option<AttemptFuture>,
    ) -> Option<AttemptFuture>;

    /// Called around each effect. An error discards the saga's unrecorded state, as a crash does.
    fn at(&self, moment: Moment) -> BoxFuture<'_, Result<(), Fault>>;
}

/// A moment in the work of a saga.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// An effect is about to be committed.
    BeforeEffect,
    /// An effect is committed, and its planned steps have not begun.
    AfterEffect,
}

/// An attempt that is about to begin.
#[derive(Clone, Copy, Debug)]
pub struct DueAttempt<'a> {
    /// `COMMAND/KEY[/PRINCIPAL]`.
    pub saga: &'a str,
    /// How often the saga has called `again`.
    pub run: u64,
    /// The number of the step within the run.
    pub step: u32,
    /// The name of the step, or that of its command.
    pub label: &'a str,
    /// True if it is the compensation of the step.
    pub is_compensation: bool,
    /// False for a command with a `Tx`.
    pub is_external: bool,
    /// True if the step has a compensation.
    pub has_compensation: bool,
    /// True if the step has a `within`.
    pub has_time_limit: bool,
}
