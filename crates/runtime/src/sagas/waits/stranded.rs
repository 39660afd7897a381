//! Wakes the sagas whose waits a release has changed. Only recorded waits wake a saga, and their events may never come.

use std::time::Duration;

use catga_core::Fault;
use catga_core::saga::Action;

use crate::base::race::yield_now;
use crate::base::supervisor::WorkKind;
use crate::command::commit::Writes;
use crate::sagas::records::event::StepKind;
use crate::sagas::records::instance::Instance;
use crate::sagas::replay::function::Function;
use crate::sagas::{PREFIX, SagaId, SagaRecord, SagaState};
use crate::scheduler::Scheduler;
use crate::scheduler::inspection::Inspector;
use crate::scheduler::listing::RecordScan;

/// The number of sagas between two pauses, and the most wake-ups in one effect.
const BATCH: usize = 256;

/// The pause after a batch, as a multiple of its duration. The search takes a tenth of a core.
const PAUSE_FACTOR: u32 = 9;

/// The time for the last effects of a former owner. It also keeps the search out of a failover.
const TAKEOVER_WAIT: Duration = Duration::from_secs(5);

/// Replays all waiting sagas, and wakes the stranded ones. Each new owner does so, since the one before may have been
/// another release.
pub(crate) async fn wake_stranded(scheduler: &Scheduler) -> Result<(), Fault> {
    let commands = &scheduler.commands;
    let node = &scheduler.node;
    if node.peers.is_some() {
        node.host.sleep(TAKEOVER_WAIT).await;
        node.linearizable_head().await?;
    }
    let mut next = Some(String::new());
    let waiting = |name: &str, _, record: SagaRecord| {
        (record.state() == SagaState::Waiting).then(|| name.to_owned())
    };
    while let Some(from) = next {
        let began = node.host.now();
        let mut writes = Writes::default();
        let batch = RecordScan::new(&*node.journal, PREFIX, &from).list(BATCH, waiting).await?;
        // One for each batch, since the supervisor counts only the first attempts of a work.
        let inspector = Inspector::new(scheduler, WorkKind::Saga);
        for name in &batch.items {
            let id = SagaId::of_job(name);
            let wakes = match Instance::load(&*node.journal, &id).await {
                Ok(saga) => saga.is_some_and(|saga| {
                    inspector.run(name, || is_stranded(scheduler, &saga)) == Ok(true)
                }),
                // Its worker retries the read and reports it, so that the other sagas need not wait.
                Err(_) => true,
            };
            if wakes {
                id.wake(commands, &mut writes);
            }
            yield_now().await;
        }
        let pause = node.host.now().saturating_sub(began) * PAUSE_FACTOR;
        if !writes.records.is_empty() {
            scheduler.commit(writes).await?;
        }
        node.host.sleep(pause).await;
        next = batch.next;
    }
    Ok(())
}

/// True if `saga` waits, and its function asks for a new wait or would pause at a recorded one.
fn is_stranded(scheduler: &Scheduler, saga: &Instance) -> bool {
    if saga.record.state() != SagaState::Waiting || saga.history.outcome.is_some() {
        return false;
    }
    let build = scheduler.node.host.build_id();
    let Ok(mut function) = Function::start(&scheduler.catalog, saga, build) else { return false };
    let is_wait = |step| saga.history.step(step).plan.kind() == StepKind::Event;
    match function.replay(&saga.history).err() {
        Some(block) => block.step.is_some_and(is_wait),
        None => function.new.values().any(|it| matches!(it.action, Action::Event(_))),
    }
}
