//! Wakes the sagas whose waits a new release has changed.
//!
//! Suppose a saga has recorded a wait for `Paid`, and the new release waits for `Authorized` instead. Only recorded
//! waits wake a saga, and `Paid` may never come. The saga is then **stranded**: nothing would ever run its new code. So
//! each new *owner* (a node that takes over running the sagas) replays all waiting sagas in the background, and wakes
//! the stranded ones.

use std::time::Duration;

use catga_vocabulary::Fault;
use catga_vocabulary::saga::Action;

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

/// How many sagas are checked between two pauses. The wake-ups of one batch are committed as one effect.
const BATCH: usize = 256;

/// The pause after a batch, as a multiple of the batch's duration. So the search takes a tenth of a core.
const PAUSE_FACTOR: u32 = 9;

/// How long a node of a cluster waits before it searches. The last effects of the former owner can commit in that time,
/// and the search adds no load to a failover.
const TAKEOVER_WAIT: Duration = Duration::from_secs(5);

/// Replays all waiting sagas, and wakes the stranded ones.
///
/// Each new owner does this once, since the former owner may have run another release.
pub(crate) async fn wake_stranded(scheduler: &Scheduler) -> Result<(), Fault> {
    let commands = &scheduler.commands;
    let node = &scheduler.node;
    if node.peers.is_some() {
        node.host.sleep(TAKEOVER_WAIT).await;
        node.linearizable_head().await?;
    }

    let name_if_waiting = |name: &str, _, record: SagaRecord| {
        (record.state() == SagaState::Waiting).then(|| name.to_owned())
    };
    let mut next = Some(String::new());
    while let Some(from) = next {
        let began = node.host.now();
        let mut writes = Writes::default();
        let batch =
            RecordScan::new(&*node.journal, PREFIX, &from).list(BATCH, name_if_waiting).await?;

        // The inspector guards against a replay that crashes the process. After a crash, the supervisor tracks only a
        // limited number of replays per inspector. So each batch gets a new inspector.
        let inspector = Inspector::new(scheduler, WorkKind::Saga);
        for name in &batch.items {
            let id = SagaId::named(name);
            let must_wake = match Instance::load(&*node.journal, &id).await {
                Ok(Some(saga)) => inspector.run(name, || is_stranded(scheduler, &saga)) == Ok(true),
                Ok(None) => false,
                // Wake a saga that cannot be loaded. Its worker will retry the read and report the fault, so this
                // search can go on.
                Err(_) => true,
            };
            if must_wake {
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

/// True if `saga` is waiting, and the function of this release does not agree with the recorded waits.
fn is_stranded(scheduler: &Scheduler, saga: &Instance) -> bool {
    if saga.record.state() != SagaState::Waiting || saga.history.outcome.is_some() {
        return false;
    }

    let build = scheduler.node.host.build_id();
    let Ok(mut function) = Function::start(&scheduler.catalog, saga, build) else { return false };
    let is_wait = |step| saga.history.step(step).plan.kind() == StepKind::Event;
    match function.replay(&saga.history).err() {
        // The replay fails at a recorded wait. Wake the saga, so that its worker pauses it and an operator sees that.
        Some(block) => block.step.is_some_and(is_wait),
        // The function asks for a wait that is not recorded.
        None => function.new.values().any(|request| matches!(request.action, Action::Event(_))),
    }
}
