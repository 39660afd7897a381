//! Starting and stopping processes and machines.

use super::connection::EndState;
use super::machine::{MACHINES_MAX, Machine, MachineId};
use super::state::NetworkState;

impl NetworkState {
    /// Adds a machine, or replaces the one with the same name. Returns its id and the id of its new owner.
    pub(super) fn attach(&mut self, name: &str) -> (MachineId, u64) {
        assert!(
            !name.is_empty() && !name.contains([':', '/', '[', ']']),
            "{name:?} is not a valid machine name such as `node1`"
        );
        let machine = match self.find(name) {
            Some(machine) => {
                self.power_off(machine);
                machine
            }
            None => {
                assert!(self.machines.len() < MACHINES_MAX, "a network has 250 machines at most");
                self.machines.push(Machine::new(name, self.machines.len()));
                self.machines.len() - 1
            }
        };
        let owner = self.next_id();
        self.machines[machine].owner = owner;
        self.power_on(machine);
        self.note(format_args!("attach {name}"));
        (machine, owner)
    }

    /// Ends the process and closes its listeners and connections.
    pub(super) fn end_process(&mut self, machine: MachineId) {
        self.machines[machine].generation += 1;
        self.close_all(machine);
    }

    /// Stops the machine, without notifying its peers.
    pub(super) fn power_off(&mut self, machine: MachineId) {
        let it = &mut self.machines[machine];
        it.generation += 1;
        it.is_up = false;
        for listening in std::mem::take(&mut it.listeners).into_values() {
            self.wakes.extend(listening.waiting.into_values());
        }
        self.drop_attempts(machine);
        for socket in self.sockets_of(machine) {
            let Some(it) = self.connections.get_mut(&socket.connection) else { continue };
            let end = it.end_mut(socket.side);
            end.state = EndState::PoweredOff;
            end.received.clear();
            end.wake_all(&mut self.wakes);
            // Segments in flight arrive, but held ones are not retransmitted.
            if it.pipe(socket.side).is_held {
                self.drop_held(socket.connection, socket.side);
            }
            self.forget_if_over(socket.connection);
        }
    }

    pub(super) fn power_on(&mut self, machine: MachineId) {
        if !std::mem::replace(&mut self.machines[machine].is_up, true) {
            self.note(format_args!("power on {}", self.machines[machine].name));
            self.release(|_, to| to == machine);
        }
    }
}
