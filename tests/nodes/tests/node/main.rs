//! A node as a whole: its start, shutdown, restarts and pauses, and the data directories of earlier releases.

mod defaults;
mod draining_leader;
mod durable;
mod file_modes;
mod golden;
mod lifecycle;
mod pauses;
mod restarts;
mod startup;

// These folders are no programs, since each program compiles the generic code of a node again.
#[path = "../command/mod.rs"]
mod command;
