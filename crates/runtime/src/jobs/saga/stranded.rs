//! Wakes the sagas whose waits a release has changed. Only recorded waits wake a saga, and their events may never come.

use catga_core::saga::Action;
use catga_core::{Fault, NO_CONTEXT};

use super::SagaId;
use super::event::StepKind;
use super::function::Function;
use super::instance::Instance;
use super::record::{Blocker, SagaState};
use crate::command::Commands;
use crate::command::commit::Writes;

/// The most wake-ups in one effect.
const BATCH: usize = 256;

/// True if the replayed `function` of a waiting saga asks for a new wait, or would pause at a recorded one.
pub(super) fn is_stranded(saga: &Instance, function: &Function, block: Option<&Blocker>) -> bool {
    let is_wait = |step| saga.history.step(step).plan.kind() == StepKind::Event;
    saga.record.state() == SagaState::Waiting
        && match block {
            Some(block) => block.step.is_some_and(is_wait),
            None => function.new.values().any(|it| matches!(it.action, Action::Event(_))),
        }
}

pub(super) async fn wake(commands: &Commands, sagas: &[SagaId]) -> Result<(), Fault> {
    for batch in sagas.chunks(BATCH) {
        let mut writes = Writes::default();
        batch.iter().for_each(|saga| saga.wake(commands, &mut writes));
        commands.committer.commit_writes(writes, &NO_CONTEXT).await?;
    }
    Ok(())
}
