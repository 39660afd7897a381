//! Asks the nodes what has become of the [exports](crate::workload::exports), once all of them have ended.

use std::sync::Arc;

use catga_host::Host;

use super::WorkloadRun;
use super::inspection::ask;
use crate::Violation;
use crate::invariants::{check_send_state, outdated_status};

/// Checks the state of each export, on any node. Fails with the reason if that node does not answer.
pub(super) async fn check_states(run: WorkloadRun<'_>) -> Result<Result<(), Violation>, String> {
    let world = run.world();
    let machines = run.simulation.machines_in_use();
    let orders: Vec<_> = world.history.lock().orders().collect();
    for (_, order) in orders {
        let machine = &machines[world.host.random() as usize % machines.len()];
        let asked_at = world.history.lock().last_offset();
        let state = ask(run, machine, |node| order.export.state(node)).await?;
        if let Err(violation) = check_send_state(world, order.export.number, state, asked_at) {
            return Ok(Err(violation));
        }
    }
    Ok(Ok(()))
}

/// Fails with a node that still has the record of a status whose time is over, or will be within seconds.
pub(super) async fn pending_statuses(run: WorkloadRun<'_>) -> Result<(), String> {
    for machine in run.simulation.machines_in_use() {
        let journal = machine.journal().ok_or_else(|| machine.describe())?;
        let world = Arc::clone(run.world());
        if let Some(key) = ask(run, machine, |_| outdated_status(journal, world)).await? {
            return Err(format!("{} keeps the record {key}", machine.name()));
        }
    }
    Ok(())
}
