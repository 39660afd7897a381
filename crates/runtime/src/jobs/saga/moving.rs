//! What a hand-over does to an open saga: it holds it, lets it run in another incarnation, or ends it.

use catga_core::saga::StepResult;
use catga_core::{Fault, FaultCode};

use super::SagaId;
use super::event::{SagaChange, StepKind};
use super::event_waits::wait_key;
use super::instance::Instance;
use super::remote_step::Settlement;
use crate::command::Commands;
use crate::jobs::agenda::time::Now;

/// The command of the saga `job`.
pub(crate) fn command_of(job: &str) -> String {
    SagaId::of_job(job).parts().0
}

/// The job of the saga that waits for the saga `job`.
pub(crate) async fn parent_of(commands: &Commands, job: &str) -> Result<Option<String>, Fault> {
    Ok(open(commands, job).await?.and_then(|saga| saga.history.began.parent))
}

/// Also frees its compensations from `application`, which has never got one.
pub(crate) async fn set_incarnation(
    commands: &Commands,
    job: &str,
    (incarnation, application): (u64, &str),
) -> Result<(), Fault> {
    let Some(mut saga) = open(commands, job).await? else { return Ok(()) };
    saga.record.incarnation = incarnation;
    for step in 0..saga.history.steps.len() as u32 {
        let undo = saga.history.step(step).remote.as_ref().and_then(|it| it.undo.as_ref());
        if undo.is_some_and(|job| job.application == application) {
            saga.push(
                Now::of(commands).wall,
                step,
                SagaChange::Settled(Settlement::new(false, true)),
            );
        }
    }
    commands.request_writes(saga.take_writes()).await
}

/// Ends the saga without a compensation. Its callers get `answer`, unless it has answered.
pub(crate) async fn end(commands: &Commands, job: &str, there: &str) -> Result<(), Fault> {
    let Some(mut saga) = open(commands, job).await? else { return Ok(()) };
    let now = Now::of(commands);
    for (step, number) in saga.history.steps.iter().zip(0..) {
        if step.plan.kind() == StepKind::Event && step.is_open() {
            saga.pending.delete(wait_key(&step.plan.target, number, &saga.id));
        }
    }
    saga.pending.delete(saga.id.cancel_key());
    if saga.history.answer().is_none() {
        let answer =
            Fault::new(FaultCode::InDoubt, format!("the saga goes on in `{there}`; ask there"));
        saga.push(now.wall, 0, SagaChange::Answered(StepResult::Fault(answer).into()));
    }
    saga.end(commands, now);
    commands.request_writes(saga.take_writes()).await
}

async fn open(commands: &Commands, job: &str) -> Result<Option<Instance>, Fault> {
    let saga = Instance::load(&*commands.node.journal, &SagaId::of_job(job)).await?;
    Ok(saga.filter(|saga| !saga.has_ended()))
}
