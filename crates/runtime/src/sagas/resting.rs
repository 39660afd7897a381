//! Keeps waiting sagas with many steps in memory, without a worker.
//!
//! A replay costs as much as the run has steps. With one at each wake-up, a run would cost the square of its steps.

use catga_core::sorted::VecMap;
use parking_lot::Mutex;

use super::machine::Machine;

/// The most memory of all resting sagas. The one that has rested longest is dropped first.
const BYTES_MAX: usize = 128 << 20;

/// The estimated memory of a step, besides its events.
const STEP_BYTES: usize = 1 << 10;

/// The resting sagas of one owner.
#[derive(Default)]
pub(crate) struct RestingSagas(Mutex<Table>);

#[derive(Default)]
struct Table {
    /// Each saga with its key in `by_age`.
    by_job: VecMap<String, (u64, Box<Machine>)>,
    by_age: VecMap<u64, String>,
    bytes: usize,
}

impl RestingSagas {
    /// Adds a saga whose worker has taken it before, if it was resting.
    pub(super) fn put(&self, machine: Box<Machine>) {
        // Declared before the lock, so that the functions are dropped outside of it.
        let mut dropped = Vec::new();
        let mut table = self.0.lock();
        let age = table.by_age.keys().next_back().map_or(0, |last| last + 1);
        let job = machine.run.saga.id.job().to_owned();
        table.bytes += bytes_of(&machine);
        table.by_age.insert(age, job.clone());
        table.by_job.insert(job, (age, machine));
        while table.bytes > BYTES_MAX
            && let Some((_, oldest)) = table.by_age.pop_first()
        {
            dropped.push(table.remove(&oldest));
        }
    }

    /// Takes a saga. Its record may have changed meanwhile.
    pub(super) fn take(&self, job: &str) -> Option<Box<Machine>> {
        self.0.lock().remove(job)
    }

    /// Drops all sagas, so that they are loaded again.
    pub(crate) fn clear(&self) {
        let table = std::mem::take(&mut *self.0.lock());
        drop(table);
    }
}

impl Table {
    fn remove(&mut self, job: &str) -> Option<Box<Machine>> {
        let (age, machine) = self.by_job.remove(job)?;
        self.by_age.remove(&age);
        self.bytes -= bytes_of(&machine);
        Some(machine)
    }
}

fn bytes_of(machine: &Machine) -> usize {
    machine.run.saga.history.bytes + STEP_BYTES * machine.run.saga.history.steps.len()
}
