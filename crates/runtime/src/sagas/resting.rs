//! Keeps waiting sagas with many steps in memory while they have no worker. Such a saga is *resting*.
//!
//! A saga that is loaded from the journal replays all steps of its run. If it did so at each wake-up, a run of n steps
//! would cost n² replayed steps. This is only a cache: a saga that is dropped from it is loaded again.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::machine::Machine;

/// The limit on the estimated memory of all resting sagas. Above it, the saga that has rested longest is dropped first.
const BYTES_MAX: usize = 128 << 20;

/// The estimated memory of a step, not counting its events.
const STEP_BYTES: usize = 1 << 10;

/// The resting sagas of this node, for as long as it is the node that runs the sagas.
#[derive(Default)]
pub(crate) struct RestingSagas(Mutex<Table>);

#[derive(Default)]
struct Table {
    /// The sagas, by their names `COMMAND/KEY[/PRINCIPAL]`.
    by_name: BTreeMap<String, RestingSaga>,
    /// The names of the sagas, in the order in which they were added.
    by_arrival: BTreeMap<u64, String>,
    /// The estimated memory of all sagas in the table.
    bytes: usize,
}

struct RestingSaga {
    /// The key of this saga in [`Table::by_arrival`].
    arrival: u64,
    machine: Box<Machine>,
}

impl RestingSagas {
    /// Adds a saga. It must not be resting already: a worker [takes](Self::take) its saga before it runs it.
    pub(super) fn put(&self, machine: Box<Machine>) {
        // Dropping a machine drops the saga's function, which runs code of the program. This list is declared before
        // the guard, so that it is dropped after the lock is released.
        let mut evicted = Vec::new();
        let mut table = self.0.lock();

        let arrival = table.by_arrival.keys().next_back().map_or(0, |last| last + 1);
        let name = machine.run.saga.id.name().to_owned();
        table.bytes += estimated_bytes(&machine);
        table.by_arrival.insert(arrival, name.clone());
        table.by_name.insert(name, RestingSaga { arrival, machine });

        while table.bytes > BYTES_MAX
            && let Some((_, oldest)) = table.by_arrival.pop_first()
        {
            evicted.push(table.remove(&oldest));
        }
    }

    /// Removes and returns a saga. The caller must check that the saga's record has not changed while it was resting.
    pub(super) fn take(&self, name: &str) -> Option<Box<Machine>> {
        self.0.lock().remove(name)
    }

    /// Drops all sagas, so that they are loaded again.
    pub(crate) fn clear(&self) {
        // Two statements, so that the functions of the sagas are dropped after the lock is released.
        let table = std::mem::take(&mut *self.0.lock());
        drop(table);
    }
}

impl Table {
    fn remove(&mut self, name: &str) -> Option<Box<Machine>> {
        let RestingSaga { arrival, machine } = self.by_name.remove(name)?;
        self.by_arrival.remove(&arrival);
        self.bytes -= estimated_bytes(&machine);
        Some(machine)
    }
}

fn estimated_bytes(machine: &Machine) -> usize {
    let history = &machine.run.saga.history;
    history.bytes + STEP_BYTES * history.steps.len()
}
