//! Changes the open sagas of a module that moves to another application.
//!
//! The other application starts from a backup of this journal, so both journals then have each open saga. Only one of
//! them may run the saga. `applications/module_move.rs` directs the move, and applies these changes to a moving saga:
//!
//! | journal | change | the saga |
//! |---|---|---|
//! | the old one, before the backup | `Move::Mark` with `HANDED_OVER` | stays open, but does not run |
//! | the old one, after the backup | `Move::End` | ends without compensations |
//! | the new one | `Move::Mark` with that journal's incarnation | goes on |
//!
//! A saga that stays in the old application gets `Move::End` in the new journal.

use catga_vocabulary::{Fault, FaultCode};

use super::SagaId;
use super::records::event::{SagaChange, StepKind, StoredResult};
use super::records::instance::Instance;
use super::records::remote_step::Settlement;
use super::waits::event_waits::wait_key;
use crate::base::context::NodeContext;
use crate::command::Commands;
use crate::scheduler::restore::Move;
use crate::scheduler::time::Now;

/// The command of the saga with the name `name`.
pub(crate) fn command_of(name: &str) -> String {
    SagaId::named(name).parts().command
}

/// The name of the parent of the saga `name`; `None` if that saga has no parent or is not open.
pub(crate) async fn parent_of(node: &NodeContext, name: &str) -> Result<Option<String>, Fault> {
    Ok(load_if_open(node, name).await?.and_then(|saga| saga.history.began.parent))
}

/// Commits `change` to the saga `name`, unless the saga has ended. After a conflict, the caller must call this again.
pub(crate) async fn apply(commands: &Commands, name: &str, change: Move<'_>) -> Result<(), Fault> {
    let Some(mut saga) = load_if_open(&commands.node, name).await? else { return Ok(()) };
    match change {
        Move::Mark(incarnation, application) => {
            mark(&mut saga, incarnation, application, Now::of(commands));
        }
        Move::End(there) => end(&mut saga, commands, there),
    }
    commands.request_writes(saga.take_writes()).await
}

/// Sets the `incarnation` of `saga`: `HANDED_OVER` keeps the saga from running, and the journal's own incarnation lets
/// it run. `application` is the destination of the move.
fn mark(saga: &mut Instance, incarnation: u64, application: &str, now: Now) {
    saga.record.incarnation = incarnation;

    // A compensation may already be recorded as a call to `application`, which cannot have received that call before
    // the move. Record that the call has not run, so that the compensation can start afresh.
    for step in 0..saga.history.steps.len() as u32 {
        let remote = saga.history.step(step).remote.as_ref();
        let compensation_work = remote.and_then(|remote| remote.compensation.as_ref());
        if compensation_work.is_some_and(|work| work.application == application) {
            let has_run = false;
            let is_compensation = true;
            let settlement = Settlement::new(has_run, is_compensation);
            saga.push(now.wall, step, SagaChange::Settled(settlement));
        }
    }
}

/// Ends `saga` in this journal without compensations, since it goes on in the application `there`.
fn end(saga: &mut Instance, commands: &Commands, there: &str) {
    let now = Now::of(commands);

    // No worker will clean up after this saga, so its waits and any request to cancel it are removed here.
    for (step, number) in saga.history.steps.iter().zip(0..) {
        if step.plan.kind() == StepKind::Event && step.is_open() {
            saga.pending.delete(wait_key(&step.plan.target, number, &saga.id));
        }
    }
    saga.pending.delete(saga.id.cancel_key());

    // Answer with a fault that tells any waiting caller which application to ask.
    if saga.history.answer().is_none() {
        let why = format!("the saga goes on in `{there}`; ask there");
        let answer = StoredResult::of_fault(FaultCode::InDoubt, &why);
        saga.push(now.wall, 0, SagaChange::Answered(answer));
    }
    saga.end(&commands.node, now);
}

async fn load_if_open(node: &NodeContext, name: &str) -> Result<Option<Instance>, Fault> {
    let saga = Instance::load(&*node.journal, &SagaId::named(name)).await?;
    Ok(saga.filter(|saga| !saga.has_ended()))
}
