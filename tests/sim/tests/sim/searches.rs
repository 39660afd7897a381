//! Searches seeds for each injected bug, to show that the invariants of the simulator can fail.

mod calls_failpoints;
mod failpoints;
mod workload_failpoints;
