//! The hook by which `catga-testkit` injects faults into sagas. This is not a stable interface.
//!
//! For example, a test makes the third step fail, or crashes the saga just after an effect, and then checks that the
//! right steps were compensated.

use catga_host::BoxFuture;
use catga_vocabulary::Fault;
use catga_vocabulary::saga::{AttemptError, StepResult};

/// An attempt at a step or a compensation. It does nothing until it is polled.
pub type AttemptFuture = BoxFuture<'static, Result<StepResult, AttemptError>>;

/// Injects faults into the sagas of a node.
pub trait SagaHook: Send + Sync + 'static {
    /// Returns a future to run in place of `attempt`, or `None` to let the real attempt run.
    ///
    /// Steps whose command takes a `Tx` run one at a time. While such a step waits for its turn, this method may be
    /// called for it more than once.
    ///
    /// For an external step, `detach` returns the real attempt as a separate future. That future may outlive the saga,
    /// like a request that reaches the other system late.
    fn attempt(
        &self,
        attempt: &DueAttempt<'_>,
        detach: &dyn Fn() -> Option<AttemptFuture>,
    ) -> Option<AttemptFuture>;

    /// Called before and after each effect of a saga. An error discards the saga's unrecorded state, as a crash does.
    fn at(&self, moment: Moment) -> BoxFuture<'_, Result<(), Fault>>;
}

/// A moment at which [`SagaHook::at`] is called.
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
    /// The name of the saga: `COMMAND/KEY[/PRINCIPAL]`.
    pub saga: &'a str,
    /// The number of the run: how often the saga has started over with `saga.again`.
    pub run: u64,
    /// The number of the step within the run.
    pub step: u32,
    /// The name of the step, or that of its command.
    pub label: &'a str,
    /// True if this is an attempt at the step's compensation, not at the step itself.
    pub is_compensation: bool,
    /// True if the attempt may have an effect outside of the journal. False for a command with a `Tx`.
    pub is_external: bool,
    /// True if the step has a compensation.
    pub has_compensation: bool,
    /// True if the step has a time limit from `within`.
    pub has_time_limit: bool,
}
