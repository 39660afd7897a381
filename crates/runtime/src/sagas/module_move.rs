//! What a hand-over does to an open saga: it holds it, lets it run in another incarnation, or ends it.

use catga_core::{Fault, FaultCode};

use super::SagaId;
use super::records::event::{SagaChange, StepKind, StoredResult};
use super::records::instance::Instance;
use super::records::remote_step::Settlement;
use super::waits::event_waits::wait_key;
use crate::command::Commands;
use crate::scheduler::restore::Move;
use crate::scheduler::time::Now;

/// The command of the saga `job`.
pub(crate) fn command_of(job: &str) -> String {
    SagaId::of_job(job).parts().0
}

/// The job of the saga that waits for the saga `job`.
pub(crate) async fn parent_of(commands: &Commands, job: &str) -> Result<Option<String>, Fault> {
    Ok(open(commands, job).await?.and_then(|saga| saga.history.began.parent))
}

pub(crate) async fn apply(commands: &Commands, job: &str, change: Move<'_>) -> Result<(), Fault> {
    let Some(mut saga) = open(commands, job).await? else { return Ok(()) };
    match change {
        Move::Mark(incarnation, there) => mark(&mut saga, incarnation, there, Now::of(commands)),
        Move::End(there) => end(&mut saga, commands, there),
    }
    commands.request_writes(saga.take_writes()).await
}

fn mark(saga: &mut Instance, incarnation: u64, application: &str, now: Now) {
    saga.record.incarnation = incarnation;
    for step in 0..saga.history.steps.len() as u32 {
        let undo = saga.history.step(step).remote.as_ref().and_then(|it| it.undo.as_ref());
        if undo.is_some_and(|job| job.application == application) {
            saga.push(now.wall, step, SagaChange::Settled(Settlement::new(false, true)));
        }
    }
}

/// Its callers learn that it goes on `there`, unless it has answered.
fn end(saga: &mut Instance, commands: &Commands, there: &str) {
    let now = Now::of(commands);
    for (step, number) in saga.history.steps.iter().zip(0..) {
        if step.plan.kind() == StepKind::Event && step.is_open() {
            saga.pending.delete(wait_key(&step.plan.target, number, &saga.id));
        }
    }
    saga.pending.delete(saga.id.cancel_key());
    if saga.history.answer().is_none() {
        let why = format!("the saga goes on in `{there}`; ask there");
        let answer = StoredResult::of_fault(FaultCode::InDoubt, &why);
        saga.push(now.wall, 0, SagaChange::Answered(answer));
    }
    saga.end(commands, now);
}

async fn open(commands: &Commands, job: &str) -> Result<Option<Instance>, Fault> {
    let saga = Instance::load(&*commands.node.journal, &SagaId::of_job(job)).await?;
    Ok(saga.filter(|saga| !saga.has_ended()))
}
