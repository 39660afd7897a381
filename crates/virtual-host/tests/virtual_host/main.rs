//! Tests of simulated machines: their clocks, tasks, disks and networks.

mod clock;
mod crash_states;
mod disk_contract;
mod disk_crashes;
mod disk_faults;
mod machines;
mod names;
mod network;
mod network_faults;
mod network_traces;
mod pause;
mod segments;
mod traces;
mod virtual_host;
