//! Starting and stopping processes and machines.

use super::NetworkInterface;
use crate::network::connection::EndState;
use crate::network::machine::{MACHINES_MAX, Machine, MachineId};
use crate::network::sim_network::SimNetwork;
use crate::network::state::NetworkState;

impl NetworkInterface {
    /// Adds a machine, or replaces the one with the same name. The first one starts the event loop on its runtime.
    pub(crate) fn new(network: &SimNetwork, name: &str) -> Self {
        if network.with(|net| net.machines.is_empty()) {
            network.spawn_event_loop();
        }
        network.with(|net| {
            assert!(
                !name.is_empty() && !name.contains([':', '/', '[', ']']),
                "{name:?} is not a valid machine name such as `node1`"
            );
            let machine = match net.find(name) {
                Some(machine) => {
                    power_off(net, machine);
                    machine
                }
                None => {
                    assert!(
                        net.machines.len() < MACHINES_MAX,
                        "a network has 250 machines at most"
                    );
                    net.machines.push(Machine::new(name, net.machines.len()));
                    net.machines.len() - 1
                }
            };
            let owner = net.next_id();
            net.machines[machine].owner = owner;
            power_on(net, machine);
            net.note(format_args!("attach {name}"));
            Self { network: network.clone(), machine, owner, name: name.to_owned() }
        })
    }

    /// Ends the process, and closes its listeners and connections. The machine keeps running.
    pub(crate) fn end_process(&self) {
        self.if_own(|net| {
            net.machines[self.machine].generation += 1;
            net.close_all(self.machine);
        });
    }

    pub(crate) fn power_off(&self) {
        self.if_own(|net| {
            net.note(format_args!("power off {}", self.name));
            power_off(net, self.machine);
        });
    }

    pub(crate) fn power_on(&self) {
        self.if_own(|net| power_on(net, self.machine));
    }

    /// Applies `change`, unless another host has replaced the machine.
    fn if_own(&self, change: impl FnOnce(&mut NetworkState)) {
        self.network.with(|net| {
            if net.machines[self.machine].owner == self.owner {
                change(net);
            }
        });
    }
}

/// Stops the machine, without notifying its peers.
fn power_off(net: &mut NetworkState, machine: MachineId) {
    let stopped = &mut net.machines[machine];
    stopped.generation += 1;
    stopped.is_up = false;
    for listening in std::mem::take(&mut stopped.listeners).into_values() {
        net.wakes.extend(listening.waiting.into_values());
    }
    net.drop_attempts(machine);
    for socket in net.sockets_of(machine) {
        let Some(open) = net.connections.get_mut(&socket.connection) else { continue };
        let end = open.end_mut(socket.side);
        end.state = EndState::PoweredOff;
        end.received.clear();
        end.wake_all(&mut net.wakes);
        // Segments in flight arrive, but held ones are not retransmitted.
        if open.pipe(socket.side).is_held_back {
            net.drop_held_back(socket.connection, socket.side);
        }
        net.forget_if_over(socket.connection);
    }
}

fn power_on(net: &mut NetworkState, machine: MachineId) {
    if !std::mem::replace(&mut net.machines[machine].is_up, true) {
        net.note(format_args!("power on {}", net.machines[machine].name));
        net.release(|_, to| to == machine);
    }
}
